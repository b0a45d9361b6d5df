//! Searches a range of records for a text. The range may be long, so the search reports progress
//! and can be cancelled.

use super::FetchParams;
use crate::auth::Permission;
use crate::connection::LARGE_MESSAGE_BYTES;
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use crate::{Broker, RequestContext};
use ottla_access::Operation::Read;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ConsumedRecord, ErrorReason, SearchRequest, SearchResponse};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const READ_BYTES: usize = 1024 * 1024;

/// Maximum bytes of records per message, unless a single record is larger.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// How often to report progress while nothing matches.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// How long one read waits for new records.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);

/// An authorized search that has not started.
pub struct Search {
    broker: Arc<Broker>,
    context: RequestContext,
    request: SearchRequest,
}

impl Operation for SearchRequest {
    type Response = Search;

    async fn execute(self, Call { broker, context, .. }: Call<'_>) -> Result<Search, ApiError> {
        Ok(Search { broker: Arc::clone(broker), context: context.clone(), request: self })
    }
}

impl Search {
    /// Sends matches and progress until the range ends, the receiver is dropped or the permission
    /// is revoked.
    pub async fn run<E>(
        self,
        responses: &mpsc::Sender<Result<SearchResponse, E>>,
    ) -> Result<(), ApiError> {
        let topic = self.request.topic.clone();
        tokio::select! {
            error = self.context.revoked(Permission::topic(Read, &topic)) => Err(error),
            result = search(&self.broker, &self.context, self.request, responses) => result,
        }
    }
}

async fn search<E>(
    broker: &Broker,
    context: &RequestContext,
    request: SearchRequest,
    responses: &mpsc::Sender<Result<SearchResponse, E>>,
) -> Result<(), ApiError> {
    let SearchRequest { topic, partition, offset, until, text, ignore_case, most } = request;
    let needle = Needle::new(&text, ignore_case);
    let (mut next, mut left) = (offset, if most == 0 { u64::MAX } else { most });
    let mut last_sent = None::<Instant>;
    while left > 0 && until.is_none_or(|until| next < until) {
        context.quota.wait_to_read().await;
        context.admit_response(0).await;
        // A bounded search covers only existing records, so it never waits.
        let wait = if until.is_some() { Duration::ZERO } else { POLL_TIMEOUT };
        let read = broker
            .partitions
            .records(FetchParams::committed(&topic, partition, next, READ_BYTES, wait))
            .await;
        context.reauthorize(&Permission::topic(Read, &topic))?;
        let (records, after, log_start) = match read {
            Ok(found) => (found.records, found.next, found.log_start),
            // Retention has deleted the offset, or the search starts at 0.
            Err(error) => match log_start(&error).filter(|first| *first > next) {
                Some(first) => (Vec::new(), first, first),
                None => return Err(error),
            },
        };
        let bytes = records.iter().map(ConsumedRecord::encoded_len).sum();
        context.quota.charge(Quota::ConsumerBytes, bytes);
        let is_done = after == next && until.is_some();
        next = after;
        let in_range = |record: &ConsumedRecord| until.is_none_or(|until| record.offset < until);
        let found = records.into_iter().filter(|record| in_range(record) && needle.is_in(record));
        let found: Vec<_> = found.take(usize::try_from(left).unwrap_or(usize::MAX)).collect();
        left -= found.len() as u64;
        if left == 0 {
            next = found.last().map_or(next, |last| last.offset + 1);
        }
        if found.is_empty()
            && !is_done
            && last_sent.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL)
        {
            continue;
        }
        last_sent = Some(Instant::now());
        for (records, next_offset) in chunks(found, next) {
            let (header, log_start_offset) = (broker.header(), log_start);
            let response = SearchResponse { header, records, next_offset, log_start_offset };
            let is_large = response.encoded_len() > LARGE_MESSAGE_BYTES;
            if responses.send(Ok(response)).await.is_err() {
                return Ok(());
            }
            // Wait until the queue is empty, so that it holds at most one large record.
            if is_large && responses.reserve_many(responses.max_capacity()).await.is_err() {
                return Ok(());
            }
        }
        if is_done {
            break;
        }
    }
    Ok(())
}

