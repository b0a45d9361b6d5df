//! The section `topics`.

mod compare;
mod file;
mod impact;

pub(super) use compare::plan;
pub(crate) use file::Topic;
pub(super) use file::{export, parse};
pub(crate) use impact::{Shape, amount, compare_shapes};
