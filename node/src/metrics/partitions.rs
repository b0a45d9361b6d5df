//! Offsets and sizes of the partitions that this node leads, so that each is told by one node.

use super::encoder::{BYTES, Encoder};
use ottla_metadata::image::Image;
use ottla_replication::LedPartition;
use std::fmt;

/// Most partitions that are shown: the first by topic. Each takes three lines.
const MOST_PARTITIONS: usize = 10_000;

pub(super) fn encode(to: &mut Encoder<'_>, image: &Image, led: &[LedPartition]) -> fmt::Result {
    let named = led.iter().filter_map(|led| Some((&image.topics.get(&led.id.topic)?.name, led)));
    let mut all: Vec<_> = named.collect();
    all.sort_unstable_by_key(|&(topic, led)| (topic, led.id.index));
    let left_out = all.len().saturating_sub(MOST_PARTITIONS);
    all.truncate(MOST_PARTITIONS);
    let each = |value: fn(&LedPartition) -> u64| {
        all.iter().map(move |&(topic, led)| {
            ([("topic", topic.clone()), ("partition", led.id.index.to_string())], value(led))
        })
    };
    let help = "Offset of the first record";
    to.gauges(("partition_start_offset", help, None), each(|led| led.start))?;
    let help = "Offset after the last committed record";
    to.gauges(("partition_end_offset", help, None), each(|led| led.end))?;
    to.gauges(("partition_log", "Size of the leader's log", BYTES), each(|led| led.log_bytes))?;
    let help = "Leader partitions omitted from the per-partition metrics";
    to.gauge(("partitions_left_out", help, None), left_out as u64)
}
