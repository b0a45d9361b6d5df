//! The decisions of a mirror, as functions of what the source and this cluster have.

pub(crate) mod acls;
pub(crate) mod barrier;
pub(crate) mod batches;
pub(crate) mod checkpoint;
pub(crate) mod failback;
pub(crate) mod queues;
pub(crate) mod rate;
pub(crate) mod selection;
pub(crate) mod topics;

#[cfg(test)]
mod tests;
