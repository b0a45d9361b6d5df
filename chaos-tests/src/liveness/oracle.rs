//! Judges what the probes saw during one degradation. Pure: times count from its start.

use anyhow::ensure;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The longest stall of a cluster that calls itself healthy.
const MAX_UNREPORTED_STALL: Duration = Duration::from_secs(30);

/// A node may be fenced for its silence, return under a new controller, and then be sidelined.
const MAX_FENCINGS: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Observations {
    /// When each probe succeeded.
    pub(super) successes: BTreeMap<String, Vec<Duration>>,
    /// Each node that called the cluster healthy, from the request to the response.
    pub(super) healthy: Vec<(u64, Range<Duration>)>,
    /// The conditions of the latest response.
    pub(super) conditions: Vec<String>,
    /// The fenced nodes, by metadata offset.
    pub(super) fenced: BTreeMap<u64, Vec<u64>>,
}

impl Observations {
    /// The intervals between the successes of each probe.
    fn stalls(&self, end: Duration) -> impl Iterator<Item = (&str, Duration, Duration)> {
        self.successes.iter().flat_map(move |(probe, times)| {
            let starts = [Duration::ZERO].into_iter().chain(times.iter().copied());
            starts
                .zip(times.iter().copied().chain([end]))
                .map(|(from, to)| (probe.as_str(), from, to))
        })
    }

    pub(super) fn longest_stall(&self, end: Duration) -> Duration {
        self.stalls(end).map(|(_, from, to)| to - from).max().unwrap_or_default()
    }

    /// Returns the longest stall.
    pub(super) fn check(
        &self,
        end: Duration,
        limit: impl Fn(&str) -> Option<Duration>,
    ) -> anyhow::Result<Duration> {
        for (probe, from, to) in self.stalls(end) {
            let stall = format_args!("{probe} stalled from {from:.1?} to {to:.1?}");
            ensure!(limit(probe).is_none_or(|limit| to - from <= limit), "{stall}");
            for (node, call) in &self.healthy {
                let is_false = from + MAX_UNREPORTED_STALL <= call.start && call.end <= to;
                ensure!(!is_false, "{stall}, but node {node} reported `healthy` at {call:.1?}");
            }
        }
        let longest = self.longest_stall(end);
        let expects_progress = self.successes.keys().any(|probe| limit(probe).is_some());
        ensure!(expects_progress || longest > MAX_UNREPORTED_STALL, "the fault stopped no client");
        for node in self.fenced.values().flatten() {
            let mut states = Vec::from_iter(self.fenced.values().map(|all| all.contains(node)));
            states.dedup();
            let fencings = states.into_iter().filter(|is_fenced| *is_fenced).count();
            ensure!(fencings <= MAX_FENCINGS, "node {node} was fenced {fencings} times");
        }
        Ok(longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(successes: &[u64], healthy: u64, fenced: &str, has_majority: bool) -> String {
        let at = Duration::from_secs;
        let seen = Observations {
            successes: [("p".to_owned(), successes.iter().copied().map(at).collect())].into(),
            conditions: Vec::new(),
            healthy: vec![(1, at(healthy)..at(healthy + 1))],
            fenced: (0..)
                .zip(fenced.chars().map(|it| Vec::from_iter((it == 'f').then_some(2))))
                .collect(),
        };
        seen.check(at(40), |_| has_majority.then(|| at(15)))
            .map_or_else(|it| it.to_string(), |it| format!("{it:?}"))
    }

    #[test]
    fn stalls_false_health_and_flapping_are_found() {
        assert_eq!(check(&[15, 30], 35, ".ff.f", true), "15s");
        assert_eq!(check(&[16, 30], 35, "", true), "p stalled from 0.0ns to 16.0s");
        assert_eq!(check(&[10, 20], 35, "", true), "p stalled from 20.0s to 40.0s");
        assert_eq!(check(&[15, 30], 35, "f.f.f", true), "node 2 was fenced 3 times");
        assert_eq!(check(&[2], 31, "", false), "38s");
        assert!(check(&[2], 32, "", false).contains("node 1 reported `healthy`"));
        assert_eq!(check(&[20], 0, "", false), "the fault stopped no client");
    }
}
