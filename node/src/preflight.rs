//! Checks of a configuration without starting the node: that its options are valid, its
//! certificates can be used, and the data directories are this node's or blank.
//!
//! Not its job: whether addresses can be bound or reached, which may change at any time.

use crate::config::{NodeConfig, TlsMode};
use crate::{identity_provider, log_filter, storage, tiering};
use ottla_tls::Tls;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Checks the options and the files that they name, except the data directories. Blocks.
///
/// # Errors
/// An invalid log filter or bucket; certificates, keys or credentials that cannot be used.
pub fn check_options(config: &NodeConfig) -> anyhow::Result<()> {
    log_filter::filter(&config.log_level)?;
    let with_tls = config.listeners().into_iter().filter(|listener| listener.mode != TlsMode::Off);
    let defects = with_tls.flat_map(|listener| Tls::check(&listener.tls));
    let defects = BTreeSet::from_iter(defects.map(|defect| defect.to_string()));
    anyhow::ensure!(defects.is_empty(), "{}", Vec::from_iter(defects).join("; "));
    identity_provider::check(config)?;
    config.schema_decoder()?;
    tiering::check(config)?;
    Ok(())
}

/// Checks a configuration and changes nothing. Returns the data directories that must be
/// formatted before the node can start.
///
/// # Errors
/// Those of [`check_options`]; a directory that belongs to another node or cluster, or that cannot
/// be read; partition logs without metadata.
pub fn check(config: &NodeConfig) -> anyhow::Result<Vec<PathBuf>> {
    check_options(config)?;
    let (blank, metadata) = (storage::blank(config)?, storage::metadata_dir(config));
    anyhow::ensure!(
        !storage::has_partition_logs(config) || ottla_metadata::recovery::has_raft_log(&metadata)?,
        "METADATA_LOST: this node has partition logs, but no metadata log in {}. It will not found \
         a new cluster. If the other voters have the metadata, start it and it copies theirs; \
         otherwise see docs/recovery.md",
        metadata.path.display()
    );
    Ok(blank)
}
