//! Membership of the metadata quorum: how a node joins, gets and loses its vote, and learns
//! that it was removed.

pub(crate) mod address_lookup;
pub(crate) mod cluster_check;
pub(crate) mod election;
pub(crate) mod introduction;
pub(crate) mod raft_service;
pub(crate) mod removal_check;
pub(crate) mod survey;
pub(crate) mod voters;
