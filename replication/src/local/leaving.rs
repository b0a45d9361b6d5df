//! Partitions that have left this node. Their logs are set aside, or deleted on positive evidence. A
//! partition that is assigned again meanwhile waits until its old log has been moved.

pub(crate) mod logs;
pub(crate) mod reaper;
