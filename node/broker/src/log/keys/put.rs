//! A conditional write of one key, for callers that have no producer ID.

use super::{Append, open_topic};
use crate::operation::{Call, Operation};
use bytes::Bytes;
use ottla_proto::conflict::{CONDITION, CURRENT_VERSION, Conflict};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, Offset};

/// The record header by which a retry recognizes its first attempt.
const APPEND_ID: &str = "ottla-append-id";

/// The number of records of an append with an id, if it has several.
const APPEND_COUNT: &str = "ottla-append-count";

/// Error metadata: an earlier attempt with this id has written other records.
pub const ID_REUSED: &str = "id_reused";

/// Error metadata of a conflict: an earlier attempt may have been written, and then deleted.
pub const HISTORY_INCOMPLETE: &str = "history_incomplete";

#[derive(Clone)]
pub struct PutKey {
    pub topic: String,
    /// Empty for any.
    pub topic_id: Bytes,
    pub key: Bytes,
    pub records: Vec<v1::Record>,
    /// The expected version, if the write is conditional.
    pub expected: Option<Option<Offset>>,
    /// The same in all attempts of a conditional write.
    pub id: Option<Bytes>,
}

impl Operation for PutKey {
    type Response = v1::AppendResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { key, mut records, expected, .. } = self;
        let topic = open_topic(call, &self.topic, &[], true).await?;
        let topic_id = Bytes::from(topic.id.to_wire());
        let read = v1::ReadKeyRequest {
            topic: self.topic.clone(),
            topic_id: topic_id.clone(),
            key: key.clone(),
            any_node: true,
            ..Default::default()
        };
        if !self.topic_id.is_empty() && self.topic_id != topic_id {
            let (latest, _) = call.run(read).await?;
            let error =
                ApiError::new(ErrorReason::ConditionFailed, "the version is of another topic")
                    .with(CONDITION, 0);
            return Err(latest
                .version
                .into_iter()
                .fold(error, |error, version| error.with(CURRENT_VERSION, version)));
        }
        let id = self.id.map(|id| v1::Header { name: APPEND_ID.into(), value: Some(id) });
        for record in &mut records {
            // A caller may write back the headers that it has read.
            record.headers.retain(|it| it.name != APPEND_ID && it.name != APPEND_COUNT);
            record.key = Some(key.clone());
        }
        let count = records.len();
        if let Some((first, id)) = records.first_mut().zip(id.clone()) {
            let header =
                || v1::Header { name: APPEND_COUNT.into(), value: Some(count.to_string().into()) };
            first.headers.extend([id].into_iter().chain((count > 1).then(header)));
        }
        let conditions = expected.map(|version| v1::KeyCondition { key, version });
        let request = v1::AppendRequest {
            topic: self.topic,
            topic_id,
            records: records.clone(),
            conditions: conditions.into_iter().collect(),
            any_node: true,
            ..Default::default()
        };
        let (error, id) = match (call.run(Append { request, discarded: None }).await, id) {
            // The topic's schema may have changed since an earlier attempt.
            (Err(error), Some(id))
                if matches!(error.conflict(), Some(Conflict::Key { .. }))
                    || error.reason == ErrorReason::InvalidRecord =>
            {
                (error, id)
            }
            (result, _) => return result,
        };
        // A successful attempt is the key's first record after the expected version.
        let from_offset = expected.flatten().map(|it| it.saturating_add(1));
        let read = v1::ReadKeyRequest { oldest_first: true, from_offset, ..read };
        let (page, _) = call.run(read.clone()).await?;
        // A replica can also copy records that another one has compacted.
        let is_complete = from_offset.unwrap_or(0) >= page.cleaned_offset
            && !topic.config.cleanup_policy.compacts();
        match page.records.first() {
            Some(first) if first.headers.contains(&id) => {
                if !is_same(first, &records[0])
                    || !Box::pin(matches_rest(call, read, first.offset, &records)).await?
                {
                    let message = format!(
                        "this id has already written other records, at offset {}",
                        first.offset
                    );
                    return Err(ApiError::invalid(message).with(ID_REUSED, true));
                }
                Ok(v1::AppendResponse {
                    header: page.header,
                    partition: page.partition,
                    base_offset: first.offset,
                    throttle_ms: 0,
                    topic_id: page.topic_id,
                })
            }
            _ if !is_complete && error.conflict().is_some() => {
                let message = format!(
                    "{} by this attempt, but an earlier one may have been written and deleted",
                    error.message
                );
                Err(ApiError { message, ..error }.with(HISTORY_INCOMPLETE, true))
            }
            _ => Err(error),
        }
    }
}

/// A retry may have another timestamp, and another order of headers.
fn is_same(stored: &v1::ConsumedRecord, record: &v1::Record) -> bool {
    let mut headers = [&stored.headers, &record.headers].map(Vec::from_iter);
    headers.iter_mut().for_each(|all| all.sort_by_key(|it| &it.name));
    stored.value == record.value && headers[0] == headers[1]
}

/// Compares the records after the first with those that an append has stored at `base`.
async fn matches_rest(
    call: Call<'_>,
    mut read: v1::ReadKeyRequest,
    base: Offset,
    records: &[v1::Record],
) -> Result<bool, ApiError> {
    let end = base + records.len() as u64;
    read.from_offset = Some(base + 1);
    while let Some(from) = read.from_offset.filter(|it| *it < end) {
        let (page, _) = call
            .run(v1::ReadKeyRequest { max_records: (end - from) as u32, ..read.clone() })
            .await?;
        let mut stored = page.records.iter().filter(|it| (base..end).contains(&it.offset));
        if !stored.all(|it| is_same(it, &records[(it.offset - base) as usize])) {
            return Ok(false);
        }
        read.from_offset = page.next_offset;
    }
    Ok(true)
}
