//! `Search`: the records of a range that have a text in them. The range may be long, so the caller
//! hears how far it is, and can stop.

use super::Log;
use super::produce_stream::shutting_down;
use crate::access::Caller;
use ottla_access::{Operation, Resource};
use ottla_metadata::records::Quota;
use ottla_proto::v1::{self, ConsumedRecord, ErrorReason, SearchRequest, SearchResponse};
use ottla_proto::{ApiError, MAX_BATCH_BYTES};
use prost::Message as _;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Bytes read at once.
const READ_BYTES: u32 = 1024 * 1024;

/// Bytes of records in one message, except for a single larger one.
const MESSAGE_BYTES: usize = MAX_BATCH_BYTES / 8;

/// Messages that may wait for the caller.
const ANSWER_QUEUE: usize = 4;

/// How often a caller hears that nothing was found.
const TELL_EVERY: Duration = Duration::from_millis(200);

/// How long one wait for new records lasts before it starts again.
const WAIT: Duration = Duration::from_secs(20);

type Sender = mpsc::Sender<Result<SearchResponse, Status>>;

pub(super) fn serve(
    log: Log,
    caller: Caller,
    request: SearchRequest,
) -> ReceiverStream<Result<SearchResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWER_QUEUE);
    tokio::spawn(async move {
        let stop = log.context.stop.clone();
        let topic = request.topic.clone();
        let revoked = caller.revoked(|| caller.may(Operation::Read, Resource::topic(&topic)));
        let ended = tokio::select! {
            error = revoked => Err(error.into()),
            ended = run(&log, &caller, request, &answers) => ended.map_err(Status::from),
            () = stop.cancelled() => Err(shutting_down()),
            () = answers.closed() => return,
        };
        if let Err(status) = ended {
            // If this fails, the caller is gone.
            let _gone = answers.send(Err(status)).await;
        }
    });
    ReceiverStream::new(receiver)
}

async fn run(
    log: &Log,
    caller: &Caller,
    request: SearchRequest,
    answers: &Sender,
) -> Result<(), ApiError> {
    let SearchRequest { topic, partition, offset, until, text, ignore_case, most } = request;
    let wanted = Text::new(&text, ignore_case);
    let (mut next, mut left) = (offset, if most == 0 { u64::MAX } else { most });
    let mut told = None::<Instant>;
    while left > 0 && until.is_none_or(|until| next < until) {
        caller.quota.may_read().await;
        // What is in the range is there, or will be no more.
        let wait = if until.is_some() { Duration::ZERO } else { WAIT };
        let read = log.partitions.read((&topic, partition), next, READ_BYTES, wait).await;
        caller.still_may(Operation::Read, Resource::topic(&topic))?;
        let (records, after, log_start) = match read {
            Ok(found) => (found.records, found.next, found.log_start),
            // Retention was faster, or somebody asks from 0.
            Err(error) => match log_start(&error).filter(|first| *first > next) {
                Some(first) => (Vec::new(), first, first),
                None => return Err(error),
            },
        };
        let bytes = records.iter().map(ConsumedRecord::encoded_len).sum();
        caller.quota.took(Quota::ConsumerBytes, bytes);
        let is_over = after == next && until.is_some();
        next = after;
        let in_range = |record: &ConsumedRecord| until.is_none_or(|until| record.offset < until);
        let found = records.into_iter().filter(|record| in_range(record) && wanted.is_in(record));
        let found: Vec<_> = found.take(usize::try_from(left).unwrap_or(usize::MAX)).collect();
        left -= found.len() as u64;
        if left == 0 {
            next = found.last().map_or(next, |last| last.offset + 1);
        }
        if found.is_empty() && !is_over && told.is_some_and(|at| at.elapsed() < TELL_EVERY) {
            continue;
        }
        told = Some(Instant::now());
        for (records, next_offset) in pieces(found, next) {
            let (header, log_start_offset) = (log.context.header(), log_start);
            let answer = SearchResponse { header, records, next_offset, log_start_offset };
            if answers.send(Ok(answer)).await.is_err() {
                return Ok(());
            }
        }
        if is_over {
            break;
        }
    }
    Ok(())
}

/// Where the log begins, if a read was refused for that.
fn log_start(error: &ApiError) -> Option<u64> {
    let is_it = error.reason == ErrorReason::OffsetOutOfRange;
    error.metadata.get("log_start_offset").filter(|_| is_it)?.parse().ok()
}

/// Records in messages of a bounded size, at least one, and where each has searched up to.
fn pieces(records: Vec<ConsumedRecord>, next: u64) -> Vec<(Vec<ConsumedRecord>, u64)> {
    let (mut all, mut piece, mut bytes) = (Vec::new(), Vec::new(), 0);
    for record in records {
        let size = record.encoded_len();
        if bytes + size > MESSAGE_BYTES && !piece.is_empty() {
            bytes = 0;
            all.push((std::mem::take(&mut piece), record.offset));
        }
        bytes += size;
        piece.push(record);
    }
    all.push((piece, next));
    all
}

/// What is looked for.
struct Text {
    text: Vec<u8>,
    ignore_case: bool,
}

impl Text {
    fn new(text: &[u8], ignore_case: bool) -> Self {
        let text = if ignore_case { text.to_ascii_lowercase() } else { text.to_vec() };
        Self { text, ignore_case }
    }

    fn is_in(&self, record: &ConsumedRecord) -> bool {
        let v1::ConsumedRecord { key, value, headers, .. } = record;
        let has = |bytes: &[u8]| match self.ignore_case {
            true => memchr::memmem::find(&bytes.to_ascii_lowercase(), &self.text).is_some(),
            false => memchr::memmem::find(bytes, &self.text).is_some(),
        };
        self.text.is_empty()
            || key.iter().chain(value).any(|bytes| has(bytes))
            || headers.iter().any(|one| has(&one.name) || one.value.as_deref().is_some_and(has))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_found_wherever_it_is() {
        let header = v1::Header { name: "trace".into(), value: Some("Abc".into()) };
        let record = ConsumedRecord {
            key: Some("Order-7".into()),
            value: Some("{\"city\": \"Łódź\"}".into()),
            headers: vec![header],
            ..ConsumedRecord::default()
        };
        let finds =
            |text: &str, ignore_case| Text::new(text.as_bytes(), ignore_case).is_in(&record);
        for text in ["", "Order", "Łódź", "trace", "Abc"] {
            assert!(finds(text, false), "{text}");
        }
        assert!(finds("order-7", true) && !finds("order-7", false) && !finds("nowhere", true));
    }

    #[test]
    fn large_records_come_in_several_messages() {
        let record = |offset| ConsumedRecord {
            offset,
            value: Some(vec![0; MESSAGE_BYTES / 2].into()),
            ..ConsumedRecord::default()
        };
        let cut = pieces((5..8).map(record).collect(), 9);
        let shape: Vec<_> = cut.iter().map(|(records, next)| (records.len(), *next)).collect();
        assert_eq!(shape, [(1, 6), (1, 7), (1, 9)]);
        assert_eq!(pieces(Vec::new(), 9), [(Vec::new(), 9)]);
    }
}
