//! The node's high watermarks on disk, in one small file for all partitions.
//!
//! The file is a hint: every offset in it was once committed. So records below it can be read
//! at once after a restart, even while too few replicas are available to commit more. Without
//! the file, readers wait for a new high watermark.

use crate::local::Context;
use ottla_commitlog::checkpoint;
use ottla_commitlog::vfs::Vfs;
use ottla_proto::PartitionId;
use ottla_proto::{Offset, TopicId};
use std::collections::HashMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Kafka's name for the same file.
pub(crate) const FILE: &str = "replication-offset-checkpoint";

/// Interval between writes of the file (as in Kafka). Later values are learned from the other
/// replicas.
const WRITE_EVERY: Duration = Duration::from_secs(5);

/// The high watermarks of the last run; empty if the file is missing or damaged.
pub(crate) fn load(vfs: &dyn Vfs, dir: &Path) -> HashMap<PartitionId, Offset> {
    match checkpoint::read(vfs, &dir.join(FILE)) {
        Ok(Some(bytes)) => decode(&bytes),
        Ok(None) => HashMap::new(),
        Err(error) => {
            tracing::warn!(%error, "failed to read the high watermarks of the previous run");
            HashMap::new()
        }
    }
}

/// Writes the file at intervals until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let work = async {
        let mut written = String::new();
        loop {
            tokio::time::sleep(WRITE_EVERY).await;
            written = store(&context, written).await;
        }
    };
    context.stop.run_until_cancelled(work).await;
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
    let mut lines: Vec<(PartitionId, Offset)> = context
        .partitions
        .read()
        .values()
        .filter_map(|partition| {
            Some((partition.id, partition.state().borrow().status()?.high_watermark))
        })
        .collect();
    lines.sort_unstable();
    lines.iter().fold(String::new(), |mut text, (id, offset)| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{id} {offset}");
        text
    })
}

fn decode(bytes: &[u8]) -> HashMap<PartitionId, Offset> {
    String::from_utf8_lossy(bytes).lines().filter_map(decode_line).collect()
}

fn decode_line(line: &str) -> Option<(PartitionId, Offset)> {
    let (id, offset) = line.split_once(' ')?;
    let (topic, index) = id.rsplit_once('-')?;
    let topic: TopicId = topic.parse().ok()?;
    Some((PartitionId { topic, index: index.parse().ok()? }, offset.parse().ok()?))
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
            format!("{topic}-0 17\n{topic}-12 18446744073709551615\nnonsense\n{topic}-x 1\n");
        let read = decode(text.as_bytes());
        let id = |index| PartitionId { topic: topic.parse().expect("a uuid"), index };
        assert_eq!(read.len(), 2);
        assert_eq!((read[&id(0)], read[&id(12)]), (17, u64::MAX));
        assert_eq!(format!("{}", id(12)), format!("{topic}-12"));
    }
}
