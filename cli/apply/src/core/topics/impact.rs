//! Which changes of a topic destroy or move records, and how many.

use super::file::shown;
use crate::core::plan::{Extent, Field, Impact, differences};
use crate::core::state::{Options, State};
use ottla_metadata::records::{ConfigError, TopicConfig};
use ottla_proto::v1;

/// What can be declared of a topic.
pub(crate) struct Shape {
    pub(crate) partitions: u32,
    pub(crate) factor: u32,
    pub(crate) options: Options,
}

impl Shape {
    pub(super) fn fields(&self) -> Options {
        let counts = [("partitions", self.partitions), ("replication_factor", self.factor)]
            .into_iter()
            .filter(|it| it.1 > 0);
        self.options
            .iter()
            .map(|(name, it)| (name.clone(), shown(name, it)))
            .chain(counts.map(|it| (it.0.to_owned(), it.1.to_string())))
            .collect()
    }
}

pub(crate) fn compare_shapes(
    state: &State,
    old: &Shape,
    new: &Shape,
) -> Result<(Vec<Field>, Vec<Impact>), ConfigError> {
    let mut fields = Vec::from_iter(differences(&old.fields(), &new.fields()));
    let (before, after) = (state.in_force(&old.options)?, state.in_force(&new.options)?);
    for Field { name, old, new } in &mut fields {
        let default = |config: &TopicConfig| {
            config
                .entries()
                .find(|it| it.0 == name)
                .map(|it| format!("{} (default)", shown(name, &it.1)))
        };
        (*old, *new) =
            (old.take().or_else(|| default(&before)), new.take().or_else(|| default(&after)));
    }

    let lowered =
        |old: Option<u64>, new: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
    let compaction_lag =
        |it: &TopicConfig| it.cleanup_policy.compacts().then_some(it.min_compaction_lag_ms);
    let (kept, keeps) = (before.total_retention(), after.total_retention());
    let all_if = |applies: bool| applies.then_some(Extent::All);
    let impacts = [
        (
            "records expire earlier; today that deletes",
            lowered(kept.ms, keeps.ms).map(Extent::OlderThanMs),
        ),
        (
            "partitions keep fewer bytes; today that deletes",
            lowered(kept.bytes, keeps.bytes).map(Extent::BeyondBytes),
        ),
        (
            "compaction keeps only the latest value of each key among",
            all_if(lowered(compaction_lag(&before), compaction_lag(&after)).is_some()),
        ),
        (
            "compaction removes tombstones earlier among",
            all_if(
                after.cleanup_policy.compacts()
                    && after.delete_retention_ms < before.delete_retention_ms,
            ),
        ),
        (
            "turning tiered storage off deletes",
            (before.remote_storage_enable && !after.remote_storage_enable)
                .then_some(Extent::OnlyInBucket),
        ),
        (
            "an unclean election can lose any of",
            all_if(after.unclean_leader_election_enable && !before.unclean_leader_election_enable),
        ),
        (
            "keys move to other partitions, so new records are not ordered after the existing",
            all_if(
                new.partitions > old.partitions || before.key_partitioner != after.key_partitioner,
            ),
        ),
        ("each new replica copies up to", all_if(new.factor > old.factor)),
    ];
    Ok((fields, impacts.into_iter().filter_map(|(text, extent)| Some((text, extent?))).collect()))
}

/// Sizes assume that a partition's records are equally large.
pub(crate) fn amount(extent: Extent, logs: &[v1::PartitionLog], partitions: u32) -> String {
    let (mut all, mut affected, mut bytes, mut unknown) = (0, 0, 0.0, partitions);
    for log in logs {
        let records = log.high_watermark.saturating_sub(log.log_start_offset);
        let size = log
            .tiering
            .as_ref()
            .map_or(0, |it| it.remote_bytes + it.upload_lag_bytes)
            .max(log.log_bytes);
        let record_bytes = size as f64 / records.max(1) as f64;
        let count = match (extent, log.records_since) {
            (Extent::All, _) => records,
            (Extent::OlderThanMs(_), None) => continue,
            (Extent::OlderThanMs(_), Some(newer)) => records.saturating_sub(newer),
            (Extent::BeyondBytes(limit), _) => {
                records.min((size.saturating_sub(limit) as f64 / record_bytes) as u64)
            }
            (Extent::OnlyInBucket, _) => log
                .tiering
                .as_ref()
                .map_or(0, |it| it.local_start_offset.saturating_sub(log.log_start_offset)),
        };
        (all, affected, bytes, unknown) = (
            all + records,
            affected + count,
            bytes + count as f64 * record_bytes,
            unknown.saturating_sub(1),
        );
    }
    let part = if extent == Extent::All { String::new() } else { format!("up to {affected} of ") };
    let rest = if unknown == 0 {
        String::new()
    } else {
        format!(", and an unknown number in {unknown} of {partitions} partitions")
    };
    format!("{part}{all} records (about {:.1} MB){rest}", bytes / 1e6)
}
