//! Repairs damaged segments and producer state, one at a time, from other replicas or the bucket.
//!
//! The replica keeps its role meanwhile. Reads of the damaged batches fail with a retriable error.

mod producers;
mod refetch;

use super::copies::{Copies, Source};
use crate::core::Event;
use crate::core::repair::{
    Action, Compaction, Evidence, Fit, Progress, Response, fit, without_copy,
};
use crate::local::Context;
use crate::local::maintenance::pause;
use crate::local::state::partition::{Message, Partition};
use ottla_commitlog::format::batch_headers;
use ottla_commitlog::{Log, LogError, Repair, Salvaged};
use ottla_host::blocking;
use ottla_metadata::records::{FeatureLevel, LossKind, MAX_HOLES};
use ottla_proto::internal::v1::ReadReplicaResponse;
use ottla_proto::{NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The backoff after a failed repair doubles up to this.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error("no reachable copy has offset {0}")]
    NoCopy(Offset),
    #[error("the log changed, or the node is stopping")]
    Interrupted,
    #[error("another replica has not responded")]
    NoResponse,
    #[error("the replicas that have offset {offset} are compacted differently")]
    UnfitCopy { offset: Offset, sources: Vec<Source> },
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A failed repair.
struct Retry {
    at: Instant,
    backoff: Duration,
    /// No copy had these offsets. Until one does, rewriting the segment again is futile.
    holes: Vec<Range<Offset>>,
    /// The sources that were tried. When they change, one may have the records, so the backoff ends.
    sources: Vec<Source>,
}

impl Retry {
    fn is_due(&self, sources: &[Source], now: Instant) -> bool {
        self.at <= now || self.sources != sources
    }

    /// A replica that has just returned may still be opening its log, so it is soon asked again.
    fn next_backoff(&self, sources: &[Source]) -> Duration {
        if self.sources == sources { (2 * self.backoff).min(MAX_BACKOFF) } else { CHECK_INTERVAL }
    }
}

pub(super) async fn run(context: &Context) {
    let mut retries = BTreeMap::<(PartitionId, Offset, Option<Offset>), Retry>::new();
    while pause(context, Instant::now(), |_| CHECK_INTERVAL).await {
        let mut earlier = std::mem::take(&mut retries);
        let mut partitions = context.all_partitions();
        // Clients wait for the repairs of leaders.
        partitions.sort_by_cached_key(|partition| partition.leading().is_none());
        for partition in partitions {
            let Some(log) = partition.status().and(partition.log()) else { continue };
            let job = || Job {
                context,
                partition: &partition,
                log,
                copies: Copies::new(context, partition.id),
                holes: Vec::new(),
                excluded: Vec::new(),
                compacted_to: None,
                has_given_up: false,
                blocks_truncation: false,
            };
            if let Err(error) = job().set_aside_given_up().await {
                let message = format!("failed to set lost records aside; will retry: {error}");
                context.warn_rate_limited(partition.id, &message);
            }
            let mut holes = Vec::new();
            for damage in log.damage() {
                let key = (partition.id, damage.offset, damage.diverges_at);
                let job = Job { blocks_truncation: damage.diverges_at.is_some(), ..job() };
                let retry = job.attempt(damage.offset, earlier.remove(&key)).await;
                holes.extend(retry.iter().flat_map(|retry| retry.holes.clone()));
                retries.extend(retry.map(|retry| (key, retry)));
            }
            if !holes.is_empty() {
                context.leaderless.notify_one();
            }
            // A refetch can find the holes of a later segment too.
            holes.sort_by_key(|hole| hole.start);
            holes.dedup();
            holes.truncate(MAX_HOLES);
            *partition.holes.lock() = holes;
            if log.has_lost_producers()
                && log.damage().is_empty()
                && let Err(error) = job().repair_producers().await
            {
                let message = format!("failed to repair the producer state; will retry: {error}");
                context.warn_rate_limited(partition.id, &message);
            }
        }
    }
}

