//! Executes requests about share groups, and encodes them and their responses for other nodes.

use super::coordinator::{ShareCoordinator, within};
use super::core::records::partition;
use super::core::{AcquiredRecord, Leased, LetterRef, Member, Selection, Verdict};
use super::requests::{
    Acknowledge, Acknowledgement, Acquired, Alter, Cancel, Count, Delete, Delivery, Describe,
    JobRecord, Join, Leave, Restore, SetStart, Subscribe, Take, Unsubscribe, read_partition,
};
use super::shard::ShareShard as Shard;
use crate::group::consumer::GroupId;
use crate::records::{UnreadableRecord, lists, partitions};
use crate::request::{Coordinator, Request, answered_by, executed_by, malformed};
use futures::FutureExt as _;
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1;
use ottla_proto::{ApiError, SHARES_TOPIC};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use wire::share_request::Request as Kind;
use wire::share_response::Answer;

/// How long after its deadline a take waits for its leases to commit. Otherwise a wait that is
/// shorter than a commit would never get a job.
const COMMIT_GRACE: Duration = Duration::from_secs(3);

type Result<T> = std::result::Result<T, ApiError>;

impl Coordinator for ShareCoordinator {
    const TOPIC: &'static str = SHARES_TOPIC;
    type WireRequest = wire::ShareRequest;
    type WireResponse = wire::ShareResponse;

    async fn serve(
        &self,
        request: wire::ShareRequest,
        deadline: Instant,
    ) -> Result<wire::ShareResponse> {
        let (id, fencing_token) = (&request.group.into(), request.fencing_token);
        let user = request.user;
        let answer = match request.request.ok_or_else(|| malformed(UnreadableRecord::Unknown))? {
            Kind::Join(join) => {
                let join =
                    Join { member_id: join.member_id.as_str().into(), member: read_join(join)?.0 };
                Some(Answer::LeaseMs(join.execute(self, id, deadline).await?))
            }
            Kind::Take(take) => {
                let wait = Duration::from_millis(take.wait_ms.into());
                let only = partitions(take.partitions).map_err(malformed)?;
                let take = Take {
                    member: take.member_id.into(),
                    most: take.most as usize,
                    only: (!only.is_empty()).then_some(only),
                    has_none_of: partitions(take.has_none_of).map_err(malformed)?,
                    metadata_offset: take.metadata_offset,
                    lease_id: take.lease_id,
                    selection: Selection::default(),
                    join: take.join.map(read_join).transpose()?,
                };
                let Acquired { deliveries, lease_ms, .. } =
                    take.execute(self, id, deadline.min(Instant::now() + wait)).await?;
                Some(Answer::Taken(wire::ShareTaken { leases: leases(deliveries), lease_ms }))
            }
            Kind::Settle(wire::ShareSettle {
                member_id,
                join,
                settlements,
                take,
                lease_id,
                unreceived,
            }) => {
                let all = settlements.into_iter().map(read_acknowledgement);
                let (member, acknowledgements) = (member_id.into(), all.collect::<Result<_>>()?);
                let acknowledge = Acknowledge {
                    member,
                    acknowledgements,
                    take: take as usize,
                    join: join.map(read_join).transpose()?,
                    lease_id,
                    unreceived,
                };
                let Acquired { held, deliveries, lease_ms } =
                    acknowledge.execute(self, id, deadline).await?;
                Some(Answer::Settled(wire::ShareSettled {
                    held,
                    taken: leases(deliveries),
                    lease_ms,
                }))
            }
            Kind::Leave(member) => {
                let leave = Leave { member: member.into(), keep_leases: request.keeps_leases };
                leave.execute(self, id, deadline).await.map(|()| None)?
            }
            Kind::Alter(v1::AlterShareGroupRequest { options, replace, .. }) => {
                let alter =
                    Alter { options: options.unwrap_or_default(), replace, fencing_token, user };
                alter.execute(self, id, deadline).await.map(|()| None)?
            }
            Kind::Subscribe(wire::ShareSubscribe { partitions }) => {
                let read = |one: wire::ShareOffsets| {
                    Ok((read_partition(one.partition)?, one.start..one.end))
                };
                let partitions = partitions.into_iter().map(read).collect::<Result<_>>()?;
                Subscribe { partitions }.execute(self, id, deadline).await.map(|()| None)?
            }
            Kind::SetStart(wire::ShareSetStart { partitions }) => {
                let read = |one: wire::ShareStart| Ok((read_partition(one.partition)?, one.offset));
                let partitions = partitions.into_iter().map(read).collect::<Result<_>>()?;
                SetStart { partitions }.execute(self, id, deadline).await.map(|()| None)?
            }
            Kind::Unsubscribe(wire::ShareTopics { names }) => {
                let names = Unsubscribe { topics: names }.execute(self, id, deadline).await?;
                Some(Answer::Unsubscribed(wire::ShareTopics { names }))
            }
            Kind::Cancel(wire::ShareCancel { partition, offset, all_before, request_id }) => {
                let partition = read_partition(partition)?;
                let cancel = Cancel { partition, offset, all_before, request_id, fencing_token };
                Some(Answer::Cancelled(cancel.execute(self, id, deadline).await?))
            }
            Kind::Bind(bind) => Some(Answer::Bound(bind.execute(self, id, deadline).await?)),
            Kind::AlterPush(push) => push.execute(self, id, deadline).await.map(|()| None)?,
            Kind::ComparePush(push) => {
                Some(Answer::PushCompared(push.execute(self, id, deadline).await?))
            }
            Kind::ListJobs(list) => Some(Answer::Jobs(list.execute(self, id, deadline).await?)),
            Kind::Restore(request) => {
                Restore { request, user }.execute(self, id, deadline).await.map(|()| None)?
            }
            Kind::Describe(_) => {
                let count = Count(partitions(request.count).map_err(malformed)?);
                Some(Answer::Described(count.execute(self, id, deadline).await?))
            }
            Kind::ListOrdered(list) => {
                let groups = list.execute(self, id, deadline).await?;
                Some(Answer::Groups(wire::ShareGroups { groups }))
            }
            Kind::Redrive(job) => {
                Some(Answer::NextSequence(job.execute(self, id, deadline).await?))
            }
            Kind::Claim(claim) => Some(Answer::Claimed(self.claim(id, claim.digests)?)),
            Kind::Delete(_) => {
                Delete { fencing_token }.execute(self, id, deadline).await.map(|()| None)?
            }
        };
        Ok(wire::ShareResponse { answer })
    }
}

