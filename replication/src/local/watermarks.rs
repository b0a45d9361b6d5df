//! The node's high watermarks on disk, in one small file for all partitions.
//!
//! Every offset in it was once committed. So records below it can be read immediately after a
//! restart, a log that no longer has them is known to be damaged, and a follower does not truncate
//! them. Without the file, readers wait for a new high watermark.

use crate::core::{Durability, ReplicaStatus, View};
use crate::local::Context;
use crate::local::state::health::Watermark;
use ottla_commitlog::vfs::Vfs;
use ottla_commitlog::{Expected, Log, checkpoint};
use ottla_metadata::records;
use ottla_proto::PartitionId;
use ottla_proto::{LeaderEpoch, Offset, TopicId};
use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Kafka's name for the same file.
pub(crate) const FILE: &str = "replication-offset-checkpoint";

/// Interval between writes of the file (as in Kafka). Later values are learned from the other
/// replicas.
const WRITE_EVERY: Duration = Duration::from_secs(5);

impl Watermark {
    fn of(status: ReplicaStatus, log: &Log, is_durable: bool) -> Self {
        // A follower outside the ISR may know that records are committed before it has synced them.
        let offset = if is_durable {
            status.high_watermark.min(status.synced)
        } else {
            status.high_watermark
        };
        let epoch = status.watermark_epoch;
        Self { offset, epoch, record_epoch: epoch.and(epoch_before(log, offset)) }
    }
}

fn epoch_before(log: &Log, offset: Offset) -> Option<LeaderEpoch> {
    log.epoch_of(offset.checked_sub(1)?)
}

fn is_durable(context: &Context, id: PartitionId) -> bool {
    context
        .image()
        .topics
        .get(&id.topic)
        .is_some_and(|it| it.config.durability == records::Durability::Disk)
}

/// The watermark of the previous run, or 0 if an unclean election has revoked it.
pub(crate) fn previous(context: &Context, id: PartitionId) -> Offset {
    let revoked = context.image().partitions.get(&id).and_then(|it| it.unclean_epoch);
    let stored = context.old_watermarks.lock().get(&id).copied();
    stored.filter(|it| it.epoch.is_some() && it.epoch >= revoked).map_or(0, |it| it.offset)
}

/// What the recovery of a log may assume.
pub(crate) fn expected(context: &Context, id: PartitionId) -> Expected {
    Expected {
        synced: if is_durable(context, id) { previous(context, id) } else { 0 },
        max_epoch: context.image().partitions.get(&id).map(|it| it.leader_epoch),
    }
}

/// The watermark that a newly opened log starts with. Marks the log as suspect if it lacks records
/// that it had committed.
pub(crate) async fn restore(
    context: &Context,
    id: PartitionId,
    log: &Arc<Log>,
    view: &View,
) -> Watermark {
    let stored = context.old_watermarks.lock().get(&id).copied().unwrap_or_default();
    let (end, offset) = (log.bounds().end, stored.offset);
    let epochs = stored.record_epoch.zip(epoch_before(log, offset));
    if end >= offset && epochs.is_none_or(|(stored, found)| stored == found) {
        return if log.is_suspect() { Watermark { epoch: None, ..stored } } else { stored };
    }
    // An unclean election since then explains it.
    if stored.epoch.is_none() || stored.epoch >= view.clean_since {
        let (log, reason) = (
            Arc::clone(log),
            format!("it lacks committed records below offset {offset}, and ends at {end}"),
        );
        let mark = if view.durability == Durability::Disk && end < offset {
            Log::mark_tail_lost
        } else {
            Log::mark_suspect
        };
        if let Ok(Err(error)) = ottla_host::blocking(move || mark(&log, &reason)).await {
            tracing::warn!(partition = %id, %error, "failed to record that a log is suspect");
        }
    }
    Watermark::default()
}

/// The high watermarks of the last run; empty if the file is missing or damaged.
pub(crate) fn load(vfs: &dyn Vfs, dir: &Path) -> HashMap<PartitionId, Watermark> {
    match checkpoint::read(vfs, &dir.join(FILE)) {
        Ok(Some(bytes)) => decode(&bytes),
        Ok(None) => HashMap::new(),
        Err(error) => {
            tracing::warn!(%error, "failed to read the high watermarks of the previous run");
            HashMap::new()
        }
    }
}

