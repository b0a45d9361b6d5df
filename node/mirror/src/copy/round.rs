//! One round of a lane: validate, fetch, confirm, decide, store checkpoints, append.

mod append;
mod fetch;
mod validate;

use crate::Result;
use crate::core::batches::{Conversion, Converted};
use crate::core::checkpoint::{self, Situation};
use crate::core::topics::{follows_deletes, has_no_retention};
use crate::link::Link;
use crate::source::{Address, Connection, SourceLeader, unavailable};
use append::Pending;
use fetch::Observation;
use ottla_commitlog::format::ValidBatch;
use ottla_host::blocking;
use ottla_metadata::controller::MirrorAction;
use ottla_metadata::image::Image;
use ottla_metadata::records::{MirrorCheckpoint, StopReason};
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use ottla_replication::ReplicaStatus;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

const BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// A failure is reported only if it repeats this often, because every leader change causes a few.
const REPORTED_FAILURES: u32 = 3;

/// A round that fails after this long is reported immediately.
const REPORTED_AFTER: Duration = Duration::from_secs(2);

/// The pause after a round that left nothing behind, so that the next one has more to do. A round's
/// cost grows with its partitions, whether or not they have records, and so does the pause.
const LINGER: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(25)..=Duration::from_millis(200);
const LINGER_PER_PARTITION: Duration = Duration::from_millis(2);

/// Where a partition's copy stands.
pub(super) struct Cursor {
    pub(super) id: PartitionId,
    pub(super) topic: Arc<str>,
    source: SourceLeader,
    /// The local leadership in which `position` holds.
    leader_epoch: LeaderEpoch,
    /// The log's end once its queued batches are appended. `None` until it is checked against the
    /// source's log.
    position: Option<Offset>,
    /// The previous round's appends, which commit while the next one fetches.
    pending: Option<Pending>,
    /// When it last got records. The source fills a response in the order of the request.
    served_at: Option<Instant>,
    /// A high watermark of the source that the copy has yet to reach, and its time.
    goal: Option<(Offset, i64)>,
    failures: u32,
    retry_at: Option<Instant>,
}

impl Cursor {
    pub(super) fn new(id: PartitionId, topic: &str) -> Self {
        Self {
            id,
            topic: topic.into(),
            source: SourceLeader { broker: -1, epoch: -1 },
            leader_epoch: LeaderEpoch(0),
            position: None,
            pending: None,
            served_at: None,
            goal: None,
            failures: 0,
            retry_at: None,
        }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| at <= now)
    }

    /// Whether a leader may have changed. A lasting failure has another cause.
    pub(super) fn needs_topology(&self) -> bool {
        (1..=2 * REPORTED_FAILURES).contains(&self.failures)
    }

    pub(super) fn aim_at(&mut self, source: SourceLeader) {
        if std::mem::replace(&mut self.source, source) != source {
            self.position = None;
        }
    }

    /// Takes the partition out of this round, and retries it after a backoff.
    pub(super) fn fail(&mut self, link: &Link, error: String) {
        let backoff = BACKOFF.saturating_mul(1 << self.failures.min(8)).min(MAX_BACKOFF);
        (self.position, self.retry_at) = (None, Some(Instant::now() + backoff));
        self.failures = self.failures.saturating_add(1);
        if self.failures >= REPORTED_FAILURES {
            link.state.progress.lock().partitions.entry(self.id).or_default().error = error;
        }
    }

    /// The source responded, and nothing is wrong with the local log.
    fn succeed(&mut self, link: &Link) {
        if std::mem::take(&mut self.failures) > 0 {
            link.state.progress.lock().partitions.entry(self.id).or_default().error.clear();
        }
    }

    /// The local replica, while it leads.
    fn leading(&self, link: &Link) -> Option<ReplicaStatus> {
        link.node.replicas.status(self.id)?.leading().copied()
    }
}

pub(super) struct Round {
    pub(super) link: Arc<Link>,
    pub(super) broker: i32,
    pub(super) address: Address,
    pub(super) connection: Option<Connection>,
    pub(super) cursors: Vec<Cursor>,
    pub(super) max_bytes: usize,
    pub(super) next_fetch: Arc<Mutex<Instant>>,
}

/// What a round does with one partition.
struct Step {
    /// Its index in the round.
    cursor: usize,
    checkpoint: MirrorCheckpoint,
    fetched: Option<Fetched>,
}

struct Fetched {
    converted: Converted,
    source_start: Offset,
    source_end: Offset,
    source_stable_end: Offset,
    at_ms: i64,
}

