//! Counts the writes in progress on a partition. Each holds an entry until it is answered.
//! Closing the gate keeps new writes out and waits for those inside, which quiesces the
//! partition.
//!
//! Not its job: authorization.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limit for bytes inside at once. It is more than the node's produce memory has room for, so
/// no write ever waits for it.
const ROOM: u32 = 500 << 20;

/// Open unless a [`Closed`] exists.
pub(crate) struct Gate {
    room: Arc<Semaphore>,
}

/// The place of one write inside the gate.
pub(crate) struct Entry {
    _place: OwnedSemaphorePermit,
}

/// No write is inside, and none can enter until this is dropped.
pub(crate) struct Closed {
    _all: OwnedSemaphorePermit,
}

impl Default for Gate {
    fn default() -> Self {
        Self { room: Arc::new(Semaphore::new(ROOM as usize)) }
    }
}

impl Gate {
    /// An entry; `None` while the gate is closed or closing.
    pub(crate) fn enter(&self, bytes: usize) -> Option<Entry> {
        let place = Arc::clone(&self.room).try_acquire_many_owned(bytes.try_into().ok()?).ok()?;
        Some(Entry { _place: place })
    }

    /// The size of the writes in progress. A closed gate counts as full.
    pub(crate) fn bytes(&self) -> usize {
        ROOM as usize - self.room.available_permits()
    }

    /// Waits until the gate is open.
    pub(crate) async fn opened(&self) {
        let place = self.room.acquire().await;
        drop(place.expect("the semaphore is never closed"));
    }

    /// Keeps new writes out from now on, and waits until all inside have left. Dropping the
    /// future opens the gate again.
    pub(crate) async fn close(&self) -> Closed {
        let all = Arc::clone(&self.room).acquire_many_owned(ROOM).await;
        Closed { _all: all.expect("the semaphore is never closed") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use futures::FutureExt;

    #[test]
    fn who_is_inside_is_waited_for_and_nobody_comes_after() {
        let gate = Gate::default();
        let inside = gate.enter(1).expect("it is open");
        {
            let mut closing = Box::pin(gate.close());
            assert!(closing.as_mut().now_or_never().is_none(), "somebody is inside");
            assert!(gate.enter(1).is_none(), "somebody waits to close it");
            drop(inside);
            let closed = closing.now_or_never().expect("nobody is inside");
            assert!(gate.enter(1).is_none() && gate.opened().now_or_never().is_none());
            drop(closed);
        }
        assert!(gate.opened().now_or_never().is_some());
        let inside = gate.enter(1).expect("it is open");
        // The close was cancelled, so the gate is open again.
        assert!(gate.close().now_or_never().is_none());
        assert!(gate.enter(1).is_some());
        drop(inside);
    }
}
