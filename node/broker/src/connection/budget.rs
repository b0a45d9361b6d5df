//! Limits the bytes buffered for a connection.

use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// A limit in bytes. An oversized item reserves the whole budget, so that it can still proceed.
#[derive(Clone, Debug)]
pub struct Budget {
    free: Arc<Semaphore>,
    pub(crate) bytes: usize,
}

/// Reserved bytes, released on drop.
#[derive(Debug)]
pub struct Reservation(OwnedSemaphorePermit);

impl Reservation {
    /// Releases up to `bytes` of the reservation.
    pub fn release(mut self, bytes: usize) -> Self {
        drop(self.0.split(bytes.min(self.0.num_permits())));
        self
    }

    /// Keeps the reservation until the last reference to `bytes` is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        attach(self, bytes)
    }
}

/// Keeps `guard` until the last reference to `bytes` is dropped.
pub(super) fn attach(guard: impl Send + 'static, bytes: Bytes) -> Bytes {
    struct Owner<G> {
        bytes: Bytes,
        _guard: G,
    }
    impl<G> AsRef<[u8]> for Owner<G> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Owner { bytes, _guard: guard })
}

impl Budget {
    pub fn new(bytes: u32) -> Self {
        let bytes = bytes as usize;
        Self { free: Arc::new(Semaphore::new(bytes)), bytes }
    }

    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.bytes)).unwrap_or(u32::MAX)
    }

    /// Returns `None` if the budget is exhausted.
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let free = Arc::clone(&self.free);
        free.try_acquire_many_owned(self.permits(bytes)).ok().map(Reservation)
    }

    /// Waits until `bytes` are available.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        let permit = Arc::clone(&self.free).acquire_many_owned(self.permits(bytes)).await;
        Reservation(permit.expect("never closed"))
    }

    /// Like [`reserve`](Self::reserve), but returns `None` at the deadline.
    pub async fn reserve_until(&self, bytes: usize, deadline: Instant) -> Option<Reservation> {
        timeout_at(deadline, self.reserve(bytes)).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_is_released_with_the_last_reference() {
        let budget = Budget::new(10);
        let bytes = budget.try_reserve(6).expect("room").attach(Bytes::from_static(b"123456"));
        let part = bytes.slice(2..4);
        drop(bytes);
        assert!(budget.try_reserve(5).is_none(), "6 of 10 are held");
        assert_eq!(&part[..], b"34");
        drop(part);
        let reserved = budget.try_reserve(8).expect("room").release(5);
        let rest = budget.try_reserve(7).expect("3 of 10 are held");
        assert!(budget.try_reserve(1).is_none());
        drop((reserved.release(100), rest));
        let all = budget.try_reserve(1000).expect("what is larger takes all there is");
        assert!(budget.try_reserve(1).is_none());
        drop(all);
        assert!(budget.try_reserve(10).is_some());
    }
}
