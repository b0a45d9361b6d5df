//! What a node knows about its quorum, and about itself as a broker.

use ottla_proto::{BrokerEpoch, NodeId};
use std::fmt;

/// The metadata quorum as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The last known Raft leader: the active controller, or about to become it. It stays
    /// until there is another, so it may be stale on a follower that is cut off or whose
    /// leader just died. A leader that no majority has answered for one and a half election
    /// timeouts reports `None`.
    pub leader: Option<NodeId>,
    /// Current Raft term.
    pub term: u64,
    /// Voters, in order. During a membership change: the old and the new ones.
    pub voters: Vec<NodeId>,
    /// Learners, which follow the quorum without a vote, in order.
    pub learners: Vec<NodeId>,
    /// Why this node neither votes nor campaigns. Briefly set after every start, also on learners.
    pub abstention: Option<Abstention>,
    /// Whether this node may be elected: it does not abstain, and has the entry it was admitted at.
    pub may_campaign: bool,
    /// Whether the controller of *this* node is the active one.
    pub active_here: bool,
}

impl QuorumStatus {
    /// Whether the node has found no damage in its metadata, and waits for a quorum to form.
    #[must_use]
    pub fn is_intact_without_leader(&self) -> bool {
        match self.abstention {
            None => self.leader.is_none(),
            Some(Abstention::AwaitingVoters { damaged, .. }) => !damaged,
            Some(_) => false,
        }
    }
}

/// Why a node takes no part in elections. `damaged` means that it lost entries or its vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Abstention {
    /// It has not contacted the other voters yet, or they have not admitted it.
    Starting,
    /// Too few voters have responded to show which entries it needs.
    AwaitingVoters { damaged: bool, missing: Vec<NodeId> },
    /// Another voter has entries that it lacks.
    CatchingUp { damaged: bool },
    /// No voter has an entry that is known to be committed. This needs an operator.
    CommittedEntriesLost,
    /// It has the data of a cluster but no metadata, and no quorum has admitted it.
    MetadataMissing,
}

impl fmt::Display for Abstention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::AwaitingVoters { damaged: true, .. } | Self::CatchingUp { damaged: true } =
            self
        {
            f.write_str("its metadata was damaged or restored, and ")?;
        }
        match self {
            Self::Starting => f.write_str("it is starting"),
            Self::AwaitingVoters { missing, .. } => {
                let nodes = Vec::from_iter(missing.iter().map(NodeId::to_string));
                write!(f, "it is waiting to compare logs with node {}", nodes.join(" and node "))
            }
            Self::CatchingUp { .. } => f.write_str("it is catching up with the other voters"),
            Self::MetadataMissing => f.write_str(
                "METADATA_LOST: it has data but no metadata, and waits for its cluster instead of \
                 founding a new one; if no voter has the metadata, see docs/recovery.md",
            ),
            Self::CommittedEntriesLost => f.write_str(
                "METADATA_LOST: no voter has all committed metadata; see docs/recovery.md",
            ),
        }
    }
}

/// This node's state as a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerStatus {
    /// Epoch of its registration, once it has one.
    pub epoch: Option<BrokerEpoch>,
    /// Whether it is fenced, according to the last heartbeat's answer. Also true before the
    /// registration.
    pub fenced: bool,
    /// Whether the controller permitted it to stop.
    pub may_stop: bool,
}

impl Default for BrokerStatus {
    fn default() -> Self {
        Self { epoch: None, fenced: true, may_stop: false }
    }
}