fn request(group: &str, kind: Kind) -> wire::ShareRequest {
    wire::ShareRequest { group: group.to_owned(), request: Some(kind), ..Default::default() }
}

fn join(id: &str, (member, topics): (Member, Vec<String>)) -> wire::ShareJoin {
    let Member { client_id, host, user, partitions, follows_topics, lease_ms } = member;
    let (member_id, partitions) = (id.to_owned(), lists(&partitions));
    wire::ShareJoin {
        member_id,
        client_id,
        topics,
        host,
        user,
        partitions,
        follows_topics,
        lease_ms,
    }
}

fn read_join(join: wire::ShareJoin) -> Result<(Member, Vec<String>)> {
    let wire::ShareJoin { client_id, host, user, follows_topics, lease_ms, .. } = join;
    let partitions = partitions(join.partitions).map_err(malformed)?;
    let member = Member { client_id, host, user, partitions, follows_topics, lease_ms };
    Ok((member, join.topics))
}

impl Request for Join {
    executed_by!(ShareCoordinator::execute(Shard::join) -> u32);

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        request(id, Kind::Join(join(&self.member_id, (self.member, Vec::new()))))
    }

    answered_by!(Some(Answer::LeaseMs(lease_ms)) => Ok(lease_ms));
}

impl Request for Take {
    type Coordinator = ShareCoordinator;
    type Response = Acquired;

