//! The queue of one partition: gathers records into batches.
//!
//! Not its job: sending. One worker takes the batches out.

use super::pipeline::MAX_UNANSWERED;
use super::record::{BatchOutcome, Delivery, SharedOutcome};
use crate::ClientError;
use crate::outputs::{Outputs, Receipt};
use futures::FutureExt;
use ottla_commitlog::format::{HEADER_LEN, NewRecord};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep_until};

/// A record with its size.
pub(super) struct Entry {
    pub(super) record: NewRecord,
    /// Most bytes that it adds to a batch.
    pub(super) encoded: usize,
    /// Its share of the producer's buffer, returned when its batch is done.
    pub(super) memory: OwnedSemaphorePermit,
}

/// Records that are sent together.
pub(super) struct Batch {
    pub(super) records: Vec<NewRecord>,
    /// When the first record came. Linger and delivery timeout count from here.
    pub(super) opened: Instant,
    encoded: usize,
    /// It takes no more records.
    sealed: bool,
    /// It does not wait for more records, but takes them until it is sent.
    is_due: bool,
    memory: OwnedSemaphorePermit,
    outcome: SharedOutcome,
    reply: oneshot::Sender<BatchOutcome>,
    receipt: Receipt,
    outputs: Option<Arc<Outputs>>,
}

impl Batch {
    fn new(entry: Entry, outputs: Option<Arc<Outputs>>) -> Self {
        let (reply, outcome) = oneshot::channel();
        Self {
            encoded: HEADER_LEN + entry.encoded,
            records: vec![entry.record],
            opened: Instant::now(),
            sealed: false,
            is_due: false,
            memory: entry.memory,
            outcome: outcome.shared(),
            reply,
            receipt: Receipt::default(),
            outputs,
        }
    }

    /// Gives every record its outcome, and frees the memory.
    pub(super) fn complete(self, outcome: impl Into<BatchOutcome>) {
        let outcome = outcome.into();
        if let (Some(outputs), Some(error)) = (self.outputs, outcome.first_error()) {
            outputs.fail(error.clone(), self.receipt);
        }
        // Fails when all deliveries were dropped, which is allowed.
        let _ = self.reply.send(outcome);
        drop(self.memory);
    }
}

/// The queue of one partition.
pub(super) struct PartitionQueue {
    partition: u32,
    linger: Duration,
    state: Mutex<State>,
    /// Notified when the worker may have something to do.
    bell: Notify,
    /// `None` for a transactional producer, whose transaction reports its failures.
    outputs: Option<Arc<Outputs>>,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Batch>,
    /// Outcomes of the batches that the worker took last, among them all that are not
    /// complete.
    taken: VecDeque<SharedOutcome>,
    closed: bool,
}

impl PartitionQueue {
    pub(super) fn new(partition: u32, linger: Duration, outputs: Option<Arc<Outputs>>) -> Self {
        Self { partition, linger, state: Mutex::default(), bell: Notify::new(), outputs }
    }

    pub(super) fn partition(&self) -> u32 {
        self.partition
    }

    /// Appends a record to the last batch, if that stays within `batch_bytes`, or to a new
    /// one.
    pub(super) fn append(&self, entry: Entry, batch_bytes: usize) -> Delivery {
        let mut state = self.state.lock();
        let fits = |batch: &Batch| !batch.sealed && batch.encoded + entry.encoded <= batch_bytes;
        if let Some(batch) = state.batches.back_mut() {
            if fits(batch) {
                let index = batch.records.len() as u64;
                batch.encoded += entry.encoded;
                batch.records.push(entry.record);
                batch.memory.merge(entry.memory);
                return Delivery::new(
                    self.partition,
                    index,
                    batch.outcome.clone(),
                    batch.receipt.clone(),
                );
            }
            batch.sealed = true;
            self.bell.notify_one();
        }
        let batch = Batch::new(entry, self.outputs.clone());
        let delivery =
            Delivery::new(self.partition, 0, batch.outcome.clone(), batch.receipt.clone());
        if state.closed {
            // Dropping the sender would mean "perhaps written", and it was not.
            batch.complete(Err(ClientError::Closed));
            return delivery;
        }
        state.batches.push_back(batch);
        self.bell.notify_one();
        delivery
    }

    /// Number of batches in the queue.
    pub(super) fn waiting(&self) -> usize {
        self.state.lock().batches.len()
    }

    /// Whether the last batch takes more records.
    pub(super) fn is_filling(&self) -> bool {
        self.state.lock().batches.back().is_some_and(|batch| !batch.sealed)
    }

    /// The next batch, once it is full, has lingered, or is needed at once. `None` when the
    /// queue is closed and empty. For one worker only.
    pub(super) async fn next(&self) -> Option<Batch> {
        loop {
            let ready_at = {
                let mut state = self.state.lock();
                match state.batches.front() {
                    None if state.closed => return None,
                    None => None,
                    Some(batch) => {
                        let ready_at = batch.opened + self.linger;
                        let is_due = batch.is_due || ready_at <= Instant::now();
                        if is_due || batch.sealed || state.closed {
                            let batch = state.batches.pop_front();
                            if state.taken.len() == MAX_UNANSWERED {
                                state.taken.pop_front();
                            }
                            state.taken.extend(batch.as_ref().map(|batch| batch.outcome.clone()));
                            return batch;
                        }
                        Some(ready_at)
                    }
                }
            };
            match ready_at {
                None => self.bell.notified().await,
                Some(at) => {
                    tokio::select! {
                        () = sleep_until(at) => {}
                        () = self.bell.notified() => {}
                    }
                }
            }
        }
    }

