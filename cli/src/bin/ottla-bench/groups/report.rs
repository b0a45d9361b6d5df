//! What `bench groups` measured, as text and as JSON.

use super::super::figures::{cores, millis, rounded, seconds, spread, spread_text};
use super::super::setting::Figures;
use super::commits::Commits;
use super::ledger::{Seen, Slow};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// The deaths of members.
#[derive(Default)]
pub(super) struct Rebalance {
    /// From the first join until every member had its share.
    pub(super) settled_in: Duration,
    /// Of each partition, without a fault.
    pub(super) calm: Seen,
    /// From each crash until the coordinator noticed.
    pub(super) detections: Vec<Duration>,
    /// Of each partition of a dead member: from that moment until it was read again.
    pub(super) resumed: Vec<Duration>,
    /// Of each other partition, from the crash until that moment.
    pub(super) kept: Seen,
    /// The longest waits in the other partitions after each death.
    pub(super) slowest: Vec<SlowRead>,
    /// Partitions that members gave back or lost although their reader was alive.
    pub(super) moved_without_need: u64,
    pub(super) records: u64,
}

/// A record that waited for its reader, in a partition that did not move.
pub(super) struct SlowRead {
    pub(super) slow: Slow,
    /// When the coordinator had noticed the death.
    pub(super) detected: Instant,
    /// Whether the reader took over a partition of the dead member.
    pub(super) took_over: bool,
}

impl SlowRead {
    fn json(&self) -> Value {
        let Slow { partition, reader, waited, acknowledged } = &self.slow;
        let after = millis(acknowledged.saturating_duration_since(self.detected));
        let before = millis(self.detected.saturating_duration_since(*acknowledged));
        json!({
            "partition": partition,
            "reader": reader,
            "waited_ms": millis(*waited),
            "acknowledged_after_detection_ms": after - before,
            "reader_took_over": self.took_over,
        })
    }
}

pub(super) struct Report {
    pub(super) members: u32,
    pub(super) partitions: u32,
    pub(super) interval: Duration,
    pub(super) rebalance: Rebalance,
    pub(super) commits: Option<Commits>,
    pub(super) with_members: Option<Commits>,
}

impl Figures for Report {
    fn json(&self) -> Value {
        let Rebalance {
            settled_in,
            calm,
            detections,
            resumed,
            kept,
            slowest,
            moved_without_need,
            records,
        } = &self.rebalance;
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "cores": cores(),
            "members": self.members,
            "partitions": self.partitions,
            "interval_ms": millis(self.interval),
            "settled_seconds": seconds(*settled_in),
            "crashes": {
                "detected_ms": spread(detections),
                "moved_read_again_after_detection_ms": spread(resumed),
                "unmoved_longest_gap_ms": spread(&kept.silences),
                "unmoved_longest_wait_ms": spread(&kept.waits),
                "unmoved_slowest": slowest.iter().map(SlowRead::json).collect::<Vec<_>>(),
                "moved_without_need": moved_without_need,
                "calm_longest_gap_ms": spread(&calm.silences),
                "calm_longest_wait_ms": spread(&calm.waits),
            },
            "records": records,
            "commits": self.commits.as_ref().map(commits),
            "commits_of_members": self.with_members.as_ref().map(commits),
        })
    }

    fn text(&self) -> String {
        let Rebalance {
            settled_in,
            calm,
            detections,
            resumed,
            kept,
            moved_without_need,
            records,
            ..
        } = &self.rebalance;
        let mut lines = vec![
            format!(
                "{} members, {} partitions, one record every {} ms; stable after {} s; {records} \
                 records",
                self.members,
                self.partitions,
                millis(self.interval),
                seconds(*settled_in)
            ),
            spread_text("time to detect a killed member", detections),
            spread_text("time from detection until its partitions resumed", resumed),
            spread_text("longest gap on other partitions", &kept.silences),
            spread_text("longest gap in steady state", &calm.silences),
            spread_text("longest delivery delay on other partitions", &kept.waits),
            spread_text("longest delivery delay in steady state", &calm.waits),
            format!("partitions revoked from or lost by live members: {moved_without_need}"),
        ];
        for commits in [&self.commits, &self.with_members].into_iter().flatten() {
            lines.push(format!(
                "{} groups {}, one commit per second each, for {} s: {} commits/s, {} failed",
                commits.groups,
                if commits.heartbeats.is_some() { "with one member" } else { "without members" },
                seconds(commits.duration),
                rate(commits),
                commits.failed
            ));
            lines.push(spread_text("commit latency from the scheduled time", &commits.latencies));
            if let Some(heartbeats) = &commits.heartbeats {
                lines.push(spread_text("heartbeat latency", heartbeats));
            }
        }
        lines.join("\n")
    }
}

fn rate(commits: &Commits) -> f64 {
    rounded(commits.latencies.len() as f64 / commits.duration.as_secs_f64())
}

fn commits(commits: &Commits) -> Value {
    json!({
        "groups": commits.groups,
        "seconds": seconds(commits.duration),
        "acknowledged_per_second": rate(commits),
        "failed": commits.failed,
        "last_failure": commits.last_failure,
        "since_due_ms": spread(&commits.latencies),
        "heartbeats_since_due_ms": commits.heartbeats.as_deref().map(spread),
        "last_round_latest_start_ms": millis(commits.latest_start),
        "nodes_cpu_seconds": seconds(commits.nodes_cpu),
    })
}