/// Writes the file at intervals until the node stops. A write in flight is awaited, because it
/// shares its temporary file with the write at shutdown.
pub(crate) async fn run(context: Arc<Context>) {
    let mut written = String::new();
    while context.stop.run_until_cancelled(tokio::time::sleep(WRITE_EVERY)).await.is_some() {
        written = store(&context, written).await;
    }
}

/// Writes the file unless its content would equal `written`. Returns the content that the file
/// has now.
pub(crate) async fn store(context: &Arc<Context>, written: String) -> String {
    let text = encode(context);
    if text == written {
        return written;
    }
    let (shared, path) = (Arc::clone(&context.shared), context.data_dirs.first().path().join(FILE));
    let bytes = text.clone();
    let work = ottla_host::blocking(move || {
        checkpoint::write_atomically(shared.vfs(), &path, bytes.as_bytes())
    });
    match work.await {
        Ok(Ok(())) => text,
        Ok(Err(error)) => {
            tracing::warn!(%error, "high watermarks could not be written");
            written
        }
        Err(error) => {
            tracing::warn!(%error, "high watermarks could not be written");
            written
        }
    }
}

fn encode(context: &Context) -> String {
    let mut lines = BTreeMap::new();
    // A log that is not open keeps its line, which may be the only evidence of a loss.
    if context.image().offset.0 == 0 {
        lines.extend(context.old_watermarks.lock().clone());
    }
    for partition in context.all_partitions() {
        let old = || context.old_watermarks.lock().get(&partition.id).copied();
        // So does a suspect one, until it is in sync again.
        let current = partition
            .status()
            .zip(partition.log())
            .filter(|(status, log)| status.was_in_sync || !log.is_suspect());
        let current = current
            .map(|(status, log)| Watermark::of(status, log, is_durable(context, partition.id)));
        lines.extend(current.or_else(old).map(|line| (partition.id, line)));
    }
    let mut text = String::new();
    for (id, line) in lines {
        // Writing to a string cannot fail.
        let _ = write!(text, "{id} {}", line.offset);
        for epoch in line.epoch.iter().chain(&line.record_epoch) {
            let _ = write!(text, " {epoch}");
        }
        text.push('\n');
    }
    text
}

fn decode(bytes: &[u8]) -> HashMap<PartitionId, Watermark> {
    String::from_utf8_lossy(bytes).lines().filter_map(decode_line).collect()
}

fn decode_line(line: &str) -> Option<(PartitionId, Watermark)> {
    let mut words = line.split(' ');
    let (topic, index) = words.next()?.rsplit_once('-')?;
    let topic: TopicId = topic.parse().ok()?;
    let offset = words.next()?.parse().ok()?;
    let mut epochs = words.map_while(|word| word.parse().ok().map(LeaderEpoch));
    let watermark = Watermark { offset, epoch: epochs.next(), record_epoch: epochs.next() };
    Some((PartitionId { topic, index: index.parse().ok()? }, watermark))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line holds a partition as displayed and its high watermark. Any other line is
    /// ignored.
    #[test]
    fn lines_are_read_as_written() {
        let topic = "6f9619ff-8b86-d011-b42d-00cf4fc964ff";
        let text =
            format!("{topic}-0 17 4 3\n{topic}-12 18446744073709551615\nnonsense\n{topic}-x 1\n");
        let read = decode(text.as_bytes());
        let id = |index| PartitionId { topic: topic.parse().expect("a uuid"), index };
        assert_eq!(read.len(), 2);
        let (epoch, record_epoch) = (Some(LeaderEpoch(4)), Some(LeaderEpoch(3)));
        assert_eq!(read[&id(0)], Watermark { offset: 17, epoch, record_epoch });
        assert_eq!(read[&id(12)], Watermark { offset: u64::MAX, ..Watermark::default() });
        assert_eq!(format!("{}", id(12)), format!("{topic}-12"));
    }
}
