//! Conditional appends.

use super::KeyedTopic;
use crate::{ClientError, Conflict, ProducerRecord};
use bytes::Bytes;
use ottla_proto::Partitioner;
use ottla_proto::v1;

/// Records for one partition, and the conditions under which all of them are written.
#[derive(Clone, Debug)]
#[must_use]
pub struct Append {
    records: Vec<ProducerRecord>,
    conditions: Vec<v1::KeyCondition>,
    end: Option<(u32, u64)>,
}

impl Append {
    /// Creates an append without conditions.
    pub fn new(records: impl IntoIterator<Item = ProducerRecord>) -> Self {
        Self { records: records.into_iter().collect(), conditions: Vec::new(), end: None }
    }

    /// Requires the key's last record to be at this offset or, with `None`, that it has no record.
    /// A tombstone is a record.
    pub fn expect_version(mut self, key: impl Into<Bytes>, version: Option<u64>) -> Self {
        self.conditions.push(v1::KeyCondition { key: key.into(), version });
        self
    }

    /// Writes to this partition, and requires it to end at `offset`.
    pub fn expect_end(self, partition: u32, offset: u64) -> Self {
        Self { end: Some((partition, offset)), ..self }
    }

    fn into_request(self) -> Result<v1::AppendRequest, ClientError> {
        let (partition, expected_end) = self.end.unzip();
        let mut partitions =
            partition.into_iter().chain(self.records.iter().filter_map(|it| it.partition));
        let partition = partitions.next();
        if partitions.any(|other| Some(other) != partition) {
            return Err(ClientError::InvalidArgument(
                "an append has only one partition".to_owned(),
            ));
        }
        let convert = |ProducerRecord { key, value, headers, timestamp_ms, .. }| {
            let headers =
                headers.into_iter().map(|it| v1::Header { name: it.name, value: it.value });
            v1::Record { key, value, headers: headers.collect(), timestamp_ms }
        };
        let records = self.records.into_iter().map(convert).collect();
        Ok(v1::AppendRequest {
            partition,
            records,
            conditions: self.conditions,
            expected_end,
            any_node: true,
            ..Default::default()
        })
    }
}

/// Where the records of an append were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The partition of all records.
    pub partition: u32,
    /// The offset of the first record. The others follow without gaps.
    pub base_offset: u64,
    /// The offset of the last record, which is the new version of its key.
    pub last_offset: u64,
}

impl KeyedTopic {
    /// Writes all records if all conditions hold, and waits for all in-sync replicas. Its retries are
    /// never written twice, and never conflict with each other.
    ///
    /// # Errors
    ///
    /// If a condition fails, nothing is written, and [`ClientError::conflict`] has the current state.
    /// For other errors, see [`ClientError::is_indefinite`].
    pub async fn append(&self, append: Append) -> Result<Appended, ClientError> {
        let (mut request, client) = (append.into_request()?, &self.client);
        let partition = route(&mut request, self.partitions().await?);
        let (deadline, idle) = (client.deadline(), client.appenders().lock().pop());
        // Each append has its own epoch, so no sequence depends on the outcome of another.
        let (producer_id, epoch) = match idle {
            Some(idle) => idle,
            None => (client.new_producer_id(deadline).await?, 0),
        };
        request.producer =
            Some(v1::ProducerPlace { producer_id, producer_epoch: epoch.into(), base_sequence: 0 });
        (request.topic, request.topic_id) = (self.name.to_string(), self.topic_id());
        let mut in_doubt = false;
        let call = |connection, timeout| {
            self.batcher.send(connection, partition, request.clone(), timeout)
        };
        let result = client
            .call_leader("appending", (&self.name, partition), deadline, call, &mut in_doubt)
            .await;
        client.appenders().lock().extend(epoch.checked_add(1).map(|next| (producer_id, next)));
        let response = match result {
            Err(error) if in_doubt && !is_overtaken(&request, &error) => {
                return Err(ClientError::MaybeWritten(Box::new(error)));
            }
            result => result?,
        };
        self.on_response(&response.topic_id, response.throttle_ms).await;
        let v1::AppendResponse { partition, base_offset, .. } = response;
        Ok(Appended {
            partition,
            base_offset,
            last_offset: base_offset + request.records.len() as u64 - 1,
        })
    }
}

/// Whether a conflict also rules out all other attempts. The leader detects one that was written, and
/// a delayed one fails too unless the log has yet to reach what it expects.
fn is_overtaken(request: &v1::AppendRequest, error: &ClientError) -> bool {
    error.conflict().is_some_and(|conflict| match conflict {
        Conflict::End(end) => Some(end) > request.expected_end,
        Conflict::Key { condition, version } => {
            request.conditions.get(condition).is_some_and(|it| version > it.version)
        }
    })
}

/// Returns the partition whose leader gets the request.
fn route(request: &mut v1::AppendRequest, (count, partitioner): (u32, Partitioner)) -> u32 {
    let written = request.records.iter().filter_map(|it| it.key.as_ref());
    let mut partitions = request
        .conditions
        .iter()
        .map(|it| &it.key)
        .chain(written)
        .map(|key| partitioner.partition(key, count));
    let first = request.partition.or_else(|| partitions.next()).or((count == 1).then_some(0));
    // Without an index the topic may grow, and a retry must not go to another partition. The node
    // rejects an append with several.
    if request.conditions.is_empty() && partitions.all(|it| Some(it) == first) {
        request.partition = first;
    }
    first.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::ApiError;

    #[test]
    fn an_append_that_needs_no_index_names_its_partition() {
        let mut request = Append::new([ProducerRecord::keyed("a", "")]).into_request().unwrap();
        assert_eq!(
            (route(&mut request, (6, Partitioner::Murmur2)), request.partition),
            (4, Some(4))
        );
    }

    #[test]
    fn a_delayed_attempt_may_still_reach_a_future_end() {
        let request = Append::new([]).expect_end(0, 5).into_request().unwrap();
        let at = |end| {
            ApiError::new(v1::ErrorReason::ConditionFailed, "").with("current_end", end).into()
        };
        assert_eq!([4, 6].map(|end| is_overtaken(&request, &at(end))), [false, true]);
    }
}
