//! Draws the faults and the ending of a run with two clusters. Pure.

use crate::sim::application::window;
use crate::sim::cluster::SECOND_CLUSTER;
use crate::sim::plan::{Fault, Window, add_damage};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::ops::RangeInclusive;
use std::time::Duration;

/// How long the clusters are cut off from each other before a forced promotion, and after it.
const DISASTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    PlannedPromotion,
    /// While the source still accepts writes.
    ForcedPromotion,
    /// Followed by more writes, which the former source copies.
    Reversal,
}

pub(super) struct Plan {
    /// Of each cluster.
    pub(super) nodes: u64,
    pub(super) windows: Vec<Window>,
    pub(super) ending: Ending,
    /// When the ending starts, counted from the first fault. It is within the last one.
    pub(super) ends_after: Duration,
}

impl Plan {
    /// Any three consecutive seeds have all endings.
    pub(super) fn draw(seed: u64, nodes: Option<u64>, windows: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let drawn = if rng.random_ratio(1, 4) { 5 } else { 3 };
        let nodes = nodes.unwrap_or(drawn);
        let ending = match seed % 3 {
            0 => Ending::PlannedPromotion,
            1 => Ending::ForcedPromotion,
            _ => Ending::Reversal,
        };
        let mut windows: Vec<_> = (0..windows).map(|_| window(&mut rng, nodes, 2)).collect();
        let victim = rng.random_range(0..2) * SECOND_CLUSTER + rng.random_range(1..=nodes);
        add_damage(seed, &mut windows, Some(victim), 1);
        if ending == Ending::ForcedPromotion {
            windows.push(Window { fault: between_clusters(nodes), lasts: 2 * DISASTER });
        }
        let total: Duration = windows.iter().map(|window| window.lasts).sum();
        let ends_after = total - windows.last().map_or(Duration::ZERO, |last| last.lasts / 2);
        Self { nodes, windows, ending, ends_after }
    }

    pub(super) fn source(&self) -> RangeInclusive<u64> {
        1..=self.nodes
    }

    pub(super) fn target(&self) -> RangeInclusive<u64> {
        SECOND_CLUSTER + 1..=SECOND_CLUSTER + self.nodes
    }
}

fn between_clusters(nodes: u64) -> Fault {
    Fault::Split { side: (1 << nodes) - 1 }
}
