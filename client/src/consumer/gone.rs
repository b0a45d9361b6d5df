//! Finds out whether a partition really no longer exists, for a consumer without a group.
//!
//! A node that has just started, or was cut off, answers UNKNOWN_TOPIC for topics that exist.
//! For members of a group the coordinator decides. A consumer with assigned partitions calls
//! `DescribeTopic`, whose answer is linearizable, before it reports `Gone`:
//!
//! | the answer | what follows |
//! |---|---|
//! | the same topic, with the partition | `Delayed`, and another attempt |
//! | no topic, another one, or fewer partitions | `Gone` |
//! | another topic, and nothing was read yet | reads that one, from where it was to begin |
//! | none: no metadata quorum | `Delayed`, and another attempt |
//!
//! Reading has begun when a node has sent something, or has kept the stream for five seconds.
//!
//! Nodes do not check this themselves before they answer UNKNOWN_TOPIC: each reader and writer
//! of a deleted topic would cost a request to the controller, and nodes without a quorum could
//! not answer at all.

use crate::{Client, ClientError};
use ottla_proto::{PartitionId, TopicId};

impl Client {
    /// The id of the partition that now has this name; `None` if there is none. This read is
    /// linearizable.
    ///
    /// # Errors
    ///
    /// No node answers that reaches a majority of the metadata quorum.
    pub(super) async fn certain_id(
        &self,
        topic: &str,
        index: u32,
    ) -> Result<Option<PartitionId>, ClientError> {
        let described = match self.admin().describe_topic(topic).await {
            Ok(described) => described.topic,
            Err(error) if error.is_unknown() => return Ok(None),
            Err(error) => return Err(error),
        };
        let topic = TopicId::from_wire(&described.topic_id)
            .ok_or_else(|| ClientError::UnexpectedAnswer("the topic has no id".to_owned()))?;
        let is_there = (index as usize) < described.partitions.len();
        Ok(is_there.then_some(PartitionId { topic, index }))
    }
}
