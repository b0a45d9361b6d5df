//! What `bench transactions` measured, as text and as JSON.

use super::super::due::Outcome;
use super::super::figures::{Spread, cores, millis, rounded, seconds, spread, spread_text};
use super::super::setting::Figures;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) struct Report {
    pub(super) known: u32,
    pub(super) producers: u32,
    pub(super) duration: Duration,
    /// From a record's sending to its acknowledgement.
    pub(super) writes: Vec<Duration>,
    /// From asking for a commit to its acknowledgement.
    pub(super) commits: Vec<Duration>,
    /// Of all producers together.
    pub(super) together: Outcome,
    /// From a coordinator's death until each of its producers had committed again.
    pub(super) takeover: Vec<Duration>,
}

impl Report {
    /// How often a single write fits into a commit, by their p99.
    fn of_a_write(&self) -> f64 {
        rounded(Spread::of(&self.commits).p99 / Spread::of(&self.writes).p99)
    }

    fn rate(&self) -> f64 {
        rounded(self.together.latencies.len() as f64 / self.duration.as_secs_f64())
    }
}

impl Figures for Report {
    fn json(&self) -> Value {
        let Outcome { latencies, latest_start, failures } = &self.together;
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "cores": cores(),
            "known": self.known,
            "producers": self.producers,
            "seconds": seconds(self.duration),
            "single_write_ms": spread(&self.writes),
            "commit_ms": spread(&self.commits),
            "commit_p99_of_a_single_write": self.of_a_write(),
            "together": {
                "committed_per_second": self.rate(),
                "since_due_ms": spread(latencies),
                "latest_start_ms": millis(*latest_start),
                "failed": failures.len(),
                "last_failure": failures.last(),
            },
            "coordinator_killed_to_next_commit_ms": spread(&self.takeover),
        })
    }

    fn text(&self) -> String {
        let Outcome { latencies, latest_start, failures } = &self.together;
        [
            spread_text("write latency", &self.writes),
            spread_text("commit latency", &self.commits),
            format!("commit p99 is {} times write p99", self.of_a_write()),
            format!(
                "{} producers, one commit per second each, for {} s: {} commits/s, {} failed, \
                 started at most {} ms late",
                self.producers,
                seconds(self.duration),
                self.rate(),
                failures.len(),
                millis(*latest_start)
            ),
            spread_text("latency from the scheduled time", latencies),
            format!("{} other transactional IDs are registered", self.known),
            spread_text("time from a coordinator kill to the next commit", &self.takeover),
        ]
        .join("\n")
    }
}