/// Extracts the log start offset from an `OFFSET_OUT_OF_RANGE` error.
fn log_start(error: &ApiError) -> Option<u64> {
    let is_out_of_range = error.reason == ErrorReason::OffsetOutOfRange;
    error.metadata.get("log_start_offset").filter(|_| is_out_of_range)?.parse().ok()
}

/// Splits records into one or more messages of bounded size, each with its next offset.
fn chunks(records: Vec<ConsumedRecord>, next: u64) -> Vec<(Vec<ConsumedRecord>, u64)> {
    let (mut all, mut chunk, mut bytes) = (Vec::new(), Vec::new(), 0);
    for record in records {
        let size = record.encoded_len();
        if bytes + size > MESSAGE_BYTES && !chunk.is_empty() {
            bytes = 0;
            all.push((std::mem::take(&mut chunk), record.offset));
        }
        bytes += size;
        chunk.push(record);
    }
    all.push((chunk, next));
    all
}

/// The text to search for.
struct Needle {
    text: Vec<u8>,
    ignore_case: bool,
}

impl Needle {
    fn new(text: &[u8], ignore_case: bool) -> Self {
        let text = if ignore_case { fold_case(text) } else { text.to_vec() };
        Self { text, ignore_case }
    }

    fn is_in(&self, record: &ConsumedRecord) -> bool {
        let v1::ConsumedRecord { key, value, headers, .. } = record;
        let has = |bytes: &[u8]| match self.ignore_case {
            true => memchr::memmem::find(&fold_case(bytes), &self.text).is_some(),
            false => memchr::memmem::find(bytes, &self.text).is_some(),
        };
        self.text.is_empty()
            || key.iter().chain(value).any(|bytes| has(bytes))
            || headers.iter().any(|one| has(&one.name) || one.value.as_deref().is_some_and(has))
    }
}

/// Converts the UTF-8 text in `bytes` to lower case, and keeps other bytes.
fn fold_case(bytes: &[u8]) -> Vec<u8> {
    if bytes.is_ascii() {
        return bytes.to_ascii_lowercase();
    }
    let mut folded = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        // Through upper case, which unifies forms such as the two Greek sigmas.
        let letters = chunk.valid().chars().flat_map(char::to_uppercase);
        for letter in letters.flat_map(char::to_lowercase) {
            folded.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        folded.extend_from_slice(chunk.invalid());
    }
    folded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_keys_values_and_headers() {
        let header = v1::Header { name: "trace".into(), value: Some("Abc".into()) };
        let record = ConsumedRecord {
            key: Some("Order-7".into()),
            value: Some("{\"city\": \"Łódź\"}".into()),
            headers: vec![header],
            ..ConsumedRecord::default()
        };
        let finds =
            |text: &str, ignore_case| Needle::new(text.as_bytes(), ignore_case).is_in(&record);
        for text in ["", "Order", "Łódź", "trace", "Abc"] {
            assert!(finds(text, false), "{text}");
        }
        assert!(finds("order-7", true) && !finds("order-7", false) && !finds("nowhere", true));
        assert!(finds("łÓDŹ", true) && !finds("łÓDŹ", false));
        assert_eq!(fold_case(b"\xff\xc3\x96Z"), b"\xff\xc3\xb6z");
    }

    #[test]
    fn splits_large_results() {
        let record = |offset| ConsumedRecord {
            offset,
            value: Some(vec![0; MESSAGE_BYTES / 2].into()),
            ..ConsumedRecord::default()
        };
        let cut = chunks((5..8).map(record).collect(), 9);
        let shape: Vec<_> = cut.iter().map(|(records, next)| (records.len(), *next)).collect();
        assert_eq!(shape, [(1, 6), (1, 7), (1, 9)]);
        assert_eq!(chunks(Vec::new(), 9), [(Vec::new(), 9)]);
    }
}
