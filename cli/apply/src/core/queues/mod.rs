//! The section `queues`.

mod compare;
mod file;
mod options;
mod push;

pub(super) use compare::plan;
pub(crate) use file::Queue;
pub(super) use file::{export, parse};
pub use options::{queue_option_range, shown as queue_options};
