//! Checks of a configuration without starting the node: that its options are valid, its
//! certificates can be used, and the data directories are this node's or blank.
//!
//! Not its job: whether addresses can be bound or reached, which may change at any time.

use crate::config::{NodeConfig, TlsMode};
use crate::{identity_provider, log_filter, storage, tiering};
use ottla_tls::Tls;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Rejects a configuration that would expose or lose records.
pub(crate) fn check_safety(config: &NodeConfig) -> anyhow::Result<()> {
    check_platform(std::env::consts::OS, config.dev)?;
    Ok(config.check_exposure()?)
}

fn check_platform(os: &str, is_dev: bool) -> anyhow::Result<()> {
    anyhow::ensure!(
        os == "linux" || is_dev,
        "on {os}, only `ottla dev` is supported: after a failed sync, a node could take cached \
         data for durable"
    );
    Ok(())
}

/// Checks the options and the files that they name, except the data directories. Blocks.
///
/// # Errors
/// An unsafe configuration; an invalid log filter or bucket; certificates, keys or credentials that cannot be used.
pub fn check_options(config: &NodeConfig) -> anyhow::Result<()> {
    check_safety(config)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_development_clusters_run_on_macos() {
        check_platform("linux", false).expect("supported");
        check_platform("macos", true).expect("for development");
        let error = check_platform("macos", false).expect_err("unsafe");
        assert!(error.to_string().contains("only `ottla dev`"));
    }
}
