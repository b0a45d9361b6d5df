//! Tests of the decisions.

mod acls;
mod batches;
mod checkpoint;
mod fixtures;
mod model;
mod rate;
mod selection;
mod topics;
