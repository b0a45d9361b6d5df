//! What all measurements share that start nodes of their own: a directory, the nodes, the
//! report.

use super::cluster::{LocalCluster, Place};
use ottla_cli::output::Format;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Flags shared by all benchmarks.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct Setting {
    /// Directory for the nodes' files; must be empty. Default: a temporary directory. In both
    /// cases, it is removed afterwards unless the command fails.
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

/// A report.
pub(super) trait Figures {
    /// For people.
    fn text(&self) -> String;
    /// For programs.
    fn json(&self) -> Value;
}

impl Setting {
    /// Starts nodes, measures them, and stops them. Their files are removed, unless something
    /// failed.
    pub(super) async fn on_nodes<R>(
        &self,
        nodes: u16,
        measure: impl AsyncFnOnce(&mut LocalCluster, &Path) -> anyhow::Result<R>,
    ) -> anyhow::Result<R> {
        let place = Place::open(self.dir.as_deref())?;
        let measured = match LocalCluster::start(place.dir(), nodes).await {
            Ok(mut cluster) => {
                let measured = measure(&mut cluster, place.dir()).await;
                cluster.stop().await;
                measured
            }
            Err(error) => Err(error),
        };
        place.leave(measured)
    }

    pub(super) fn show(&self, figures: &impl Figures) -> anyhow::Result<ExitCode> {
        self.format.print(|| figures.text(), || figures.json())?;
        Ok(ExitCode::SUCCESS)
    }
}
