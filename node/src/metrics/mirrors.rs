//! This node's part of each mirror: the partitions that it leads and, on the active controller, the
//! problems and the age of the group offsets. An unknown value is omitted.

use super::encoder::{BYTES, Encoder, SECONDS};
use ottla_broker::mirror_lag_records;
use ottla_metadata::image::Mirrors;
use ottla_proto::internal::v1::{MirrorProgress, MirrorStatus};
use prometheus_client::registry::Unit;
use std::fmt;
use std::time::Duration;

const STATES: [&str; 4] = ["copying", "paused", "retrying", "stopped"];

type Labels<'a> = [(&'static str, &'a str); 1];

pub(super) fn encode(to: &mut Encoder<'_>, mirrors: &Mirrors, all: &[MirrorStatus]) -> fmt::Result {
    let help = "Offsets that the source had at the last contact, and that are not committed here";
    let records =
        known(all, |it| it.partitions.iter().map(mirror_lag_records).sum::<Option<u64>>());
    to.gauges(("mirror_lag", help, Some(&Unit::Other("records".into()))), records)?;
    let help = "Time since everything that the source had committed was also committed here";
    to.gauges(("mirror_lag", help, SECONDS), known(all, |it| lag_ms(it).map(seconds)))?;
    let help = "Estimated time to catch up; absent if the lag is not shrinking";
    to.gauges(("mirror_remaining", help, SECONDS), known(all, |it| it.remaining_ms.map(seconds)))?;
    let help = "Bytes copied from the source";
    to.counters(("mirror_copied", help, BYTES), known(all, |it| Some(it.copied_bytes)))?;
    let partitions = all.iter().flat_map(|mirror| {
        let is_paused = mirrors.links.get(&mirror.name).is_some_and(|link| link.is_paused);
        STATES.map(|state| {
            let count = mirror.partitions.iter().filter(|it| state_of(it, is_paused) == state);
            ([("mirror", mirror.name.as_str()), ("state", state)], count.count() as u64)
        })
    });
    to.gauges(("mirror_partitions", "Mirrored leader partitions by state", None), partitions)?;
    let help = "Reasons why topics, options, group offsets or ACLs are not being copied";
    to.gauges(("mirror_problems", help, None), known(all, |it| Some(it.problems.len() as u64)))?;
    let help = "Age of the copied group offsets; reported by the active controller";
    let ages = known(all, |it| it.offsets_age_ms.map(seconds));
    to.gauges(("mirror_offsets_age", help, SECONDS), ages)
}

/// Returns a sample for each mirror that has a value.
fn known<T>(
    all: &[MirrorStatus],
    value: impl Fn(&MirrorStatus) -> Option<T>,
) -> Vec<(Labels<'_>, T)> {
    all.iter().filter_map(|it| Some(([("mirror", it.name.as_str())], value(it)?))).collect()
}

fn lag_ms(mirror: &MirrorStatus) -> Option<u64> {
    mirror.partitions.iter().try_fold(0, |longest: u64, it| Some(longest.max(it.lag_ms?)))
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn state_of(partition: &MirrorProgress, is_paused: bool) -> &'static str {
    match (partition.is_stopped, is_paused, partition.error.is_empty()) {
        (true, ..) => "stopped",
        (_, true, _) => "paused",
        (.., true) => "copying",
        (.., false) => "retrying",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::encoded;
    use crate::metrics::encoder::register;
    use ottla_metadata::records::MirrorLink;
    use prometheus_client::registry::Registry;
    use std::sync::Arc;

    fn behind(records: u64, lag_ms: u64) -> MirrorProgress {
        let (source_end_offset, lag_ms) = (Some(10 + records), Some(lag_ms));
        MirrorProgress { end_offset: 10, source_end_offset, lag_ms, ..Default::default() }
    }

    #[test]
    fn sums_partitions_and_omits_unknown_values() {
        let failing = || MirrorProgress { error: "timeout".into(), ..behind(3, 1500) };
        let stopped = MirrorProgress { is_stopped: true, ..failing() };
        let east = MirrorStatus {
            name: "east".into(),
            partitions: vec![behind(1, 20), behind(0, 0), failing(), stopped],
            copied_bytes: 900,
            remaining_ms: Some(2500),
            problems: vec!["a topic exists".into()],
            offsets_age_ms: Some(250),
            ..Default::default()
        };
        let partitions = vec![failing(), MirrorProgress::default()];
        let west = MirrorStatus { name: "west".into(), partitions, ..Default::default() };
        let mut mirrors = Mirrors::default();
        let paused = MirrorLink { is_paused: true, ..Default::default() };
        mirrors.links.insert("west".to_owned(), Arc::new(paused));

        let (mut registry, all) = (Registry::with_prefix("ottla"), [east, west]);
        register(&mut registry, move |to| encode(to, &mirrors, &all));
        let text = encoded(&[&registry]).expect("encodes");
        let samples: Vec<_> =
            text.lines().filter_map(|line| line.strip_prefix("ottla_mirror_")).collect();
        let expected = [
            r#"lag_records{mirror="east"} 7"#,
            r#"lag_seconds{mirror="east"} 1.5"#,
            r#"remaining_seconds{mirror="east"} 2.5"#,
            r#"copied_bytes_total{mirror="east"} 900"#,
            r#"copied_bytes_total{mirror="west"} 0"#,
            r#"partitions{mirror="east",state="copying"} 2"#,
            r#"partitions{mirror="east",state="paused"} 0"#,
            r#"partitions{mirror="east",state="retrying"} 1"#,
            r#"partitions{mirror="east",state="stopped"} 1"#,
            r#"partitions{mirror="west",state="copying"} 0"#,
            r#"partitions{mirror="west",state="paused"} 2"#,
            r#"partitions{mirror="west",state="retrying"} 0"#,
            r#"partitions{mirror="west",state="stopped"} 0"#,
            r#"problems{mirror="east"} 1"#,
            r#"problems{mirror="west"} 0"#,
            r#"offsets_age_seconds{mirror="east"} 0.25"#,
        ];
        assert_eq!(samples, expected);
    }
}
