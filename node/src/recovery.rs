//! Access to a stopped node's data for the offline recovery commands.

mod log_summary;

pub use ottla_metadata::recovery::{Inventory, Plan, RecoveryReport, Request, plan};

use crate::config::NodeConfig;
use crate::{storage, tiering};
use anyhow::Context as _;
use ottla_commitlog::data_dir::{DataDir, set_aside};
use ottla_commitlog::inspect::JournaledVfs;
use ottla_commitlog::{Journal, JournalOptions};
use ottla_host::{Network as _, Tcp};
use ottla_metadata::image::Image;
use ottla_metadata::recovery::LogSummary;
use ottla_metadata::{MetadataDir, SledDatabases, recovery};
use ottla_proto::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const UNREADABLE_JOURNAL: &str =
    "cannot read a journal; move its files away to continue without their records";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The data directories of a node, locked so that it cannot start.
pub struct StoppedNode {
    config: NodeConfig,
    dirs: Vec<DataDir>,
    metadata: MetadataDir,
}

impl StoppedNode {
    /// # Errors
    /// If the node is running, or a directory is missing or belongs to another node.
    pub fn open(config: NodeConfig) -> anyhow::Result<Self> {
        storage::keep_files_private();
        storage::blank(&config)?;
        let dirs =
            config.data_dirs().iter().map(|it| DataDir::open(it)).collect::<Result<_, _>>()?;
        Ok(Self { metadata: storage::metadata_dir(&config), config, dirs })
    }

    /// # Errors
    /// If another configured voter accepts connections, and so may be part of a working quorum.
    pub async fn check_voters_stopped(&self) -> anyhow::Result<()> {
        let network = Tcp::default();
        for (id, address) in self.config.voter_addresses()? {
            if id.0 != self.config.node_id {
                let connect = network.connect(&address.host, address.port);
                let is_up =
                    matches!(tokio::time::timeout(CONNECT_TIMEOUT, connect).await, Ok(Ok(_)));
                anyhow::ensure!(!is_up, "node {id} is running at {address}; stop all nodes first");
            }
        }
        Ok(())
    }

    /// Records that the node's disks were restored from a snapshot.
    ///
    /// # Errors
    /// The system's error.
    pub fn mark_restored(&self) -> std::io::Result<()> {
        recovery::mark_restored(&self.metadata)
    }

    /// Restores the records that a crash left only in a journal, as the next start would.
    ///
    /// # Errors
    /// The system's error.
    pub fn replay_journals(&self) -> anyhow::Result<()> {
        for dir in &self.dirs {
            if Journal::needs_replay(self.metadata.shared.vfs(), dir.path())
                .context(UNREADABLE_JOURNAL)?
            {
                Journal::open(
                    &self.metadata.shared,
                    dir.path(),
                    JournalOptions::default(),
                    ottla_host::wall_clock_ms(),
                )?;
            }
        }
        Ok(())
    }

    /// # Errors
    /// The system's error, or metadata that only another release can read.
    pub fn inventory(&self) -> anyhow::Result<Inventory> {
        let mut logs = BTreeMap::new();
        for dir in &self.dirs {
            // A dry run has not replayed the journal.
            let vfs = JournaledVfs::around(dir.path()).context(UNREADABLE_JOURNAL)?;
            for id in dir.partition_dirs()? {
                let path = dir.partition_dir(id);
                let summary =
                    log_summary::read(&vfs, &path).with_context(|| path.display().to_string())?;
                let is_new = logs.insert(id, summary).is_none();
                anyhow::ensure!(is_new, "partition {id} exists in more than one data directory");
            }
        }
        let mut entries = Vec::new();
        for dir in &self.dirs {
            entries.extend(set_aside::entries(self.metadata.shared.vfs(), dir.path())?);
        }
        entries.retain(|it| it.kind == set_aside::LOG && !logs.contains_key(&it.partition));
        // The newest one returns to service.
        entries.sort_unstable();
        for entry in entries {
            let path = entry.path();
            let summary = log_summary::read(&JournaledVfs::default(), &path)
                .with_context(|| path.display().to_string())?;
            logs.insert(entry.partition, LogSummary { is_set_aside: true, ..summary });
        }
        let (config, databases) = (&self.config, Arc::new(SledDatabases));
        Ok(Inventory {
            cluster_id: config.cluster_id.clone(),
            node_id: NodeId(config.node_id),
            directory: self.dirs[0].identity().directory_id,
            address: (config.advertised().host, config.advertised().port),
            remains: recovery::read_remains(&self.metadata, databases, &config.data_dirs())?,
            logs,
        })
    }

    /// # Errors
    /// The node has a bucket that cannot be read.
    pub async fn bucket_catalog(&self, request: &Request) -> anyhow::Result<Option<Image>> {
        match request.bucket_claim().zip(tiering::open(&self.config, None)?) {
            Some((claim, bucket)) => Ok(ottla_tier::newest_catalog(&bucket, claim).await?),
            None => Ok(None),
        }
    }

    /// # Errors
    /// The system's error.
    pub fn install(self, plan: &Plan) -> anyhow::Result<()> {
        recovery::install(&self.metadata, plan).context("the recovery failed, and can be repeated")
    }
}
