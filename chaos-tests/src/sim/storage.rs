//! Damages the files of nodes, and checks that the cluster repairs them.

use super::application::{client_of, retry};
use super::cluster::{Cluster, SECOND_CLUSTER, name};

use super::{os, trace};
use crate::damage::{Damage, Files};
use anyhow::{Context as _, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::io;

use std::time::Duration;

pub(super) const DAY_MS: i64 = 86_400_000;

const INDEXES: [&str; 6] = ["index", "timeindex", "indexcrc", "txnindex", "txncrc", "keys"];

/// Nodes that all stop wait for a controller that has already left.
const STOPPED_WITHIN: Duration = Duration::from_secs(8);

impl Cluster {
    /// Damages the files of `count` nodes, starting with `first`, and returns those nodes.
    pub(super) fn damage(
        &mut self,
        first: u64,
        count: usize,
        damage: Damage,
        ahead_days: i64,
        seed: u64,
    ) -> anyhow::Result<Vec<u64>> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut nodes = self.all();
        nodes.retain(|node| node / SECOND_CLUSTER == first / SECOND_CLUSTER);
        let mut from_first = nodes.iter().copied().cycle().skip_while(|node| *node != first);
        let victims = Vec::from_iter(from_first.by_ref().take(count));
        // A leader that is cut off appends records that it later truncates.
        let diverges = damage == Damage::Revert && rng.random();
        let mut cut = Vec::new();
        if diverges {
            cut = self.hold(
                &[first],
                &Vec::from_iter(nodes.iter().filter(|it| **it != first).map(|it| name(*it))),
            );
            self.run_for(Duration::from_secs(2))?;
        }
        let older: Vec<_> =
            victims.iter().map(|&node| Ok((node, self.files(node)?))).collect::<io::Result<_>>()?;
        if diverges {
            cut.into_iter().for_each(|undo| self.end(undo));
            self.run_for(Duration::from_secs(3))?;
        }
        // While another node is down, commits depend on the victims' copies.
        let lagging = from_first.next().filter(|_| rng.random());
        if let Some(node) = lagging {
            self.kill(node);
        }
        self.damaged = Some(first);
        self.run_for(Duration::from_millis(rng.random_range(500..2_000)))?;
        self.stop_all(&nodes, &mut rng)?;

        let one_in = rng.random_range(1..=4);
        for (node, older) in &older {
            for path in self.files(*node)?.keys() {
                if rng.random_ratio(1, one_in) {
                    trace::told(&format!("{damage:?}: {}", path.display()));
                    damage.apply(&self.nodes[node].disk.files, path, older, rng.random())?;
                }
            }
            os::set_skew(self.nodes[node].added, ahead_days * DAY_MS);
        }
        // All return within `election_wait_ms`, since some of this damage is undetectable.
        nodes.shuffle(&mut rng);
        if let Some(lagging) = lagging {
            // The worst order: the nodes that lack commits can form a majority.
            for node in nodes.extract_if(.., |node| *node == lagging || victims.contains(node)) {
                self.start(node);
            }
            self.run_for(Duration::from_millis(1_500))?;
        }
        for node in nodes {
            self.start(node);
            self.run_for(Duration::from_millis(rng.random_range(0..800)))?;
        }
        // Long enough for the wrong clocks to have an effect.
        if ahead_days != 0 {
            self.run_for(Duration::from_secs(3))?;
        }
        Ok(victims)
    }

    /// Damages half of all index files. They are derived from the log, so no copy has to survive.
    pub(super) fn damage_indexes(&self, seed: u64) -> io::Result<()> {
        let mut rng = StdRng::seed_from_u64(seed);
        for (id, node) in &self.nodes {
            for path in self.files(*id)?.keys() {
                if INDEXES.iter().any(|it| path.extension() == Some(it.as_ref())) && rng.random() {
                    let damage =
                        [Damage::FlipBit, Damage::Shorten, Damage::Remove][rng.random_range(0..3)];
                    trace::told(&format!("{damage:?}: {}", path.display()));
                    damage.apply(&node.disk.files, path, &Files::new(), rng.random())?;
                }
            }
        }
        Ok(())
    }

    /// Stops the nodes gracefully, kills them or cuts their power.
    fn stop_all(&mut self, nodes: &[u64], rng: &mut StdRng) -> anyhow::Result<()> {
        let way = rng.random_range(0..3);
        if way == 0 {
            nodes.iter().for_each(|node| self.stop_in_order(*node));
            let deadline = self.elapsed() + STOPPED_WITHIN;
            while self.elapsed() < deadline && nodes.iter().any(|node| self.nodes[node].running) {
                self.step()?;
            }
        }
        for &node in nodes {
            if way == 1 { self.lose_power(node, rng.random()) } else { self.kill(node) }
        }
        Ok(())
    }

    /// After the clients have ended: checks that no disk counts as failed, since nodes restart after
    /// real disk errors. Waits until a damaged cluster has verified all of its replicas.
    pub(super) fn audit_storage(&mut self) -> anyhow::Result<()> {
        // After a disaster, only the newest cluster is left.
        let newest = self.nodes.iter().rfind(|(_, it)| it.running).map(|(id, _)| *id);
        let node = self.damaged.or(newest).context("no node is running")?;
        let is_damaged = self.damaged.is_some();
        let base = node - node % SECOND_CLUSTER;
        self.sim.client("auditor", async move {
            let audited = retry("returning to full redundancy", async || {
                let health = client_of(base + 1..=base + 3).await?.admin().cluster_health().await?;
                let failed = health.conditions.iter().find(|it| it.name == "DISK_OFFLINE");
                ensure!(failed.is_none(), "{failed:?}");
                let is_verified =
                    health.integrity.iter().all(|it| it.scrub_passes > 0 && it.problems.is_empty());
                let is_repaired = is_verified && health.under_replicated_partitions.is_empty();
                ensure!(!is_damaged || is_repaired, "{health:?}");
                Ok(())
            });
            Ok(audited.await.map_err(|error| format!("{error:#}"))?)
        });
        while !self.step()? {}
        Ok(())
    }
}
