//! Checks of a configuration without starting the node: that its options are valid, its
//! certificates can be used, and the data directories are this node's or blank.
//!
//! Not its job: whether addresses can be bound or reached, which may change at any time.

use crate::config::NodeConfig;
use crate::{identity_provider, log_filter, storage, tls};
use std::path::PathBuf;

/// Checks a configuration and changes nothing. Returns the data directories that must be
/// formatted before the node can start.
///
/// # Errors
/// An invalid log filter; certificates or keys that cannot be used; a directory that belongs to
/// another node or cluster, or that cannot be read.
pub fn check(config: &NodeConfig) -> anyhow::Result<Vec<PathBuf>> {
    log_filter::filter(&config.log_level)?;
    tls::check(config)?;
    identity_provider::check(config)?;
    Ok(storage::blank(config)?)
}
