//! Memory for produce requests: a limit in bytes that can change at run time. If it shrinks
//! below what is in use, the excess is removed as shares are returned.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// A semaphore of bytes whose size can change.
pub(crate) struct Budget {
    free: Arc<Semaphore>,
    /// The limit. Locked while it or the debt changes.
    bytes: Mutex<usize>,
    /// Bytes in use over the limit.
    debt: AtomicUsize,
}

/// A share of the budget, returned on drop.
pub(crate) struct Share {
    budget: Arc<Budget>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Budget {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        let free = Arc::new(Semaphore::new(bytes));
        Arc::new(Self { free, bytes: Mutex::new(bytes), debt: AtomicUsize::new(0) })
    }

    pub(crate) fn bytes(&self) -> usize {
        *self.bytes.lock()
    }

    /// Bytes in use. May be outdated as soon as it returns.
    pub(crate) fn held(&self) -> usize {
        let bound = self.bytes.lock();
        let there_are = *bound + self.debt.load(Ordering::Relaxed);
        there_are.saturating_sub(self.free.available_permits())
    }

    /// Changes the limit.
    pub(crate) fn resize(&self, bytes: usize) {
        let mut bound = self.bytes.lock();
        let debt = self.debt.load(Ordering::Relaxed);
        let (more, less) = (bytes.saturating_sub(*bound), bound.saturating_sub(bytes));
        // A larger limit first reduces the debt, and adds permits only for the rest.
        let forgiven = more.min(debt);
        self.free.add_permits(more - forgiven);
        let taken = self.free.forget_permits(less);
        self.debt.store(debt - forgiven + (less - taken), Ordering::Relaxed);
        *bound = bytes;
    }

    /// Takes `bytes` if they are free and nothing waits for them.
    pub(crate) fn try_take(self: &Arc<Self>, bytes: usize) -> Option<Share> {
        let permit = Arc::clone(&self.free).try_acquire_many_owned(bytes.try_into().ok()?).ok()?;
        Some(Share { budget: Arc::clone(self), permit: Some(permit) })
    }

    /// Waits for `bytes`, or for the whole budget if the limit is smaller.
    pub(crate) async fn take(self: &Arc<Self>, bytes: usize) -> Result<Share, AcquireError> {
        let permits = u32::try_from(bytes.min(self.bytes())).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.free).acquire_many_owned(permits).await?;
        Ok(Share { budget: Arc::clone(self), permit: Some(permit) })
    }

    /// Waits until all shares are returned, and lets nothing be taken afterwards.
    pub(crate) async fn drain(self: &Arc<Self>) -> Result<(), AcquireError> {
        let mut share = self.take(usize::MAX).await?;
        if let Some(all) = share.permit.take() {
            all.forget();
        }
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let Some(mut permit) = self.permit.take() else { return };
        if self.budget.debt.load(Ordering::Relaxed) == 0 {
            return;
        }
        let _bound = self.budget.bytes.lock();
        let debt = self.budget.debt.load(Ordering::Relaxed);
        let paid = debt.min(permit.num_permits());
        if let Some(gone) = permit.split(paid) {
            gone.forget();
        }
        self.budget.debt.store(debt - paid, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn take(budget: &Arc<Budget>, bytes: usize) -> Option<Share> {
        budget.take(bytes).now_or_never().map(|share| share.expect("never closed"))
    }

    #[test]
    fn a_smaller_bound_is_reached_as_shares_return() {
        let budget = Budget::new(100);
        let (first, second) = (take(&budget, 60).expect("room"), take(&budget, 30).expect("room"));
        assert_eq!((budget.held(), budget.bytes()), (90, 100));
        budget.resize(50);
        assert_eq!((budget.held(), budget.bytes()), (90, 50));
        assert!(take(&budget, 1).is_none(), "90 of 50 are held");
        drop(second);
        assert!(take(&budget, 1).is_none(), "60 of 50 are held");
        assert_eq!(budget.held(), 60);
        drop(first);
        assert_eq!(budget.held(), 0);
        let all = take(&budget, 50).expect("all of the new bound");
        assert!(take(&budget, 1).is_none());
        drop(all);
    }

    #[test]
    fn a_larger_bound_makes_room_at_once_beyond_what_is_owed() {
        let budget = Budget::new(100);
        let held = take(&budget, 100).expect("room");
        budget.resize(20);
        budget.resize(130);
        let rest = take(&budget, 30).expect("100 of 130 are held");
        assert!(take(&budget, 1).is_none());
        drop((held, rest));
        assert!(take(&budget, 130).is_some());
        assert!(take(&budget, 130).is_some(), "nothing was lost");
    }

    #[test]
    fn more_than_the_bound_is_all_of_it_and_after_a_drain_there_is_none() {
        let budget = Budget::new(10);
        let share = take(&budget, 1000).expect("all there is");
        assert!(budget.drain().now_or_never().is_none(), "it is held");
        drop(share);
        assert!(budget.drain().now_or_never().is_some());
        assert!(take(&budget, 1).is_none());
    }
}
