//! The topics that belong to the nodes.

#[cfg(feature = "grpc")]
use crate::v1::Coverage;

/// The topic that stores consumer groups. Nodes have it created when it is first needed. It cannot
/// grow: the number of partitions decides which one stores a group.
pub const GROUPS_TOPIC: &str = "__consumer_offsets";

/// The topic that stores transactions. As the one for groups it is created when it is first needed,
/// and cannot grow.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topic with who was refused what, and with administrative changes.
pub const AUDIT_TOPIC: &str = "__ottla_audit";

/// The topic that stores share groups, as the others are stored.
pub const SHARES_TOPIC: &str = "__share_group_state";

/// The schema registry's topic. It is not internal, so that backups, mirrors and the bucket copy it.
pub const SCHEMAS_TOPIC: &str = "_ottla_schemas";

/// The topics that store the coordinators' state.
pub const COORDINATOR_TOPICS: [&str; 3] = [GROUPS_TOPIC, TRANSACTIONS_TOPIC, SHARES_TOPIC];

/// Begins all others. Programs have topics that begin with two underscores.
const PREFIX: &str = "__ottla";

/// Of the temporary topics and groups of `ottla cluster check`.
pub const CHECK_PREFIX: &str = "ottla-check-";

/// When a check created this topic or group, in seconds since the Unix epoch. `None` for other names.
#[must_use]
pub fn check_started_at(name: &str) -> Option<u64> {
    let mut parts = name.strip_prefix(CHECK_PREFIX)?.split('-');
    let (time, id) = (parts.next()?.parse().ok()?, parts.next()?);
    (id.len() == 32 && id.bytes().all(|it| it.is_ascii_hexdigit())).then_some(time)
}

/// Whether only nodes create, write and delete the topic.
#[must_use]
pub fn is_internal_topic(name: &str) -> bool {
    COORDINATOR_TOPICS.contains(&name) || name.starts_with(PREFIX)
}

/// Returns the partition of a coordinator's topic that stores a key. The hash is FNV-1a.
#[must_use]
pub fn coordinator_partition(key: &str, partitions: u32) -> u32 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    key.as_bytes().iter().fold(0x811c_9dc5, step) % partitions.max(1)
}

/// Returns a partition that none of the nodes' listings covers. Older releases report no coverage, and
/// their listings are assumed to be complete.
#[cfg(feature = "grpc")]
pub fn uncovered_partition<'a>(
    listings: impl IntoIterator<Item = Option<&'a Coverage>>,
) -> Option<u32> {
    let listings: Vec<_> = listings.into_iter().collect::<Option<_>>()?;
    let total = listings.iter().map(|it| it.total).max().unwrap_or(1);
    (0..total).find(|index| listings.iter().all(|it| !it.partitions.contains(index)))
}

#[cfg(test)]
#[cfg(feature = "grpc")]
mod tests {
    use super::*;

    #[test]
    fn listings_must_cover_every_partition() {
        let [a, b] = [vec![0, 2], vec![1, 2]].map(|partitions| Coverage { partitions, total: 3 });
        assert_eq!(uncovered_partition([Some(&a), Some(&b)]), None);
        assert_eq!(uncovered_partition([Some(&a), Some(&Coverage::default())]), Some(1));
        assert_eq!(uncovered_partition([Some(&Coverage::default())]), None);
        assert_eq!(uncovered_partition([Some(&a), None]), None);
        assert_eq!(uncovered_partition([]), Some(0));
    }
}
