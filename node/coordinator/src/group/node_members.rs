//! Number of members in all groups that a node coordinates, summed over its shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeMembers(Arc<AtomicUsize>);

impl NodeMembers {
    /// Adds a shard that has no members yet.
    pub(crate) fn register(&self) -> ShardMembers {
        ShardMembers { of: self.clone(), count: 0 }
    }
}

/// The members of one shard. They are subtracted when it is dropped.
#[derive(Debug)]
pub(crate) struct ShardMembers {
    of: NodeMembers,
    count: usize,
}

impl ShardMembers {
    pub(crate) fn set(&mut self, count: usize) {
        let before = std::mem::replace(&mut self.count, count);
        // Add first: readers may see too many for a moment, but the sum never wraps below
        // zero.
        self.of.0.fetch_add(count, Ordering::Relaxed);
        self.of.0.fetch_sub(before, Ordering::Relaxed);
    }

    /// Members on the whole node.
    pub(crate) fn of_node(&self) -> usize {
        self.of.0.load(Ordering::Relaxed)
    }
}

impl Drop for ShardMembers {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_go_with_the_leadership() {
        let all = NodeMembers::default();
        let (mut one, mut other) = (all.register(), all.register());
        one.set(5);
        other.set(7);
        one.set(3);
        assert_eq!((one.of_node(), other.of_node()), (10, 10));
        drop(other);
        assert_eq!(one.of_node(), 3);
        one.set(0);
        assert_eq!(one.of_node(), 0);
    }
}
