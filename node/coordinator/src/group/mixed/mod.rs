//! Mixed groups: members of the classic and the consumer protocol in one group, during a rolling
//! migration in either direction (KIP-848).
//!
//! A group's members are always in exactly one core. While one of them uses the consumer protocol,
//! all are in [`super::consumer`], whose reconciliation keeps every partition with one owner:
//!
//! | classic request | meaning in a mixed group |
//! |---|---|
//! | JoinGroup | a heartbeat with the owned partitions; the generation is the member's epoch |
//! | SyncGroup | reads the member's assignment; no member is the leader |
//! | Heartbeat | renews the session, and requests a rejoin if the member has a step to take |
//!
//! An eager member owns nothing when it rejoins. A cooperative one learns from its assignment what
//! to revoke, and rejoins afterwards.
//!
//! A conversion moves all members to the other core in one atomic write. Unlike Kafka, it waits
//! until the group is stable: every member's partitions are then known, all members share one
//! generation, and no request is waiting.

mod conversion;
mod metadata;
mod requests;
#[cfg(test)]
mod tests;

pub(super) use conversion::{downgrade, upgrade};
pub(super) use requests::{committer, heartbeat, is_consumer_group, join, leave, sync};