impl Round {
    pub(super) async fn run(mut self, cancel: CancellationToken) -> Self {
        let started = Instant::now();
        let result = cancel.run_until_cancelled(Box::pin(self.copy())).await;
        let gone = || Err(unavailable(format!("{} has left the source", self.address)));
        if let Err(error) = result.unwrap_or_else(gone) {
            self.connection = None;
            let minimum =
                if started.elapsed() > REPORTED_AFTER { REPORTED_FAILURES - 1 } else { 0 };
            for cursor in &mut self.cursors {
                cursor.failures = cursor.failures.max(minimum);
                cursor.fail(&self.link, error.message.clone());
            }
        }
        self
    }

    async fn copy(&mut self) -> Result<()> {
        let link = Arc::clone(&self.link);
        let mut connection = self.connect().await?;
        self.cursors.sort_by_key(|cursor| cursor.served_at);
        // A log is compared with the source's only once its end is at rest.
        let unchecked = self.cursors.iter_mut().filter(|cursor| cursor.position.is_none());
        let pending = unchecked.filter_map(|cursor| cursor.pending.take()).collect();
        append::settle(&link, pending).await;
        let (image, max_bytes) = (link.node.metadata.image(), self.max_bytes_now());
        let mut observed = validate::run(&link, &image, &mut connection, &mut self.cursors).await?;
        let pending = self.cursors.iter_mut().filter_map(|cursor| cursor.pending.take()).collect();
        let allowed_at = *self.next_fetch.lock();
        let fetch = async {
            sleep_until(allowed_at).await;
            fetch::fetch(&image, &mut connection, &self.cursors, max_bytes).await
        };
        let settle = append::settle(&link, pending);
        let (fetched, settled) = tokio::join!(fetch, settle);
        let at_ms = link.node.metadata.clock().now_ms();
        for cursor in &mut self.cursors {
            match settled.get(&cursor.id) {
                Some(Ok(())) => cursor.succeed(&link),
                Some(Err(error)) => cursor.fail(&link, error.message.clone()),
                None => {}
            }
        }
        let fetched = fetched?.into_iter();
        if connection.throttled_until.is_some() {
            link.state.progress.lock().throttled_until = connection.throttled_until;
        }
        observed.extend(fetched.filter(|(cursor, _)| self.cursors[*cursor].position.is_some()));
        self.charge(observed.iter().map(|(_, observation)| observation.bytes()).sum());
        let observed =
            fetch::confirm(&link, &image, &mut connection, &mut self.cursors, observed).await?;
        self.connection = Some(connection);
        let steps = self.decide(&image, observed, at_ms).await?;
        let steps = self.store_checkpoints(&image, steps).await?;
        let is_at_end = |it: &Fetched| it.converted.end >= it.source_stable_end;
        let is_idle = steps.iter().filter_map(|step| step.fetched.as_ref()).all(is_at_end);
        for step in steps {
            let cursor = &mut self.cursors[step.cursor];
            if step.fetched.as_ref().is_some_and(|it| !it.converted.batches.is_empty()) {
                cursor.served_at = Some(Instant::now());
            }
            cursor.pending = append::start(&link, cursor, step).await;
        }
        if is_idle {
            let linger = LINGER_PER_PARTITION.saturating_mul(self.cursors.len() as u32);
            sleep(linger.clamp(*LINGER.start(), *LINGER.end())).await;
        }
        Ok(())
    }

    async fn connect(&mut self) -> Result<Connection> {
        match self.connection.take().filter(|open| open.is_usable_for(&self.address)) {
            Some(connection) => Ok(connection),
            None => {
                // The broker may have restarted, and lost records.
                self.cursors.iter_mut().for_each(|cursor| cursor.position = None);
                self.link.connector.connect(&self.address).await
            }
        }
    }

    /// With a bandwidth limit, a fetch takes a quarter of a second's worth.
    fn max_bytes_now(&self) -> usize {
        match self.link.settings.options.bytes_per_second {
            0 => self.max_bytes,
            limit => self.max_bytes.min(usize::try_from(limit / 4).unwrap_or(usize::MAX)),
        }
    }

    /// Delays the next fetch of every lane by the time that `bytes` take at the limit.
    fn charge(&self, bytes: usize) {
        self.link.state.progress.lock().counters.bytes += bytes as u64;
        let limit = self.link.settings.options.bytes_per_second;
        if let Some(micros) = (bytes as u64 * 1_000_000).checked_div(limit) {
            let mut next = self.next_fetch.lock();
            *next = Instant::now().max(*next) + Duration::from_micros(micros);
        }
    }

