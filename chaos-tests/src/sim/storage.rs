//! Damages one node's files while the whole cluster is down.

use super::cluster::{Cluster, name};
use super::trace;
use crate::damage::{Damage, read_all};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::path::Path;
use std::time::Duration;

impl Cluster {
    pub(super) fn damage(&mut self, victim: u64, damage: Damage, seed: u64) -> anyhow::Result<()> {
        let mut rng = StdRng::seed_from_u64(seed);
        let disk = self.nodes[&victim].disk.files.clone();
        let dir = Path::new("/proc/self/cwd").join(name(victim));
        let older = read_all(&disk, &dir)?;
        self.run_for(Duration::from_millis(rng.random_range(500..2_000)))?;
        let (mut nodes, loses_power) = (self.all(), rng.random());
        for &node in &nodes {
            if loses_power { self.lose_power(node, rng.random()) } else { self.kill(node) }
        }
        let one_in = rng.random_range(1..=4);
        for path in read_all(&disk, &dir)?.keys() {
            if rng.random_ratio(1, one_in) {
                trace::told(&format!("{damage:?}: {}", path.display()));
                damage.apply(&disk, path, &older, rng.random())?;
            }
        }
        // All return within `election_wait_ms`, since some of this damage is undetectable.
        nodes.shuffle(&mut rng);
        for node in nodes {
            self.start(node);
            self.run_for(Duration::from_millis(rng.random_range(0..800)))?;
        }
        Ok(())
    }
}
