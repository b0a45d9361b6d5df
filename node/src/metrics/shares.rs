//! Jobs of the share groups that this node coordinates.

use super::encoder::{Encoder, SECONDS};
use ottla_proto::v1;
use std::fmt;
use std::time::Duration;

pub(super) fn encode(to: &mut Encoder<'_>, groups: &[v1::ListedShareGroup]) -> fmt::Result {
    let jobs = groups.iter().flat_map(|group| {
        let states = [
            ("waiting", group.ready + group.unread),
            ("working", group.leased),
            ("later", group.later),
            ("dead", group.dead),
        ];
        states.map(|(state, count)| ([("group", &*group.group), ("state", state)], count))
    });
    to.gauges(("share_group_jobs", "Jobs of a share group by state", None), jobs)?;
    let now = ottla_host::unix_time();
    let ages = groups.iter().map(|group| {
        let sent = group.oldest_ms.and_then(|ms| u64::try_from(ms).ok());
        let age = now.saturating_sub(sent.map_or(now, Duration::from_millis));
        ([("group", &*group.group)], age.as_secs_f64())
    });
    let help = "How long the next job has been waiting; 0 if no job is waiting";
    to.gauges(("share_group_oldest_job", help, SECONDS), ages)?;
    let by_group = |value: fn(&v1::ListedShareGroup) -> u64| {
        groups.iter().map(move |group| ([("group", &*group.group)], value(group)))
    };
    let help = "1 if a share group is at its length limit and rejects writes";
    to.gauges(("share_group_full", help, None), by_group(|group| group.full.into()))?;
    let help = "1 if a share group cannot write dead letters or push jobs";
    to.gauges(
        ("share_group_failing", help, None),
        by_group(|group| (!group.problems.is_empty()).into()),
    )?;
    let help = "Records that matched no binding";
    to.counters(("share_group_skipped", help, None), by_group(|group| group.skipped))?;
    let help = "Skipped records whose value is not a JSON object";
    to.counters(("share_group_unparsable", help, None), by_group(|group| group.unparsable))?;
    let help = "Offsets that were deleted from the log before they were done";
    to.counters(("share_group_lost", help, None), by_group(|group| group.lost))?;
    let undelivered = groups.iter().flat_map(|group| {
        let reasons = [
            ("expired", group.expired),
            ("overflowed", group.overflowed),
            ("duplicate", group.duplicates),
            ("cancelled", group.cancelled),
            ("redriven_for_others", group.redriven_for_others),
        ];
        reasons.map(|(reason, count)| ([("group", &*group.group), ("reason", reason)], count))
    });
    to.counters(
        ("share_group_removed", "Jobs that no worker settled, by reason", None),
        undelivered,
    )?;
    let dead = by_group(|group| group.dead_letters);
    to.counters(("share_group_dead_letters", "Jobs that became dead letters", None), dead)
}
