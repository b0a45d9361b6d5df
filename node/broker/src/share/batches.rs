//! Leases jobs of the partitions that this node leads, and returns them as stored batches.

use super::admin::send;
use super::job::may_have_node_headers;
use super::members::{PartitionErrors, acknowledge, authorize_read, join};
use super::unreadable::is_unreadable;
use super::{Acknowledgement, AcquiredRecord, Leased, MemberKey, Verdict, acknowledgement};
use crate::auth::Permission;
use crate::group::check_group;
use crate::log::{self, FetchParams, Isolation, ReadFrom};
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use bytes::Bytes;
use ottla_access::Operation::Read;
use ottla_coordinator::share::{self, Acknowledge, LetterRef, Take};
use ottla_metadata::image::Image;
use ottla_metadata::records::CompressionType;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, MAX_FETCH_BYTES, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Bytes read at a time. Clients allow 50 MB, but discard whatever follows their jobs.
const READ_BYTES: usize = 128 * 1024;

/// Time for each step other than the wait for jobs.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits for jobs until the deadline of the call.
pub struct AcquireBatches {
    pub key: MemberKey,
    pub partitions: BTreeSet<PartitionId>,
    /// The previous [`Acquisition::served`] of this session.
    pub served: BTreeSet<PartitionId>,
    pub max_records: usize,
    pub max_bytes: usize,
}

#[derive(Default)]
pub struct Acquisition {
    pub batches: BTreeMap<PartitionId, AcquiredBatches>,
    pub errors: PartitionErrors,
    /// The partitions for which the coordinator responded, if it did.
    pub served: Option<BTreeSet<PartitionId>>,
    pub lease_ms: u32,
}

pub struct AcquiredBatches {
    pub batches: Bytes,
    pub leases: BTreeMap<Offset, Leased>,
}

impl Operation for AcquireBatches {
    type Response = Acquisition;

    async fn execute(self, call: Call<'_>) -> Result<Acquisition, ApiError> {
        let (Call { broker, context, deadline }, key) = (call, &self.key);
        let step = || Call { deadline: Instant::now() + STEP_TIMEOUT, ..call };
        let (image, mut result, mut led) =
            (broker.metadata.image(), Acquisition::default(), BTreeSet::new());
        for id in self.partitions {
            let is_led =
                image.partitions.get(&id).is_some_and(|one| one.leader == Some(broker.node_id));
            match authorize_read(context, &image, id) {
                Ok(()) if is_led => _ = led.insert(id),
                Ok(()) => {
                    _ = result.errors.insert(
                        id,
                        ApiError::new(R::NotLeader, "another node leads this partition"),
                    )
                }
                Err(error) => _ = result.errors.insert(id, error),
            }
        }
        // Wait for the quota before leasing jobs, so that no lease expires during the wait.
        if led.is_empty() || timeout_at(deadline, context.quota.wait_to_read()).await.is_err() {
            sleep_until(deadline).await;
            return Ok(result);
        }
        context.quota.charge(Quota::Requests, 1);
        let take = Take {
            member: Arc::clone(&key.member),
            most: self.max_records,
            // To these clients a lease ends when its partition gets another leader.
            has_none_of: &led - &self.served,
            only: Some(led.clone()),
            metadata_offset: image.offset.0,
            lease_id: share::lease_id(),
            ..Take::default()
        };
        check_group(&key.group)?;
        let attempt =
            || broker.shares.router.send_tracked(&key.group, take.clone(), deadline, |_| false);
        let mut acquired = attempt().await;
        if acquired.as_ref().is_err_and(|error| error.reason == R::UnknownMember) {
            // The member's heartbeats have not reached the coordinator yet.
            join(step(), key, led.clone()).await?;
            acquired = attempt().await;
        }
        let acquired = match acquired {
            // The client fetches again.
            Err(error) if error.is_indefinite() => {
                let unreceived =
                    Acknowledge { unreceived: Some(take.lease_id), ..Acknowledge::default() };
                // If this fails, the leases expire.
                let _ = send(step(), &key.group, unreceived).await;
                return Ok(result);
            }
            Err(error) if error.is_retriable() => return Ok(result),
            acquired => acquired?,
        };
        (result.served, result.lease_ms) = (Some(led), acquired.lease_ms);
        let mut by_partition: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        let mut letters = BTreeMap::new();
        for (AcquiredRecord { partition, lease }, record) in acquired.deliveries {
            by_partition.entry(partition).or_default().insert(lease.offset, lease);
            letters.extend(record.letter().map(|it| ((partition, lease.offset), it)));
        }
        // If the permission ended during the wait, all jobs are returned and the next request fails.
        let allowed = context.reauthorize(&Permission::group(Read, &key.group));
        let mut left = allowed
            .map_or(0, |()| context.quota.limit_read(self.max_bytes.clamp(1, MAX_FETCH_BYTES)));
        let mut returned = Vec::new();
        for (partition, mut leases) in by_partition {
            let limit = (left, result.batches.is_empty());
            let is_recompressed = image
                .topics
                .get(&partition.topic)
                .is_some_and(|it| it.config.compression_type != CompressionType::Producer);
            let mut stored = None;
            if !letters.keys().any(|(id, _)| *id == partition) {
                let read =
                    read_batches(step(), &image, partition, (&mut leases, &mut returned), limit);
                stored = Some(read.await.unwrap_or_default());
            }
            let (batches, end) = match stored {
                Some(stored) if !may_have_node_headers(&stored.0, is_recompressed) => stored,
                _ => {
                    let jobs = (&mut leases, &mut returned);
                    let built = Box::pin(build_batches(
                        step(),
                        (&key.group, partition),
                        &letters,
                        jobs,
                        limit,
                    ))
                    .await;
                    if stored.is_none() {
                        context.quota.charge(Quota::ConsumerBytes, built.0.len());
                    }
                    built
                }
            };
            left = left.saturating_sub(batches.len());
            let unread = leases.split_off(&end).into_values();
            returned.extend(unread.map(|lease| {
                acknowledgement(AcquiredRecord { partition, lease }, Verdict::Return(0))
            }));
            if !leases.is_empty() {
                result.batches.insert(partition, AcquiredBatches { batches, leases });
            }
        }
        // If this fails, the leases expire.
        acknowledge(step(), key, returned).await;
        Ok(result)
    }
}

