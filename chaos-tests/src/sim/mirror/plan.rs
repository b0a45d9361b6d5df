//! Draws the faults and the ending of a run with two clusters. Pure.

use crate::sim::cluster::SECOND_CLUSTER;
use crate::sim::plan::{Fault, Target, WINDOW_MS, Window};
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
        let window = |_| {
            let lasts = Duration::from_millis(rng.random_range(WINDOW_MS.0..=WINDOW_MS.1));
            Window { fault: fault(&mut rng, nodes), lasts }
        };
        let mut windows: Vec<_> = (0..windows).map(window).collect();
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

fn fault(rng: &mut StdRng, nodes: u64) -> Fault {
    // Nodes of both clusters, by their position.
    let id = |index: u64| index / nodes * SECOND_CLUSTER + index % nodes + 1;
    let index = rng.random_range(0..2 * nodes);
    let (one, other) = (id(index), id((index + rng.random_range(1..2 * nodes)) % (2 * nodes)));
    let (who, seed) = (Target::Node(one), rng.random());
    match rng.random_range(0..16) {
        0..3 => Fault::Kill { who },
        3..6 => Fault::PowerLoss { who, seed },
        6 => Fault::PowerLossOfAll { seed, apart_ms: 0 },
        7..9 => Fault::Pause { who },
        9 => Fault::Stop { who },
        10 => Fault::Isolate { who },
        11 => Fault::Cut { one, other },
        // Clients still reach the node, which may believe that it leads.
        12 => Fault::Split { side: 1 << (one - 1) },
        13 => Fault::Resets { who, every_ms: rng.random_range(50..=1_000) },
        _ => between_clusters(nodes),
    }
}
