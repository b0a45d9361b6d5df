//! The parts of the node's `Context`. None of them knows the context or the tasks that use it.

mod batch_queue;
pub(crate) mod batched_io;
pub(crate) mod clock;
pub(crate) mod disks;
pub(crate) mod health;
pub(crate) mod holds;
pub(crate) mod journals;
pub(crate) mod leaving;
pub(crate) mod opening;
pub(crate) mod outbox;
pub(crate) mod pacer;
pub(crate) mod partition;
pub(crate) mod reports;
pub(crate) mod session;
pub(crate) mod throttle;
pub(crate) mod wire;

/// The controller chooses topic ids, so clients cannot cause collisions. A fixed seed keeps the
/// simulation deterministic.
pub(crate) type PartitionMap<V> =
    std::collections::HashMap<ottla_proto::PartitionId, V, foldhash::fast::FixedState>;
