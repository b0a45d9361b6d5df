//! What a leader checks of a batch's keys. None of it is stored.

use ottla_proto::{LeaderEpoch, Offset, TopicId};

/// What must hold at the end of the log for a batch to be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// The topic and the leadership in which the keys were looked up.
    pub topic: TopicId,
    pub epoch: LeaderEpoch,
    /// The expected log end offset.
    pub end: Option<Offset>,
    pub keys: Vec<KeyCondition>,
}

/// The expected version of a key. The index is searched beforehand, so that an append reads no file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCondition {
    /// From `Shared::hash_key`.
    pub hash: KeyHash,
    pub expected: Option<Offset>,
    /// The key's last record below `indexed_to`.
    pub indexed: Option<Offset>,
    pub indexed_to: Offset,
}

/// 128 bits of SipHash with a secret key, so that nobody can construct a collision.
pub type KeyHash = (u64, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyChecks {
    /// The partition count for which all keys are known to be in the right partition.
    pub(crate) partitions: Option<u32>,
    /// The offset delta and the hash of each key, unless they would take too much memory.
    pub(crate) hashes: Option<Vec<(u32, KeyHash)>>,
    pub(crate) conditions: Option<Conditions>,
}
