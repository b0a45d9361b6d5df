//! The section `schemas`. A sandbox of the registry decides what is new, valid and compatible.

mod compare;
mod export;
mod file;
mod rehearsal;

pub(super) use compare::plan;
pub(super) use export::export;
pub(super) use file::{Subject, parse};
