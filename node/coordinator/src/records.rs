//! Encoding that the records of all coordinators share.

use ottla_proto::internal::v1 as wire;
use ottla_proto::{PartitionId, TopicId};
use std::collections::BTreeSet;

/// The key and value of a record. A missing value is a tombstone.
pub type EncodedRecord = (Vec<u8>, Option<Vec<u8>>);

/// A record that this release cannot read.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableRecord {
    /// Not the expected protobuf.
    #[error("unexpected record: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// An unknown kind of record, written by a newer release.
    #[error("a record type that this release does not support")]
    Unknown,
    /// A topic id that is not 16 bytes long.
    #[error("a topic id of {0} bytes, expected 16")]
    TopicId(usize),
}

pub(crate) fn topic_id(bytes: &[u8]) -> Result<TopicId, UnreadableRecord> {
    TopicId::from_wire(bytes).ok_or(UnreadableRecord::TopicId(bytes.len()))
}

pub fn lists(partitions: &BTreeSet<PartitionId>) -> Vec<wire::PartitionList> {
    let ids = Vec::from_iter(partitions);
    let list = |ids: &[&PartitionId]| wire::PartitionList {
        topic_id: ids[0].topic.to_wire().into(),
        partitions: ids.iter().map(|id| id.index).collect(),
    };
    ids.chunk_by(|a, b| a.topic == b.topic).map(list).collect()
}

pub(crate) fn partitions(
    lists: Vec<wire::PartitionList>,
) -> Result<BTreeSet<PartitionId>, UnreadableRecord> {
    let mut all = BTreeSet::new();
    for list in lists {
        let topic = topic_id(&list.topic_id)?;
        all.extend(list.partitions.into_iter().map(|index| PartitionId { topic, index }));
    }
    Ok(all)
}
