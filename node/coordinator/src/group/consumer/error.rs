//! Why a group refused something. Nothing was changed then.

use crate::group::consumer::ids::MemberId;

/// Refusals, by what the caller can do about them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The request itself is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The subscription's pattern is not a valid one.
    #[error("invalid pattern: {why}")]
    InvalidPattern {
        /// What the parser says.
        why: String,
    },
    /// No group of this name has members or offsets.
    #[error("the group does not exist")]
    UnknownGroup,
    /// It never joined, has left, or was silent for too long: join again, with epoch 0.
    #[error("unknown member {0}; rejoin the group with epoch 0")]
    UnknownMember(MemberId),
    /// The member's epoch is another: give everything up and join again.
    #[error("the member epoch is {expected}, but the request has {got}; rejoin the group")]
    FencedMemberEpoch {
        /// The epoch that the group has for it.
        expected: u32,
        /// The epoch in its request.
        got: u32,
    },
    /// The heartbeat arrived after a later one.
    #[error("the member's heartbeat {got} arrived after heartbeat {last}")]
    Overtaken {
        /// Number of the later one.
        last: u64,
        /// Number of this one.
        got: u64,
    },
    /// A commit under an earlier epoch: send a heartbeat first.
    #[error("the member epoch is {expected}, but the commit has {got}")]
    StaleMemberEpoch {
        /// The member's epoch.
        expected: u32,
        /// The epoch in the commit.
        got: u32,
    },
    /// Another live member has this instance id.
    #[error("instance {instance_id} is in use by member {member}, which has not left")]
    UnreleasedInstance {
        /// The name both use.
        instance_id: String,
        /// The member that has it.
        member: MemberId,
    },
    /// Another member has taken over this instance id.
    #[error("instance {instance_id} now belongs to another member")]
    FencedInstance {
        /// The name both use.
        instance_id: String,
    },
    /// Only possible for a group without members.
    #[error("the group has members: {members}")]
    NotEmpty {
        /// How many it has.
        members: usize,
    },
    /// The group has classic members, and cannot be converted.
    #[error("cannot join a classic group with the consumer protocol: {0}")]
    Incompatible(String),
    /// A classic group is converted only between rebalances.
    #[error("the group's classic members are rebalancing; retry")]
    Rebalancing,
    /// The group has as many members as it may.
    #[error("the group has reached its limit of {limit} members")]
    Full {
        /// Most members of a group.
        limit: usize,
    },
    /// There is no such partition.
    #[error("partition {partition} of topic {topic} does not exist")]
    UnknownPartition {
        /// The topic's name in the request.
        topic: String,
        /// An index that the topic does not have.
        partition: u32,
    },
    /// Too much metadata for one offset, or for all of a commit.
    #[error("metadata of {got} bytes exceeds the limit of {limit} for {with}")]
    MetadataTooLarge {
        /// Its length in bytes.
        got: usize,
        /// The limit in bytes.
        limit: usize,
        /// Whether the limit is an offset's or a commit's.
        with: &'static str,
    },
    /// More records than can be written at once.
    #[error(
        "this would change {got} bytes of group state, but the limit for one write is {limit}; \
         use fewer members or fewer topics"
    )]
    TooLarge {
        /// Their length in bytes.
        got: usize,
        /// The limit in bytes.
        limit: usize,
    },
}