    async fn execute(self, on: &ShareCoordinator, id: &GroupId, by: Instant) -> Result<Acquired> {
        let (waiting, is_waiting) = tokio::sync::oneshot::channel();
        let mut call = std::pin::pin!(on.call(id, (self, waiting), Shard::take));
        let mut response = timeout_at(by, &mut call).await;
        if response.is_err() && is_waiting.now_or_never().is_some() {
            response = timeout_at(by + COMMIT_GRACE, call).await;
        }
        response.unwrap_or(Ok(Acquired::default()))
    }

    fn encode(self, id: &str, deadline: Instant) -> wire::ShareRequest {
        let wait = deadline.saturating_duration_since(Instant::now());

        let take = wire::ShareTake {
            lease_id: self.lease_id,
            join: self.join.map(|member| join(&self.member, member)),

            member_id: self.member.to_string(),
            most: u32::try_from(self.most).unwrap_or(u32::MAX),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            partitions: self.only.map(|only| lists(&only)).unwrap_or_default(),
            has_none_of: lists(&self.has_none_of),
            metadata_offset: self.metadata_offset,
        };
        request(id, Kind::Take(take))
    }

    answered_by!(Some(Answer::Taken(wire::ShareTaken { leases, lease_ms })) => {
        Ok(Acquired { held: Vec::new(), deliveries: read_leases(leases)?, lease_ms })
    });
}

impl Request for Acknowledge {
    type Coordinator = ShareCoordinator;
    type Response = Acquired;

    async fn execute(self, on: &ShareCoordinator, id: &GroupId, by: Instant) -> Result<Acquired> {
        within(by, on.call(id, self, Shard::acknowledge)).await
    }

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let settlements = self.acknowledgements.into_iter().map(acknowledgement).collect();
        let (member_id, take) = (self.member.to_string(), self.take.try_into().unwrap_or(u32::MAX));
        let Self { lease_id, unreceived, .. } = self;
        let join = self.join.map(|member| join(&member_id, member));
        request(
            id,
            Kind::Settle(wire::ShareSettle {
                member_id,
                join,
                settlements,
                take,
                lease_id,
                unreceived,
            }),
        )
    }

    answered_by!(Some(Answer::Settled(wire::ShareSettled { held, taken, lease_ms })) => {
        Ok(Acquired { held, deliveries: read_leases(taken)?, lease_ms })
    });
}

impl Request for Leave {
    executed_by!(ShareCoordinator::execute(Shard::leave) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let leave = Kind::Leave(self.member.to_string());
        wire::ShareRequest { keeps_leases: self.keep_leases, ..request(id, leave) }
    }

    answered_by!(None => Ok(()));
}

impl Request for Alter {
    executed_by!(ShareCoordinator::execute(Shard::alter) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let (group, options, replace) = (id.to_owned(), Some(self.options), self.replace);
        let alter = v1::AlterShareGroupRequest { group, options, replace, ..Default::default() };
        wire::ShareRequest {
            fencing_token: self.fencing_token,
            user: self.user,
            ..request(id, Kind::Alter(alter))
        }
    }

    answered_by!(None => Ok(()));
}

impl Request for Subscribe {
    executed_by!(ShareCoordinator::execute(Shard::subscribe) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let offsets = |(id, Range { start, end })| wire::ShareOffsets {
            partition: partition(id),
            start,
            end,
        };
        let partitions = self.partitions.into_iter().map(offsets).collect();
        request(id, Kind::Subscribe(wire::ShareSubscribe { partitions }))
    }

    answered_by!(None => Ok(()));
}

impl Request for SetStart {
    executed_by!(ShareCoordinator::execute(Shard::set_start) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let start = |(id, offset)| wire::ShareStart { partition: partition(id), offset };
        let partitions = self.partitions.into_iter().map(start).collect();
        request(id, Kind::SetStart(wire::ShareSetStart { partitions }))
    }

    answered_by!(None => Ok(()));
}

impl Request for Unsubscribe {
    executed_by!(ShareCoordinator::execute(Shard::unsubscribe) -> Vec<String>);

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        request(id, Kind::Unsubscribe(wire::ShareTopics { names: self.topics }))
    }

    answered_by!(Some(Answer::Unsubscribed(topics)) => Ok(topics.names));
}

