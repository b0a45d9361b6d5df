//! Keeps automatic commits from passing an input whose output was not written.
//!
//! A client cannot know which input caused which record. So a failed write of any of its producers
//! stops the automatic commits of all its consumers, until the application has seen the error and
//! then requests more records.

use crate::ClientError;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

/// The failures that a consumer tracks one by one. Further ones count as ignored.
const MAX_FAILURES: usize = 1024;

pub(crate) trait Flush: Send + Sync {
    /// Completes once all records that were accepted so far have their results.
    fn flush(&self) -> BoxFuture<'static, ()>;
}

/// The non-transactional producers of a client, and the consumers that watch them.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    producers: Mutex<Vec<Weak<dyn Flush>>>,
    watches: Mutex<Vec<Weak<OutputWatch>>>,
}

/// Shared by the deliveries of a batch that have not returned their result yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receipt(Arc<AtomicBool>);

impl Receipt {
    /// Records that a delivery was dropped before it returned its result.
    pub(crate) fn ignore(self) {
        self.0.store(true, SeqCst);
    }
}

#[derive(Debug)]
struct Failure {
    error: ClientError,
    receipt: Receipt,
}

impl Failure {
    fn is_ignored(&self) -> bool {
        self.receipt.0.load(SeqCst)
    }

    fn is_seen(&self) -> bool {
        // In this order, because `ignore` sets the flag before it releases the receipt.
        Arc::strong_count(&self.receipt.0) == 1 && !self.is_ignored()
    }
}

impl Outputs {
    pub(crate) fn register(&self, producer: Weak<dyn Flush>) {
        let mut producers = self.producers.lock();
        producers.retain(|it| it.strong_count() > 0);
        producers.push(producer);
    }

    pub(crate) fn watch(&self) -> Arc<OutputWatch> {
        let (watch, mut watches) = (Arc::default(), self.watches.lock());
        watches.retain(|it| it.strong_count() > 0);
        watches.push(Arc::downgrade(&watch));
        watch
    }

    pub(crate) async fn flush(&self) {
        let producers = Vec::from_iter(self.producers.lock().iter().filter_map(Weak::upgrade));
        let flushes = Vec::from_iter(producers.into_iter().map(|it| it.flush()));
        join_all(flushes).await;
    }

    /// Must precede the batch's result, so that a flush cannot complete first.
    pub(crate) fn fail(&self, error: ClientError, receipt: Receipt) {
        let failure = Arc::new(Failure { error, receipt });
        for watch in self.watches.lock().iter().filter_map(Weak::upgrade) {
            let mut state = watch.0.lock();
            state.blocked_by.get_or_insert_with(|| failure.error.clone());
            state.unseen.retain(|it| !it.is_seen());
            match state.unseen.len() < MAX_FAILURES {
                true => state.unseen.push(Arc::clone(&failure)),
                false => state.has_overflowed = true,
            }
        }
    }
}

/// What one consumer knows of failed writes.
#[derive(Debug, Default)]
pub(crate) struct OutputWatch(Mutex<WatchState>);

#[derive(Debug, Default)]
struct WatchState {
    blocked_by: Option<ClientError>,
    unseen: Vec<Arc<Failure>>,
    has_overflowed: bool,
}

impl OutputWatch {
    /// Fails while automatic commits must wait.
    pub(crate) fn check(&self) -> Result<(), ClientError> {
        self.0.lock().blocked_by.clone().map_or(Ok(()), Err)
    }

    /// Called when the application requests records. Returns, once, a failure that it has ignored.
    pub(crate) fn on_request(&self) -> Result<(), ClientError> {
        let mut state = self.0.lock();
        if state.blocked_by.is_none() {
            return Ok(());
        }
        state.unseen.retain(|it| !it.is_seen());
        let ignored = state.unseen.iter().find(|it| it.is_ignored()).map(|it| it.error.clone());
        let has_overflowed = std::mem::take(&mut state.has_overflowed);
        if let Some(error) = ignored.or_else(|| state.blocked_by.clone().filter(|_| has_overflowed))
        {
            state.unseen.clear();
            return Err(error);
        }
        if state.unseen.is_empty() {
            state.blocked_by = None;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> (Arc<OutputWatch>, Receipt) {
        let (outputs, receipt) = (Outputs::default(), Receipt::default());
        let watch = outputs.watch();
        outputs.fail(ClientError::Closed, receipt.clone());
        (watch, receipt)
    }

    #[test]
    fn an_ignored_failure_is_returned_once_and_blocks_until_the_next_request() {
        let (watch, delivery) = failed();
        delivery.ignore();
        assert!(watch.on_request().is_err() && watch.check().is_err());
        assert!(watch.on_request().is_ok() && watch.check().is_ok());
    }

    #[test]
    fn a_held_delivery_blocks_until_the_request_after_its_result() {
        let (watch, delivery) = failed();
        assert!(watch.on_request().is_ok() && watch.check().is_err());
        drop(delivery);
        assert!(watch.check().is_err(), "the error may be ending the application");
        assert!(watch.on_request().is_ok() && watch.check().is_ok());
    }
}