    async fn decide(
        &mut self,
        image: &Arc<Image>,
        observed: Vec<(usize, Observation)>,
        now_ms: i64,
    ) -> Result<Vec<Step>> {
        let progress = &self.link.state.progress;
        let prepare = |(index, observation): (usize, Observation)| {
            let cursor = &self.cursors[index];
            let config = &image.topics.get(&cursor.id.topic)?.config;
            let situation = Situation {
                position: cursor.position?,
                high_watermark: cursor.leading(&self.link)?.high_watermark,
                source_end: 0,
                tombstone_ms: config
                    .cleanup_policy
                    .compacts()
                    .then_some(config.delete_retention_ms),
                synced_at_ms: progress
                    .lock()
                    .partitions
                    .get(&cursor.id)
                    .and_then(|it| it.synced_at_ms),
                now_ms,
            };
            let mut checkpoint = MirrorCheckpoint::clone(&image.mirrors.checkpoint(cursor.id));
            if let Observation::OutOfRange { start, .. } = observation {
                if !has_no_retention(config) {
                    checkpoint::expired(&mut checkpoint, situation.position, start);
                } else if follows_deletes(&self.link.settings.options, &cursor.topic) {
                    checkpoint::purged(&mut checkpoint, situation.position, start);
                }
            }
            Some((Step { cursor: index, checkpoint, fetched: None }, observation, situation))
        };
        let prepared: Vec<_> = observed.into_iter().filter_map(prepare).collect();
        // Checking batches decompresses them.
        let work =
            move || prepared.into_iter().map(|(step, seen, at)| apply(step, seen, at)).collect();
        blocking(work).await.map_err(unavailable)
    }

    /// Stores the checkpoints that changed, and returns the steps that may go on.
    async fn store_checkpoints(
        &mut self,
        image: &Image,
        mut steps: Vec<Step>,
    ) -> Result<Vec<Step>> {
        let mut changed = Vec::new();
        for Step { cursor, checkpoint, .. } in &mut steps {
            let cursor = &self.cursors[*cursor];
            checkpoint.restrict_to(image.feature_level);
            if *checkpoint != *image.mirrors.checkpoint(cursor.id) {
                checkpoint.version += 1;
                changed.push((cursor.id, cursor.leader_epoch, checkpoint.clone()));
            }
        }
        if !changed.is_empty() {
            self.link.change(MirrorAction::Checkpoints(changed)).await?;
        }
        let stored = self.link.node.metadata.image();
        steps.retain(|Step { cursor, checkpoint, .. }| {
            let cursor = &mut self.cursors[*cursor];
            if *stored.mirrors.checkpoint(cursor.id) != *checkpoint {
                cursor.fail(&self.link, "the partition's checkpoint changed".to_owned());
            } else if let Some((_, cause)) = &checkpoint.stopped {
                let (mirror, topic, partition) = (&self.link.name, &*cursor.topic, cursor.id.index);
                tracing::error!(mirror, topic, partition, "mirroring stopped: {cause}");
                cursor.fail(&self.link, String::new());
            } else if checkpoint.skip_to > image.mirrors.checkpoint(cursor.id).skip_to {
                let (mirror, topic, partition) = (&self.link.name, &*cursor.topic, cursor.id.index);
                let to = checkpoint.skip_to;
                tracing::warn!(
                    mirror,
                    topic,
                    partition,
                    to,
                    "skipping records that the source deleted"
                );
            }
            cursor.position.is_some()
        });
        Ok(steps)
    }
}

fn apply(mut step: Step, observation: Observation, at: Situation) -> Step {
    let (stored, position) = (&mut step.checkpoint, at.position);
    match observation {
        Observation::Diverged { source_end } => checkpoint::diverged(stored, position, source_end),
        Observation::OutOfRange { start, end } => {
            checkpoint::out_of_range(stored, position, (start, end), at.now_ms);
        }
        // Earlier releases do not check the offset of a partition for which a response has no space.
        Observation::Fetched(it)
            if it.records.is_empty()
                && it.log_start_offset
                    > checkpoint::fetch_offset(stored, position).cast_signed() => {}
        Observation::Fetched(partition) if stored.stopped.is_none() => {
            let offset = |offset: i64| Offset::try_from(offset).unwrap_or(0);
            let source_end = offset(partition.high_watermark);
            // Not every source knows it.
            let stable_end = partition.last_stable_offset.try_into().unwrap_or(source_end);
            let conversion = Conversion {
                position,
                fetch_offset: checkpoint::fetch_offset(stored, position),
                source_end,
                records: &partition.records,
                aborted: partition.aborted_transactions.as_deref().unwrap_or_default(),
                skips_unsupported: stored.accepted == Some(StopReason::Unsupported),
            };
            let (mut converted, at_ms) = (conversion.run(), at.now_ms);
            for marker in stored.markers.iter().flat_map(|bytes| ValidBatch::marker(&bytes[..])) {
                converted.insert_marker(marker);
            }
            checkpoint::fetched(stored, &converted, &Situation { source_end: stable_end, ..at });
            step.fetched = Some(Fetched {
                converted,
                source_start: offset(partition.log_start_offset),
                source_end,
                source_stable_end: stable_end,
                at_ms,
            });
        }
        Observation::Fetched(_) | Observation::Failed(_) => {}
    }
    step
}
