//! A queue that many partitions fill and one task drains in batches. The task exists only while
//! there is work.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// Holds at most one item for each partition or request.
pub(crate) struct BatchQueue<T>(Mutex<State<T>>);

struct State<T> {
    waiting: VecDeque<T>,
    is_draining: bool,
}

impl<T> Default for BatchQueue<T> {
    fn default() -> Self {
        Self(Mutex::new(State { waiting: VecDeque::new(), is_draining: false }))
    }
}

impl<T> BatchQueue<T> {
    /// Returns true if the caller must start the task that drains the queue.
    #[must_use]
    pub(crate) fn push(&self, item: T) -> bool {
        let mut state = self.0.lock();
        state.waiting.push_back(item);
        !std::mem::replace(&mut state.is_draining, true)
    }

    /// Takes up to `limit` items. `None`: the task must end.
    pub(crate) async fn next_batch(&self, limit: usize) -> Option<Vec<T>> {
        if !self.0.lock().waiting.is_empty() {
            // Lets the other requests that have arrived join the batch.
            tokio::task::yield_now().await;
        }
        let mut state = self.0.lock();
        let count = state.waiting.len().min(limit);
        state.is_draining = count > 0;
        state.is_draining.then(|| state.waiting.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn exactly_one_task_drains() {
        let queue = BatchQueue::default();
        assert_eq!([1, 2, 3].map(|item| queue.push(item)), [true, false, false]);
        assert_eq!(queue.next_batch(2).await, Some(vec![1, 2]));
        assert_eq!(queue.next_batch(2).await, Some(vec![3]));
        assert!(!queue.push(4), "the task will look again");
        assert_eq!(queue.next_batch(2).await, Some(vec![4]));
        assert_eq!(queue.next_batch(2).await, None);
        assert!(queue.push(5));
    }
}