/// Removes the marks of suspect replicas that are in sync again. A crash before that makes them suspect
/// once more, so this does not wait for the repairs of segments.
pub(super) async fn clear_suspicions(context: &Context) {
    let next = || tokio::time::timeout(CHECK_INTERVAL, context.rejoined.notified());
    while context.stop.run_until_cancelled(next()).await.is_some() {
        for partition in context.all_partitions() {
            if let Some(log) = partition.log().filter(|log| log.is_suspect())
                && partition.status().is_some_and(|status| status.was_in_sync)
                && (log.has_lost_tail() || !log.has_lost_producers())
            {
                let log = Arc::clone(log);
                // After an error the mark stays, and the next round retries.
                if on_disk(move || log.clear_suspicion()).await.is_ok() {
                    tracing::info!(partition = %partition.id, "a suspect replica is in sync again");
                    let is_loss =
                        context.image().losses.tail_epoch(partition.id) > partition.opened_in;
                    context.integrity.lock().repairs += u64::from(!is_loss);
                }
            }
        }
    }
}

/// Only the leader's epochs can move a blocked truncation, and the first mismatch may end the search.
fn search_order(
    mut sources: Vec<Source>,
    leader: Option<Source>,
    blocks_truncation: bool,
) -> Vec<Source> {
    sources.sort_by_key(|source| blocks_truncation && Some(*source) != leader);
    sources
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, RepairError> {
    Ok(blocking(work).await.map_err(|_| RepairError::Interrupted)??)
}

/// What a repair has taken from a response.
#[derive(PartialEq, Eq)]
enum Appended {
    Batches,
    Nothing,
    /// The batches could revive deleted or aborted records.
    Unfit,
}

/// One repair.
struct Job<'a> {
    context: &'a Context,
    partition: &'a Partition,
    log: &'a Arc<Log>,
    copies: Copies<'a>,
    /// The offsets that no source had. The segment is not replaced while there are any.
    holes: Vec<Range<Offset>>,
    /// The holes that were accepted when the current rewrite started.
    excluded: Vec<Range<Offset>>,
    /// See [`Progress::compacted_to`].
    compacted_to: Option<Offset>,
    /// Whether offsets were left out whose loss an operator has accepted.
    has_given_up: bool,
    /// Whether a truncation has failed because of the damage.
    blocks_truncation: bool,
}

