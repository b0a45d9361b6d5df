//! Functions from files and state to a plan, and from state to a file.

pub(crate) mod declarations;
pub(crate) mod documents;
mod node;
pub(crate) mod plan;
pub(crate) mod queues;
mod quotas;
mod schemas;
pub(crate) mod state;
#[cfg(test)]
mod tests;
pub(crate) mod topics;
mod users;
mod writer;
