//! Keeps a send from overtaking an earlier one that waits for metadata or buffer space.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Mutex as FairMutex, OwnedMutexGuard};

#[derive(Default)]
pub(super) struct SendOrder {
    topics: Mutex<HashMap<String, Weak<FairMutex<()>>>>,
    /// Cloned by each send that waits.
    waiters: Arc<()>,
}

impl SendOrder {
    /// Whether no send waits, so that a record may be queued without a lock.
    pub(super) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.waiters) == 1
    }

    /// Waits for the earlier sends to a topic. Later ones wait until the result is dropped.
    pub(super) async fn lock(&self, topic: &str) -> (OwnedMutexGuard<()>, Arc<()>) {
        let waiter = Arc::clone(&self.waiters);
        // A cooperative yield would come before the place in the mutex's queue is taken.
        (tokio::task::unconstrained(self.mutex(topic).lock_owned()).await, waiter)
    }

    fn mutex(&self, topic: &str) -> Arc<FairMutex<()>> {
        let mut topics = self.topics.lock();
        topics.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let mutex = Arc::default();
            topics.retain(|_, it| it.strong_count() > 0);
            topics.insert(topic.to_owned(), Arc::downgrade(&mutex));
            mutex
        })
    }
}