impl Job<'_> {
    async fn attempt(mut self, offset: Offset, last: Option<Retry>) -> Option<Retry> {
        let sources = self.copies.sources();
        let holes = last.as_ref().map(|retry| retry.holes.clone()).unwrap_or_default();
        let missing = holes.first().map(|hole| hole.start);
        let is_accepted = holes.first().is_some_and(|hole| {
            self.accepted().iter().any(|it| it.contains(&hole.start) && hole.end <= it.end)
        });
        if !is_accepted
            && last.as_ref().is_some_and(|retry| !retry.is_due(&sources, Instant::now()))
        {
            return last;
        }
        let result = match missing {
            Some(missing) if !is_accepted && !self.is_available(missing).await => {
                self.holes = holes;
                Err(RepairError::NoCopy(missing))
            }
            _ => self.repair(offset).await,
        };
        let (partition, fetched) = (self.context.name(self.partition.id), self.copies.fetched);
        self.context.integrity.lock().repair_fetched_bytes += fetched;
        if result.is_ok() && self.has_given_up {
            tracing::error!(
                partition,
                offset,
                "DATA_LOST: a segment was rewritten without its damaged records"
            );
            return None;
        }
        let Err(error) = result else {
            tracing::warn!(
                partition,
                offset,
                fetched,
                "SEGMENT_REPAIRED: a segment is intact again"
            );
            self.context.integrity.lock().repairs += 1;
            return None;
        };
        tracing::warn!(partition, offset, %error, "failed to repair a segment; will retry");
        if let Some(reason) = self.log.offline_reason() {
            self.partition.send(Message::Failed(reason));
        }
        if let RepairError::NoCopy(missing) = error {
            self.resign_if_stuck(missing);
        }
        let backoff = last.map_or(CHECK_INTERVAL, |retry| retry.next_backoff(&sources));
        Some(Retry { at: Instant::now() + backoff, backoff, holes: self.holes, sources })
    }

    /// Lets another replica lead if no repair will come: the batch was never replicated, or the
    /// other nodes may run a release that serves no repairs.
    fn resign_if_stuck(&self, missing: Offset) {
        let (image, id) = (self.context.image(), self.partition.id);
        let Some((status, partition)) = self.partition.leading().zip(image.partitions.get(&id))
        else {
            return;
        };
        let has_follower = partition.isr.len() > 1;
        if image.feature_level < FeatureLevel::SAFE_RECOVERY {
            if has_follower {
                self.context.offline.add(id);
            }
            return;
        }
        // An eligible replica cannot rejoin the ISR, because it cannot fetch past the gap.
        let has_successor = (has_follower && status.can_commit)
            || partition.elr.iter().any(|node| image.can_serve(*node, id));
        if has_successor && missing >= status.high_watermark {
            tracing::warn!(
                partition = self.context.name(id),
                missing,
                "resigning as the leader: an unreplicated batch is damaged"
            );
            *self.partition.resigned_in.lock() = Some(status.leader_epoch);
            self.context.leaderless.notify_one();
        }
    }

    async fn is_available(&mut self, offset: Offset) -> bool {
        let log = Arc::clone(self.log);
        // The disk may have recovered, or the records were deleted.
        let local = on_disk(move || log.read(offset, Offset::MAX, 1)).await;
        if matches!(local, Ok(_) | Err(RepairError::Log(LogError::OutOfRange { .. }))) {
            return true;
        }
        for source in self.copies.sources() {
            let response =
                self.copies.batches(source, offset..offset + 1).await.unwrap_or_default();
            if !response.batches.is_empty() || response.log_start > offset {
                return true;
            }
        }
        false
    }

    async fn repair(&mut self, offset: Offset) -> Result<(), RepairError> {
        match self.rewrite(offset).await {
            Err(RepairError::UnfitCopy { offset: missing, sources }) => {
                let is_repaired = self.refetch(missing, &sources).await?;
                if is_repaired { Ok(()) } else { self.rewrite(offset).await }
            }
            result => result,
        }
    }

    /// Replaces the segment that contains `offset`.
    async fn rewrite(&mut self, offset: Offset) -> Result<(), RepairError> {
        let repair = self.start(offset).await?;
        self.copy_until(&repair, Offset::MAX).await?;
        self.finish(repair).await
    }

    async fn start(&mut self, offset: Offset) -> Result<Arc<Mutex<Repair>>, RepairError> {
        let log = Arc::clone(self.log);
        let mut repair = on_disk(move || log.start_repair(offset)).await?;
        let offsets = repair.remaining().unwrap_or_default();
        (self.excluded, self.compacted_to) = (self.accepted(), None);
        self.has_given_up =
            self.excluded.iter().any(|it| it.start < offsets.end && offsets.start < it.end);
        repair.exclude(self.excluded.clone());
        Ok(Arc::new(Mutex::new(repair)))
    }

    /// Copies the log's own batches, and only the unreadable ones from other sources.
    async fn copy_until(
        &mut self,
        repair: &Arc<Mutex<Repair>>,
        end: Offset,
    ) -> Result<(), RepairError> {
        while !self.context.stop.is_cancelled() {
            let Some(wanted) = repair.lock().remaining().filter(|it| it.start < end) else { break };
            let shared = Arc::clone(repair);
            if on_disk(move || shared.lock().copy_local()).await? == 0 {
                self.copy_remote(repair, wanted).await?;
            }
        }
        Ok(())
    }

    async fn finish(&self, repair: Arc<Mutex<Repair>>) -> Result<(), RepairError> {
        if let Some(hole) = self.holes.first() {
            return Err(RepairError::NoCopy(hole.start));
        }
        let repair = Arc::into_inner(repair).ok_or(RepairError::Interrupted)?.into_inner();
        on_disk(move || repair.finish()).await?.then_some(()).ok_or(RepairError::Interrupted)
    }

    /// Appends the first of the `wanted` batches from any source that has them.
    async fn copy_remote(
        &mut self,
        repair: &Arc<Mutex<Repair>>,
        wanted: Range<Offset>,
    ) -> Result<(), RepairError> {
        let mut evidence = Evidence {
            missing: wanted.clone(),
            uploaded_to: self.uploaded_to(),
            is_outdated: repair.lock().is_outdated(),
            accepted: self.excluded.clone(),
            is_follower: self.partition.leading().is_none(),
            ..Default::default()
        };
        let mut silent = self.witnesses();
        let mut unfit = Vec::new();
        let state = self.context.image().partitions.get(&self.partition.id).cloned();
        let leader = state.as_ref().and_then(|it| it.leader).map(Source::Replica);
        for source in search_order(self.copies.sources(), leader, self.blocks_truncation) {
            let is_in_sync = self.is_in_sync_with(source, wanted.end);
            let Some(response) = self.copies.batches(source, wanted.clone()).await else {
                continue;
            };
            silent.retain(|node| Source::Replica(*node) != source);
            let ReadReplicaResponse { log_start, next_offset, .. } = response;
            evidence.responses.push(Response { is_in_sync, log_start, next_offset });
            evidence.is_in_bucket |= source == Source::Bucket && !response.batches.is_empty();
            let is_mismatch = self.has_other_epoch(&response.batches, wanted.start);
            let is_own_history = is_in_sync || !is_mismatch;
            let horizon = self.log.purge_horizon();
            match self.append(repair, &wanted, (source, response), is_in_sync, horizon).await? {
                Appended::Batches => return Ok(()),
                Appended::Unfit if is_own_history && source != Source::Bucket => unfit.push(source),
                Appended::Unfit | Appended::Nothing => {}
            }
            if let Some(state) = &state
                && is_mismatch
                && self.blocks_truncation
                && leader == Some(source)
            {
                let (leader_epoch, offset) = (state.leader_epoch, wanted.start);
                self.partition.send(Message::Event(Event::EpochMismatch { leader_epoch, offset }));
            }
            evidence.is_contradicted |= is_mismatch && source != Source::Bucket;
            // A later source may be out of sync, and still have the same truncated records.
            if evidence.is_outdated && evidence.is_contradicted && !is_in_sync {
                break;
            }
        }
        let shared = Arc::clone(repair);
        if evidence.may_correct_epoch()
            && on_disk(move || shared.lock().correct_marker_epoch()).await? > 0
        {
            return Ok(());
        }
        evidence.has_silent_witness = !silent.is_empty();
        evidence.has_unfit_copy = !unfit.is_empty();
        let log = Arc::clone(self.log);
        evidence.next_local = match on_disk(move || log.salvage(wanted.start, 1)).await {
            Ok(Salvaged::HoleUntil(next)) => next,
            _ => wanted.end,
        };
        let shared = Arc::clone(repair);
        evidence.min_hole_end = on_disk(move || shared.lock().min_hole_end()).await.unwrap_or(0);
        let end = match without_copy(&evidence) {
            Action::Wait => return Err(RepairError::NoResponse),
            Action::DeleteBefore(start) => {
                return self.delete_before(start).await.and(Err(RepairError::Interrupted));
            }
            Action::KeepOutdated => {
                repair.lock().accept_outdated();
                return Ok(());
            }
            Action::Refetch => {
                return Err(match self.holes.first() {
                    Some(hole) => RepairError::NoCopy(hole.start),
                    None => RepairError::UnfitCopy { offset: wanted.start, sources: unfit },
                });
            }
            Action::GiveUp(end) => end,
            // The rewrite continues only to find the other holes, which the operator must see too.
            Action::Report(end) => {
                if self.holes.last().is_none_or(|last| last.end < end) {
                    self.holes.push(wanted.start..end);
                }
                end
            }
        };
        let repair = Arc::clone(repair);
        let has_advanced =
            self.holes.len() < MAX_HOLES && on_disk(move || repair.lock().give_up(end)).await?;
        has_advanced
            .then_some(())
            .ok_or(RepairError::NoCopy(self.holes.first().unwrap_or(&wanted).start))
    }

    /// Whether `batches` have another leader epoch at `offset` than this log.
    fn has_other_epoch(&self, batches: &[u8], offset: Offset) -> bool {
        batch_headers(batches).map_while(Result::ok).any(|(header, _)| {
            (header.base_offset..header.next_offset()).contains(&offset)
                && self.log.epoch_of(offset).is_some_and(|own| own != header.leader_epoch)
        })
    }

    /// `own_horizon` is the purge horizon of the log's batches that will follow these.
    async fn append(
        &mut self,
        repair: &Arc<Mutex<Repair>>,
        wanted: &Range<Offset>,
        (source, response): (Source, ReadReplicaResponse),
        is_in_sync: bool,
        own_horizon: Offset,
    ) -> Result<Appended, RepairError> {
        let ReadReplicaResponse { batches, compacted_to, purge_horizon, .. } = response;
        let Some((last, _)) = batch_headers(&batches).map_while(Result::ok).last() else {
            return Ok(Appended::Nothing);
        };
        let (log, offsets) = (self.log, wanted.start..wanted.end.min(last.next_offset()));
        let own = Compaction { compacted_to: log.compacted_to(), purge_horizon: own_horizon };
        let is_replacing = repair.lock().replaces_prefix();
        let progress = Progress { is_replacing, compacted_to: self.compacted_to };
        match fit(&offsets, own, Compaction { compacted_to, purge_horizon }, progress) {
            Fit::SourceIsStale | Fit::CopyIsStale => return Ok(Appended::Unfit),
            Fit::LogIsStale => {
                log.mark_outdated(wanted.end);
                return Err(RepairError::Interrupted);
            }
            Fit::Safe if purge_horizon > offsets.start => {
                repair.lock().raise_purge_horizon(purge_horizon.min(offsets.end))
            }
            Fit::Safe => {}
        }
        let repair = Arc::clone(repair);
        if on_disk(move || repair.lock().append(&batches, is_in_sync)).await? == 0 {
            return Ok(Appended::Nothing);
        }
        // The bucket does not report its compaction, and readers get its batches in any case.
        if source != Source::Bucket {
            self.compacted_to = self.compacted_to.into_iter().chain([compacted_to]).min();
        }
        Ok(Appended::Batches)
    }

    /// The holes that an operator has accepted since their offsets were last written.
    fn accepted(&self) -> Vec<Range<Offset>> {
        let (image, start) = (self.context.image(), self.log.bounds().start);
        let holes = image.losses.of(self.partition.id, LossKind::Hole).filter(|it| {
            it.end > start
                && self.log.epoch_of(it.start.max(start)).is_some_and(|epoch| epoch <= it.epoch)
        });
        holes.map(|it| it.start..it.end).collect()
    }

    async fn set_aside_given_up(&self) -> Result<(), RepairError> {
        let holes = self.accepted();
        if holes.is_empty() {
            return Ok(());
        }
        let (log, now_ms) = (Arc::clone(self.log), self.context.cluster.clock().now_ms());
        on_disk(move || log.set_aside_given_up(&holes, now_ms)).await
    }

    fn uploaded_to(&self) -> Offset {
        self.partition.remote().map_or(0, |remote| remote.end)
    }

    async fn delete_before(&self, start: Offset) -> Result<(), RepairError> {
        let log = Arc::clone(self.log);
        on_disk(move || log.delete_before(start)).await?;
        self.partition.send(Message::StartRaised);
        Ok(())
    }

    /// The other replicas that must respond before this one concludes that no better copy exists.
    fn witnesses(&self) -> Vec<NodeId> {
        let image = self.context.image();
        let Some(partition) = image.partitions.get(&self.partition.id) else { return Vec::new() };
        let may_be_complete = |node: &NodeId| {
            partition.isr.is_empty() || partition.isr.contains(node) || partition.elr.contains(node)
        };
        // Older releases serve no repairs.
        let serves = |node: &NodeId| {
            image.brokers.get(node).is_some_and(|it| it.levels.max >= FeatureLevel::SAFE_RECOVERY)
        };
        let others =
            partition.replicas.iter().copied().filter(|node| *node != self.context.node_id);
        others.filter(may_be_complete).filter(serves).collect()
    }

    /// Whether both logs must be equal below `end`, whatever this one's checkpoints say.
    fn is_in_sync_with(&self, source: Source, end: Offset) -> bool {
        let (image, Source::Replica(node)) = (self.context.image(), source) else { return false };
        let isr = image.partitions.get(&self.partition.id).map_or(&[][..], |it| &it.isr);
        isr.contains(&node)
            && isr.contains(&self.context.node_id)
            && self.partition.committed() >= Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_truncation_asks_the_leader_first() {
        let [follower, leader] = [1, 2].map(|node| Source::Replica(NodeId(node)));
        let order = |is_blocked| {
            search_order(vec![follower, leader, Source::Bucket], Some(leader), is_blocked)
        };
        assert!(order(true) == [leader, follower, Source::Bucket]);
        assert!(order(false) == [follower, leader, Source::Bucket]);
    }

    #[test]
    fn a_returning_replica_ends_the_backoff() {
        let (now, backoff) = (Instant::now(), Duration::from_secs(16));
        let alone = [Source::Bucket];
        let retry =
            Retry { at: now + backoff, backoff, holes: Vec::new(), sources: alone.to_vec() };
        assert!(!retry.is_due(&alone, now) && retry.is_due(&alone, retry.at));
        assert_eq!(retry.next_backoff(&alone), MAX_BACKOFF);

        let with_replica = [Source::Replica(NodeId(2)), Source::Bucket];
        assert!(retry.is_due(&with_replica, now));
        assert_eq!(retry.next_backoff(&with_replica), CHECK_INTERVAL);
    }
}