impl Request for Cancel {
    executed_by!(ShareCoordinator::execute(Shard::cancel) -> u64);

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let Self { offset, all_before, request_id, fencing_token, .. } = self;
        let cancel = wire::ShareCancel {
            partition: partition(self.partition),
            offset,
            all_before,
            request_id,
        };
        wire::ShareRequest { fencing_token, ..request(id, Kind::Cancel(cancel)) }
    }

    answered_by!(Some(Answer::Cancelled(count)) => Ok(count));
}

impl Request for Describe {
    executed_by!(ShareCoordinator::execute(Shard::describe) -> v1::DescribeShareGroupResponse);

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        request(id, Kind::Describe(v1::DescribeShareGroupRequest { group: id.to_owned() }))
    }

    answered_by!(Some(Answer::Described(group)) => Ok(group));
}

impl Request for Count {
    executed_by!(ShareCoordinator::execute(Shard::count) -> v1::DescribeShareGroupResponse);

    fn encode(self, id: &str, deadline: Instant) -> wire::ShareRequest {
        wire::ShareRequest { count: lists(&self.0), ..Describe.encode(id, deadline) }
    }

    answered_by!(Some(Answer::Described(group)) => Ok(group));
}

impl Request for wire::ShareListOrdered {
    executed_by!(ShareCoordinator::execute(Shard::list_ordered) -> Vec<v1::DescribeShareGroupResponse>);

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        request(id, Kind::ListOrdered(self))
    }

    answered_by!(Some(Answer::Groups(list)) => Ok(list.groups));
}

impl Request for wire::ShareClaim {
    type Coordinator = ShareCoordinator;
    type Response = bool;

    async fn execute(self, on: &ShareCoordinator, key: &GroupId, _: Instant) -> Result<bool> {
        on.claim(key, self.digests)
    }

    fn encode(self, key: &str, _: Instant) -> wire::ShareRequest {
        request(key, Kind::Claim(self))
    }

    answered_by!(Some(Answer::Claimed(is_claimed)) => Ok(is_claimed));
}

impl Request for Delete {
    executed_by!(ShareCoordinator::execute(Shard::delete) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        let delete = v1::DeleteShareGroupRequest { group: id.to_owned(), fencing_token: None };
        wire::ShareRequest {
            fencing_token: self.fencing_token,
            ..request(id, Kind::Delete(delete))
        }
    }

    answered_by!(None => Ok(()));
}

impl Request for Restore {
    executed_by!(ShareCoordinator::execute(Shard::restore) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
        wire::ShareRequest { user: self.user, ..request(id, Kind::Restore(self.request)) }
    }

    answered_by!(None => Ok(()));
}

/// Implements the requests that are their own wire messages.
macro_rules! wire_requests {
    ($($kind:ident($request:ty): $handler:expr => $response:ty, $answer:pat => $result:expr;)*) => {
        $(impl Request for $request {
            executed_by!(ShareCoordinator::execute($handler) -> $response);

            fn encode(self, id: &str, _: Instant) -> wire::ShareRequest {
                request(id, Kind::$kind(self))
            }

            answered_by!($answer => Ok($result));
        })*
    };
}

wire_requests! {
    Bind(wire::ShareBind): Shard::bind => v1::BindShareGroupResponse, Some(Answer::Bound(it)) => it;
    AlterPush(wire::ShareAlterPush): Shard::alter_push => (), None => ();
    ComparePush(v1::ValidatePushRequest): Shard::compare_push => v1::ValidatePushResponse,
        Some(Answer::PushCompared(it)) => it;
    ListJobs(wire::ShareListJobs): Shard::list_jobs => v1::ListJobsResponse,
        Some(Answer::Jobs(it)) => it;
    Redrive(wire::ShareRedrive): Shard::redrive => u64, Some(Answer::NextSequence(it)) => it;
}