/// Reads the batches with the leased offsets, up to a byte limit that only the first batch of a
/// response may exceed. Also returns where they end. Unreadable jobs move to `returned`.
async fn read_batches(
    Call { broker, context, deadline }: Call<'_>,
    image: &Image,
    id: PartitionId,
    (leases, returned): (&mut BTreeMap<Offset, Leased>, &mut Vec<Acknowledgement>),
    (mut left, is_first): (usize, bool),
) -> Option<(Bytes, Offset)> {
    let (topic, mut pieces, mut end) = (&image.topics.get(&id.topic)?.name, Vec::new(), 0);
    while let Some((&offset, &lease)) = leases.range(end..).next()
        && left > 0
    {
        let params = FetchParams {
            topic: topic.clone(),
            topic_id: Some(id.topic),
            partition: id.index,
            offset,
            max_bytes: left.min(READ_BYTES),
            wait: Duration::ZERO,
            from: ReadFrom::Leader,
            isolation: Isolation::ReadUncommitted,
        };
        let (outages, read) =
            (&broker.shares.records.outages, log::read(broker, context, &params, deadline));
        let read = match outages.guard(&broker.partitions, (id, offset), Box::pin(read)).await {
            Err(error) if is_unreadable(&error) => {
                leases.remove(&offset);
                returned.push(outages.postpone(AcquiredRecord { partition: id, lease }, &error));
                continue;
            }
            read => read.ok()?,
        };
        let (bytes, may_exceed) = (read.fetched.batches.len(), is_first && pieces.is_empty());
        if bytes == 0 || (bytes > left && !may_exceed) {
            break;
        }
        end = read.next.max(offset + 1);
        left = left.saturating_sub(bytes);
        pieces.push(read.fetched.batches);
    }
    Some((if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() }, end))
}

/// Like [`read_batches`], for jobs that differ from the stored records. Each gets a batch of its own.
async fn build_batches(
    Call { broker, context, deadline }: Call<'_>,
    (group, partition): (&str, PartitionId),
    letters: &BTreeMap<(PartitionId, Offset), LetterRef>,
    (leases, returned): (&mut BTreeMap<Offset, Leased>, &mut Vec<Acknowledgement>),
    (limit, is_first): (usize, bool),
) -> (Bytes, Offset) {
    let (records, mut batches, mut end) = (&broker.shares.records, Vec::new(), 0);
    while let Some((&offset, &lease)) = leases.range(end..).next()
        && batches.len() < limit
        && (batches.is_empty() || !context.lacks_memory())
        && authorize_read(context, &broker.metadata.image(), partition).is_ok()
    {
        let (at, acquired) = ((partition, offset), AcquiredRecord { partition, lease });
        let Ok(read) =
            timeout_at(deadline, records.job(group, at, letters.get(&at).copied())).await
        else {
            break;
        };
        let verdict = match read.and_then(|it| it.map(log::encode_at_offset).transpose()) {
            Ok(Some(batch))
                if batches.len() + batch.len() <= limit || is_first && batches.is_empty() =>
            {
                batches.extend_from_slice(&batch);
                end = offset + 1;
                continue;
            }
            Ok(None) => acknowledgement(acquired, Verdict::Lost),
            Err(error) if is_unreadable(&error) => records.outages.postpone(acquired, &error),
            _ => break,
        };
        leases.remove(&offset);
        returned.push(verdict);
    }
    (batches.into(), end)
}
