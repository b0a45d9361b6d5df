//! The requests of classic members, and their responses.

use super::ClassicError;
use bytes::Bytes;
use ottla_proto::internal::v1::ClassicMemberValue;

/// Largest metadata of one member. It must fit into one batch with the group's assignments.
pub(super) const MAX_JOIN_BYTES: usize = 2 * 1024 * 1024;

/// Longest session, as in Kafka.
pub const MAX_SESSION_MS: u32 = 30 * 60 * 1_000;

/// A way to assign partitions, and what the member says about itself in it.
pub type Protocol = ottla_proto::internal::v1::ClassicProtocol;

pub(super) fn protocol_bytes(protocol: &Protocol) -> usize {
    size_of::<Protocol>() + protocol.name.len() + protocol.metadata.len()
}

#[derive(Clone, Debug)]
pub struct Join {
    /// Empty: it has none yet.
    pub member: String,
    /// An unused id, for a member without one.
    pub new_id: String,
    /// Whether the client joins twice, so that a member whose answer was lost is not waited for
    /// (KIP-394).
    pub knows_required_id: bool,
    /// Whether it can be the leader of a group that needs no assignment.
    pub knows_skipped_assignment: bool,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: u32,
    /// How long the member may take to join again.
    pub rebalance_timeout_ms: u32,
    pub protocol_type: String,
    /// In the member's order of preference.
    pub protocols: Vec<Protocol>,
    /// Whether a static member's metadata before and after a restart ask for the same. The bytes
    /// differ even then, because they include what the member owns.
    pub same_subscription: fn(&Bytes, &Bytes) -> bool,
}

impl Join {
    /// Checks the limits that do not depend on the group.
    pub(crate) fn validate(&self) -> Result<(), ClassicError> {
        if self.bytes() > MAX_JOIN_BYTES {
            return Err(ClassicError::Full);
        }
        match self.session_timeout_ms {
            1..=MAX_SESSION_MS => Ok(()),
            session => Err(ClassicError::InvalidSessionTimeout(session)),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let names = [&self.client_id, &self.protocol_type].into_iter().chain(&self.instance_id);
        names.map(String::len).chain(self.protocols.iter().map(protocol_bytes)).sum()
    }
}

/// The sender of a request, and the generation that it knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub generation: i32,
}

#[derive(Clone, Debug)]
pub struct Sync {
    pub member: Member,
    /// What the member takes the group's protocol type and protocol for, if it says so.
    pub protocol: (Option<String>, Option<String>),
    /// From the leader: the assignment of each member.
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug)]
pub struct Leave {
    /// Empty for a static member that somebody else removes.
    pub member: String,
    pub instance_id: Option<String>,
}

/// The response to a request that may wait for other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Joined(Joined),
    Synced(Synced),
}

/// A generation has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader: String,
    pub member: String,
    /// For the leader, which assigns.
    pub members: Vec<JoinedMember>,
    /// The leader came back, and everything stays as it is (KIP-814).
    pub skip_assignment: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: String,
    pub instance_id: Option<String>,
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

/// A group for people; without members for one that there is not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    pub state: State,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub member: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A group as the input of a conversion to the consumer protocol.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub is_stable: bool,
    pub generation: i32,
    pub protocol_type: String,
    /// Each member's id, latest join and assignment.
    pub members: Vec<(String, ClassicMemberValue, Bytes)>,
}