fn verdict(of: Verdict) -> (v1::Verdict, Option<u64>) {
    match of {
        Verdict::Accept | Verdict::Lost => (v1::Verdict::Accept, None),
        Verdict::Release(pause) => (v1::Verdict::Release, pause),
        Verdict::Reject => (v1::Verdict::Reject, None),
        Verdict::Extend | Verdict::Renew => (v1::Verdict::Extend, None),
        Verdict::Return(pause) => (v1::Verdict::Return, Some(pause)),
    }
}

/// Decodes a worker's verdict on a job.
///
/// # Errors
/// INVALID_REQUEST: there is no such verdict.
pub fn read_verdict(verdict: i32, pause_ms: Option<u64>) -> Result<Verdict> {
    // Beyond a year, retention could delete the job before it is due.
    let pause_ms = pause_ms.map(|ms| ms.min(365 * 86_400_000));
    match v1::Verdict::try_from(verdict) {
        Ok(v1::Verdict::Unspecified | v1::Verdict::Accept) => Ok(Verdict::Accept),
        Ok(v1::Verdict::Release) => Ok(Verdict::Release(pause_ms)),
        Ok(v1::Verdict::Reject) => Ok(Verdict::Reject),
        Ok(v1::Verdict::Extend) => Ok(Verdict::Extend),
        Ok(v1::Verdict::Return) => Ok(Verdict::Return(pause_ms.unwrap_or(0))),
        Err(_) => {
            let what = format!(
                "unknown verdict {verdict}; expected accept, release, reject, extend or return"
            );
            Err(ApiError::invalid(what))
        }
    }
}

fn acknowledgement(one: Acknowledgement) -> wire::ShareSettlement {
    let (verdict, pause_ms) = verdict(one.verdict);
    wire::ShareSettlement {
        partition: partition(one.record.partition),
        offset: one.record.lease.offset,
        deliveries: one.record.lease.deliveries.into(),
        verdict: verdict.into(),
        pause_ms,
        cause: one.cause,
        lease_id: one.record.lease.id,
        keeps_owner: one.verdict == Verdict::Renew,
        is_lost: one.verdict == Verdict::Lost,
        lease_ms: one.lease_ms,
    }
}

fn read_acknowledgement(one: wire::ShareSettlement) -> Result<Acknowledgement> {
    let record = read_record(one.partition, one.offset, one.deliveries, one.lease_id)?;
    let verdict = match read_verdict(one.verdict, one.pause_ms)? {
        Verdict::Extend if one.keeps_owner => Verdict::Renew,
        Verdict::Accept if one.is_lost => Verdict::Lost,
        verdict => verdict,
    };
    Ok(Acknowledgement { record, verdict, cause: one.cause, lease_ms: one.lease_ms })
}

fn read_record(
    of: Option<wire::SharePartitionKey>,
    offset: u64,
    deliveries: u32,
    id: u32,
) -> Result<AcquiredRecord> {
    // No job has more.
    let deliveries = u16::try_from(deliveries).unwrap_or(u16::MAX);
    let partition = read_partition(of)?;
    Ok(AcquiredRecord { partition, lease: Leased { offset, deliveries, id } })
}

fn leases(deliveries: Vec<Delivery>) -> Vec<wire::ShareLease> {
    let lease = |(one, record): Delivery| wire::ShareLease {
        letter: record.letter().map(Into::into),
        partition: partition(one.partition),
        offset: one.lease.offset,
        deliveries: one.lease.deliveries.into(),
        lease_id: one.lease.id,
    };
    deliveries.into_iter().map(lease).collect()
}

/// Leases travel without their records: the forwarding node reads those itself.
fn read_leases(all: Vec<wire::ShareLease>) -> Result<Vec<Delivery>> {
    let read = |one: wire::ShareLease| {
        let record = JobRecord::Stored(one.letter.as_ref().and_then(LetterRef::from_wire));
        Ok((read_record(one.partition, one.offset, one.deliveries, one.lease_id)?, record))
    };
    all.into_iter().map(read).collect()
}
