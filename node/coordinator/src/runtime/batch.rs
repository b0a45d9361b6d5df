//! Records that are written together, and the responses that wait for their commit.

use crate::records::EncodedRecord;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, STANDARD_BATCH_BYTES};
use tokio::sync::oneshot;

/// Bytes of records after which a batch is full. The records of one more request still fit into
/// the same log batch.
const FULL_BYTES: usize = 1024 * 1024;

/// Upper bound of what a record adds to a log batch besides its key and value.
const RECORD_OVERHEAD: usize = 24;

/// Most bytes of records in a log batch, which leaves space for its header.
const LOG_BATCH_BYTES: usize = STANDARD_BATCH_BYTES - 1024;

/// The channel to a request's caller.
pub(crate) type Reply<T, E = ApiError> = oneshot::Sender<Result<T, E>>;

/// Sends a response, given the outcome of its batch.
pub(crate) type Response = Box<dyn FnOnce(&Result<(), ApiError>) + Send>;

/// Returns a response that sends `result` if its batch commits, and the batch's error otherwise.
pub(crate) fn response<T: Send + 'static, E: From<ApiError> + Send + 'static>(
    reply: Reply<T, E>,
    result: Result<T, E>,
) -> Response {
    // Sending fails if the caller has stopped waiting.
    Box::new(move |outcome| drop(reply.send(outcome.clone().map_err(E::from).and(result))))
}

/// Returns an upper bound of the records' size in a log batch.
pub(crate) fn encoded_size(records: &[EncodedRecord]) -> usize {
    let size = |(key, value): &EncodedRecord| key.len() + value.as_ref().map_or(0, Vec::len);
    records.iter().map(|record| RECORD_OVERHEAD + size(record)).sum()
}

/// The result of one iteration of a shard.
pub(crate) struct WriteBatch {
    /// Nearly always at most one. Each is atomic, and a failure leaves a prefix of them.
    pub(super) log_batches: Vec<Vec<EncodedRecord>>,
    last_bytes: usize,
    total_bytes: usize,
    split_bytes: usize,
    /// Whether the shard's state is invalid if the write fails.
    pub(super) changes_state: bool,
    /// Sent in this order.
    pub(crate) responses: Vec<Response>,
    /// Whether the responses wait for a confirmation of leadership if nothing is written. A
    /// coordinator that was frozen or partitioned would otherwise return stale state.
    pub(crate) confirm_leadership: bool,
}

impl WriteBatch {
    pub(super) fn new(split_bytes: usize) -> Self {
        Self {
            log_batches: Vec::new(),
            last_bytes: 0,
            total_bytes: 0,
            split_bytes,
            changes_state: false,
            responses: Vec::new(),
            confirm_leadership: true,
        }
    }

    /// Adds records that the shard has applied. They are atomic unless they exceed a log batch.
    pub(crate) fn append(&mut self, records: Vec<EncodedRecord>) {
        self.changes_state |= !records.is_empty();
        self.append_advisory(records);
    }

    /// Adds records whose loss does not invalidate the shard's state.
    pub(crate) fn append_advisory(&mut self, records: Vec<EncodedRecord>) {
        let mut split = self.last_bytes >= self.split_bytes
            || self.last_bytes + encoded_size(&records) > LOG_BATCH_BYTES;
        for record in records {
            let size = encoded_size(std::slice::from_ref(&record));
            split |= self.last_bytes + size > LOG_BATCH_BYTES;
            match self.log_batches.last_mut() {
                Some(last) if !split => last.push(record),
                _ => {
                    self.log_batches.push(vec![record]);
                    (self.last_bytes, split) = (0, false);
                }
            }
            self.last_bytes += size;
            self.total_bytes += size;
        }
    }

    pub(crate) fn has_records(&self) -> bool {
        !self.log_batches.is_empty()
    }

    /// Fails with `OVERLOADED` once the batch is full.
    pub(crate) fn check_capacity(&self) -> Result<(), ApiError> {
        if self.total_bytes > FULL_BYTES {
            let message = "the coordinator's write batch is full; retry later";
            return Err(ApiError::new(ErrorReason::Overloaded, message));
        }
        Ok(())
    }

    /// Sends `result` once the batch is committed.
    pub(crate) fn respond<T: Send + 'static, E: From<ApiError> + Send + 'static>(
        &mut self,
        reply: Reply<T, E>,
        result: Result<T, E>,
    ) {
        self.responses.push(response(reply, result));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends groups of 1 MiB records, and returns the number of records in each log batch.
    fn split(split_bytes: usize, groups: &[usize]) -> Vec<usize> {
        let mut batch = WriteBatch::new(split_bytes);
        for records in groups {
            batch.append(vec![(Vec::new(), Some(vec![0; 1 << 20])); *records]);
        }
        batch.log_batches.iter().map(Vec::len).collect()
    }

    #[test]
    fn records_stay_together_unless_they_exceed_a_batch() {
        assert_eq!(split(usize::MAX, &[0, 1, 4, 4, 9]), [5, 4, 7, 2]);
        assert_eq!(split(2 << 20, &[1, 3, 0, 1]), [4, 1]);
    }
}
