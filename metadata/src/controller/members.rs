//! Checks whether the voters of the metadata quorum may change, from what the quorum's leader
//! sees. A change that needs more live voters than there are is refused: it would start and
//! never complete.
//!
//! Nodes get a vote on an operator's request only. A fourth voter makes a quorum of three
//! slower and no safer, and only operators know which machines are meant to vote.
//!
//! Not its job: the membership change itself, which is Raft's, and its consequences for
//! brokers and directories (`voters`).

use crate::image::Image;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Most voters of the quorum. More would make each commit slower and the cluster no safer.
pub const MAX_VOTERS: usize = 5;

/// Number of log entries that a node may lack and still count as caught up: one append, which
/// takes a round trip.
pub const MAX_MEMBER_LAG: u64 = 512;

/// State of the quorum, as seen by its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The node that leads the quorum.
    pub leader: NodeId,
    /// Whether a membership change is under way.
    pub changing: bool,
    /// Index of the last entry of the leader's log.
    pub last: u64,
    /// Voters and learners, by node id.
    pub members: BTreeMap<NodeId, Member>,
}

/// State of a member, as seen by the quorum's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// Whether it has a vote.
    pub voter: bool,
    /// Index of the last entry that it is known to have.
    pub matched: Option<u64>,
    /// Whether the leader has heard from it recently.
    pub up: bool,
}

impl Quorum {
    /// Ids of the voters.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| member.voter).map(|(id, _)| *id).collect()
    }

    /// Number of entries that a member lacks, as far as the leader knows.
    #[must_use]
    pub fn lag(&self, node: NodeId) -> u64 {
        let member = self.members.get(&node);
        let matched = member.and_then(|member| member.matched).unwrap_or(0);
        if node == self.leader { 0 } else { self.last.saturating_sub(matched) }
    }

    fn is_up(&self, node: NodeId) -> bool {
        node == self.leader || self.members.get(&node).is_some_and(|member| member.up)
    }

    /// One change at a time, and only if a majority of both the old and the new voters is up:
    /// both have to agree.
    fn check_change(&self, after: &BTreeSet<NodeId>) -> Result<(), ApiError> {
        if self.changing {
            let what =
                "another quorum membership change is in progress; only one can run at a time";
            return Err(ApiError::new(ErrorReason::MembershipChangeRunning, what));
        }
        [&self.voters(), after].into_iter().try_for_each(|voters| self.check_majority(voters))
    }

    fn check_majority(&self, voters: &BTreeSet<NodeId>) -> Result<(), ApiError> {
        let up = voters.iter().filter(|node| self.is_up(**node)).count();
        let needed = voters.len() / 2 + 1;
        if up >= needed {
            return Ok(());
        }
        let down: Vec<String> =
            voters.iter().filter(|node| !self.is_up(**node)).map(NodeId::to_string).collect();
        let message = format!(
            "of {} voters, {needed} must be up, but only {up} are: start node {} first",
            voters.len(),
            down.join(" and node ")
        );
        let error = ApiError::new(ErrorReason::TooFewVoters, message);
        Err(error.with("up", up).with("needed", needed))
    }
}

/// Checks whether a learner may become a voter. False: it is one already.
///
/// # Errors
/// The reason why it may not, or not now.
pub fn check_promotion(quorum: &Quorum, image: &Image, node: NodeId) -> Result<bool, ApiError> {
    let mut voters = quorum.voters();
    let known = image.voter_directories.contains_key(&node);
    let Some(member) = quorum.members.get(&node).filter(|member| member.voter || known) else {
        return Err(unknown(node));
    };
    if member.voter {
        return Ok(false);
    }
    if voters.len() >= MAX_VOTERS {
        let message = format!(
            "the quorum has {} voters and the limit is {MAX_VOTERS}; node {node} can still serve \
             as a broker",
            voters.len()
        );
        return Err(ApiError::invalid(message));
    }
    let lag = quorum.lag(node);
    if !member.up || lag > MAX_MEMBER_LAG {
        let state = if member.up { "is up" } else { "has not responded recently" };
        let message = format!(
            "node {node} {state} and is {lag} entries behind the metadata log; a voter must be up \
             and at most {MAX_MEMBER_LAG} entries behind"
        );
        return Err(ApiError::new(ErrorReason::LearnerBehind, message).with("lag", lag));
    }
    voters.insert(node);
    quorum.check_change(&voters)?;
    Ok(true)
}

/// Checks whether a node may leave the quorum, dead or alive. True: it is a voter.
///
/// # Errors
/// The reason why it may not, or not now.
pub fn check_departure(quorum: &Quorum, node: NodeId) -> Result<bool, ApiError> {
    let mut voters = quorum.voters();
    if !voters.remove(&node) {
        return Ok(false);
    }
    if voters.is_empty() {
        let message = format!("node {node} is the only voter: add another one first");
        return Err(ApiError::new(ErrorReason::TooFewVoters, message));
    }
    quorum.check_change(&voters)?;
    Ok(true)
}

/// Checks that a node's process is gone, so that its data directory can be given up.
///
/// # Errors
/// NODE_IN_USE while it runs.
pub fn check_gone(quorum: &Quorum, image: &Image, node: NodeId) -> Result<(), ApiError> {
    let active = image.brokers.get(&node).is_some_and(|broker| !broker.fenced);
    if !active && !quorum.is_up(node) {
        return Ok(());
    }
    let message = format!("node {node} is running: stop it first");
    Err(ApiError::new(ErrorReason::NodeInUse, message))
}

/// The error UNKNOWN_NODE, with advice.
#[must_use]
pub fn unknown(node: NodeId) -> ApiError {
    let message = format!(
        "node {node} is not part of this cluster: `ottla cluster info` lists its nodes; start a \
         new node before adding it"
    );
    ApiError::new(ErrorReason::UnknownNode, message)
}
