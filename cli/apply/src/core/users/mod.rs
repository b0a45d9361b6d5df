//! The section `users`, with their ACLs.

mod compare;
mod file;

pub(super) use compare::{check_limits, check_lockout, plan};
pub(super) use file::{User, export, parse};
