//! Upgrades a cluster that was founded at an older feature level.

use super::application::{client_of, retry};
use super::cluster::Cluster;
use anyhow::ensure;
use ottla_metadata::records::FeatureLevel;
use std::time::Duration;

/// The time for each stop and start. A slower node is killed, or overlaps with the next one.
const RESTART_STEP: Duration = Duration::from_secs(1);

impl Cluster {
    /// Restarts the nodes in turn, then starts to raise the level, which races with later faults.
    pub(super) fn upgrade(&mut self) -> anyhow::Result<()> {
        self.max_level.set(FeatureLevel::NEWEST);
        for node in self.all() {
            if self.nodes[&node].running {
                self.stop_in_order(node);
                self.run_for(RESTART_STEP)?;
                self.start(node);
                self.run_for(RESTART_STEP)?;
            }
        }
        self.sim.client("upgrader", async {
            let raise = async || {
                let response = client_of(1..=3).await?.admin().upgrade_features(None).await?;
                ensure!(response.level == u32::from(FeatureLevel::NEWEST.0), "{response:?}");
                Ok(())
            };
            // Faults can outlast any fixed deadline. The run fails if this continues after they have ended.
            while retry("raising the feature level", raise).await.is_err() {}
            Ok(())
        });
        Ok(())
    }
}
