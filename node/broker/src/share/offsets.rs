//! Sets and deletes the start offsets of a share group that has no workers.

use super::admin::send;
use super::partition_of;
use crate::auth::Permission;
use crate::operation::{Call, Operation};
use ottla_access::Operation::Read;
use ottla_commitlog::MAX_OFFSET;
use ottla_coordinator::share::{SetStart, Unsubscribe};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset};
use std::collections::BTreeSet;

#[derive(Debug)]
pub struct AlterShareOffsets {
    pub group: String,
    /// Each topic, with the new start offsets of its partitions.
    pub topics: Vec<(String, Vec<(u32, Offset)>)>,
}

impl Operation for AlterShareOffsets {
    /// For each topic, its error or the errors of its partitions.
    type Response = Vec<Result<Vec<Option<ApiError>>, ApiError>>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let mut partitions = Vec::new();
        let mut resolve = |topic: &str, &(index, start): &(u32, Offset)| -> Result<(), ApiError> {
            let id = partition_of(&image, topic, index)?;
            if start > MAX_OFFSET {
                let message = format!("the start offset must be between 0 and {MAX_OFFSET}");
                return Err(ApiError::new(R::OffsetOutOfRange, message));
            }
            partitions.push((id, start));
            Ok(())
        };
        let mut results: Self::Response = Vec::new();
        for (topic, starts) in &self.topics {
            let authorized = call.context.authorize(&Permission::topic(Read, topic));
            let found = authorized.and_then(|()| partition_of(&image, topic, 0));
            results
                .push(found.map(|_| starts.iter().map(|one| resolve(topic, one).err()).collect()));
        }
        send(call, &self.group, SetStart { partitions }).await?;
        Ok(results)
    }
}

#[derive(Debug)]
pub struct DeleteShareOffsets {
    pub group: String,
    pub topics: BTreeSet<String>,
}

impl Operation for DeleteShareOffsets {
    /// Each topic, with its error.
    type Response = Vec<(String, Option<ApiError>)>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let mut results = Vec::new();
        let mut topics = Vec::new();
        for topic in self.topics {
            let denied = call.context.authorize(&Permission::topic(Read, &topic)).err();
            if denied.is_none() {
                topics.push(topic.clone());
            }
            results.push((topic, denied));
        }
        let removed = BTreeSet::from_iter(send(call, &self.group, Unsubscribe { topics }).await?);
        for (topic, error) in &mut results {
            if error.is_none() && !removed.contains(topic.as_str()) {
                let message = "the share group has no offsets for this topic";
                *error = Some(ApiError::new(R::UnknownTopic, message));
            }
        }
        Ok(results)
    }
}