    /// Closes the current batch. Returns what to wait for until everything appended so far is
    /// done.
    pub(super) fn flush(&self) -> Vec<SharedOutcome> {
        let mut state = self.state.lock();
        let mut outcomes: Vec<_> = state.taken.iter().cloned().collect();
        for batch in &mut state.batches {
            batch.sealed = true;
            outcomes.push(batch.outcome.clone());
        }
        self.bell.notify_one();
        outcomes
    }

    /// Ends the linger of all batches, because memory is short.
    pub(super) fn hurry(&self) {
        // Those before the last are closed already, and do not wait.
        if let Some(batch) = self.state.lock().batches.back_mut()
            && !std::mem::replace(&mut batch.is_due, true)
        {
            self.bell.notify_one();
        }
    }

    /// Takes no more records. Those in the queue are still sent.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.bell.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_commitlog::format::encoded_record_len;
    use tokio::sync::Semaphore;

    const LINGER: Duration = Duration::from_millis(5);

    fn entry(buffer: &Arc<Semaphore>, text: &'static str) -> Entry {
        let record = NewRecord { value: Some(text.into()), ..NewRecord::default() };
        let encoded = encoded_record_len(&record);
        let permits = u32::try_from(encoded).expect("small");
        let memory = buffer.clone().try_acquire_many_owned(permits).expect("room");
        Entry { record, encoded, memory }
    }

    fn queue() -> (PartitionQueue, Arc<Semaphore>) {
        (PartitionQueue::new(0, LINGER, None), Arc::new(Semaphore::new(1 << 20)))
    }

    /// Appends to a batch that has room.
    fn append(queue: &PartitionQueue, buffer: &Arc<Semaphore>, text: &'static str) -> Delivery {
        queue.append(entry(buffer, text), 1 << 16)
    }

    fn values(batch: &Batch) -> Vec<&[u8]> {
        batch.records.iter().map(|r| r.value.as_deref().unwrap_or_default()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_lingers_for_company_and_no_longer() {
        let (queue, buffer) = queue();
        let start = Instant::now();
        append(&queue, &buffer, "a");
        append(&queue, &buffer, "b");
        let batch = queue.next().await.expect("open");
        assert_eq!(start.elapsed(), LINGER);
        assert_eq!(values(&batch), [b"a", b"b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_batch_goes_at_once_and_order_is_kept() {
        let (queue, buffer) = queue();
        let two = HEADER_LEN + 2 * entry(&buffer, "a").encoded;
        let start = Instant::now();
        for text in ["a", "b", "c", "d", "e"] {
            queue.append(entry(&buffer, text), two);
        }
        assert_eq!(values(&queue.next().await.expect("full")), [b"a", b"b"]);
        assert_eq!(values(&queue.next().await.expect("full")), [b"c", b"d"]);
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert_eq!(values(&queue.next().await.expect("lingered")), [b"e"]);
        assert_eq!(start.elapsed(), LINGER);
    }

    #[tokio::test(start_paused = true)]
    async fn flush_waits_for_the_batch_under_way_and_those_queued() {
        let (queue, buffer) = queue();
        append(&queue, &buffer, "a");
        queue.flush();
        let under_way = queue.next().await.expect("flushed");
        append(&queue, &buffer, "b");
        let outcomes = queue.flush();
        append(&queue, &buffer, "later");
        assert_eq!(outcomes.len(), 2, "not the record that came after the flush");
        under_way.complete(Ok(Some(0)));
        let queued = queue.next().await.expect("flushed");
        assert_eq!(values(&queued), [b"b"]);
        queued.complete(Ok(Some(1)));
        for outcome in outcomes {
            outcome.await.expect("not dropped").of(0).expect("delivered");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_queue_drains_and_refuses() {
        let (queue, buffer) = queue();
        append(&queue, &buffer, "a");
        queue.close();
        let late = append(&queue, &buffer, "late");
        let batch = queue.next().await.expect("what was queued");
        // The record came too late for a new batch but not for the one still open.
        assert_eq!(values(&batch), [&b"a"[..], b"late"]);
        assert!(queue.next().await.is_none());
        batch.complete(Ok(Some(7)));
        assert_eq!(late.await.expect("delivered").offset, Some(8));
        let refused = append(&queue, &buffer, "too late").await.expect_err("closed");
        assert!(matches!(refused, ClientError::Closed));
        assert_eq!(buffer.available_permits(), 1 << 20, "all memory is given back");
    }

    #[tokio::test(start_paused = true)]
    async fn it_says_what_waits_and_what_is_being_filled() {
        let (queue, buffer) = queue();
        assert!(!queue.is_filling() && queue.waiting() == 0);
        append(&queue, &buffer, "a");
        assert!(queue.is_filling() && queue.waiting() == 1);
        queue.flush();
        assert!(!queue.is_filling() && queue.waiting() == 1);
    }
}
