//! Operations on the logs of partitions.

mod decompression;
mod describe;
mod discarded;
mod fetch;
mod fetch_many;
mod fetch_session;
mod filter;
mod import;
pub(crate) mod keys;
mod offsets;
mod partitions;
mod payload;
mod placeholders;
mod positions;
mod produce;
mod producers;
mod redirects;
mod search;
mod write;

pub use discarded::Discarded;
pub use fetch::{Consume, Consumer, Fetch, FetchResult, Selection, longest_field};
pub use fetch_many::{FetchMany, FetchManyResponse, FetchedPartition, PartitionResult};
pub use fetch_session::{FetchPartition, FetchSession};
pub use keys::{Append, HISTORY_INCOMPLETE, ID_REUSED, PutKey};
pub use offsets::{EndOfEpoch, ListOffset};
pub use ottla_commitlog::ActiveProducer;
pub use ottla_replication::{INVALID_RECORDS, Isolation, ListedOffset, OffsetPosition};
pub use partitions::{FetchParams, ReadFrom};
pub(crate) use payload::encode_at_offset;
pub use payload::{DAMAGED, Format};
pub use produce::{PendingAppend, Produce, ProduceAnywhere};
pub use producers::DescribeProducers;
pub use redirects::Redirects;
pub use search::Search;

pub(crate) use fetch::read;
pub(crate) use partitions::{Partitions, Records};
pub(crate) use positions::Position;

use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId, is_internal_topic};
use std::cmp::Ordering;

pub(crate) fn partition_of(
    image: &Image,
    topic: &str,
    index: u32,
) -> Result<PartitionId, ApiError> {
    let unknown =
        || ApiError::new(ErrorReason::UnknownTopic, format!("topic {topic:?} does not exist"));
    let topic = image.topic_by_name(topic).ok_or_else(unknown)?;
    if index >= topic.partitions {
        let (name, count) = (&topic.name, topic.partitions);
        let message = format!("topic {name} has partitions 0 to {}, not {index}", count - 1);
        return Err(ApiError::new(ErrorReason::UnknownPartition, message));
    }
    Ok(PartitionId { topic: topic.id, index })
}

fn check_not_internal(topic: &str) -> Result<(), ApiError> {
    if is_internal_topic(topic) || topic == ottla_proto::SCHEMAS_TOPIC {
        let message = format!("`{topic}` is internal: only nodes can modify its records");
        return Err(ApiError::new(ErrorReason::InvalidTopicName, message));
    }
    Ok(())
}

/// Rejects a client that expects another leader epoch.
fn check_epoch(expected: Option<LeaderEpoch>, current: LeaderEpoch) -> Result<(), ApiError> {
    let Some(expected) = expected else { return Ok(()) };
    let reason = match expected.cmp(&current) {
        Ordering::Less => ErrorReason::FencedLeaderEpoch,
        Ordering::Equal => return Ok(()),
        Ordering::Greater => ErrorReason::UnknownLeaderEpoch,
    };
    Err(ApiError::new(reason, format!("the leader's epoch is {}, not {}", current.0, expected.0)))
}
