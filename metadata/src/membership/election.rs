//! Raft's election timer and leader lease, with timeouts that include the grace (see `health`).
//!
//! openraft's own are fixed at startup, and its leader accepts no write once the lease has expired.
//! Starved nodes could then never fence a frozen one. So openraft gets the longest possible lease, and
//! this module enforces the current one. Neither affects safety: reads do not rely on the lease.

use crate::context::Context;
use crate::quorum::MetadataRaft;
use crate::quorum::types::{LogId, TypeConfig, Vote};
use openraft::Instant as _;
use openraft::errors::RaftError;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use ottla_proto::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

type Result<T> = std::result::Result<T, RaftError<TypeConfig>>;

/// No node has this id.
const NOBODY: u64 = 0;

struct VoteState {
    vote: Vote,
    /// Time since the vote changed or its leader was heard.
    age: Duration,
    last: Option<LogId>,
    leads: bool,
    /// It is the only voter, and has not started to campaign.
    is_only_voter: bool,
}

impl VoteState {
    async fn of(raft: &MetadataRaft) -> Result<Self> {
        raft.with_raft_state(|state| Self {
            vote: *state.vote_ref(),
            age: state.vote_last_modified().map_or(Duration::MAX, |at| at.elapsed()),
            last: state.log_ids.last().copied(),
            leads: state.server_state.is_leader(),
            is_only_voter: state.server_state.is_follower()
                && state.membership_state.effective().voter_ids().count() == 1,
        })
        .await
        .map_err(Into::into)
    }

    /// For how long after the last contact the leader, or the candidate, is not challenged.
    fn lease(&self, context: &Context) -> Duration {
        let leader = NodeId(self.vote.leader_id().node_id);
        let grace = context.graces.for_node(leader);
        // A vote from before this process started has no lease.
        match self.vote.is_committed() && context.last_leader.silence_of(leader).is_some() {
            true => context.options.timings.election_max + grace,
            false => grace / 2,
        }
    }
}

/// Whether a majority has acknowledged this node's leadership recently.
pub(crate) fn holds_lease(context: &Context) -> bool {
    let lease = context.options.timings.election_max + context.slack();
    context.quorum_silence().is_some_and(|silence| silence < lease)
}

/// Responds to a vote request or, unless `is_binding`, to a pre-vote request.
pub(crate) async fn vote(
    context: &Context,
    raft: &MetadataRaft,
    request: VoteRequest<TypeConfig>,
    is_binding: bool,
) -> Result<VoteResponse<TypeConfig>> {
    let state = VoteState::of(raft).await?;
    let has_leader = match state.leads {
        true => holds_lease(context),
        false => state.vote.is_committed() && state.age < state.lease(context),
    };
    if is_binding && (request.leadership_transfer || !has_leader) {
        // The flag only makes openraft ignore its own lease.
        return raft.vote(VoteRequest { leadership_transfer: true, ..request }).await;
    }
    let would_grant =
        !has_leader && request.last_log_id >= state.last && request.vote >= state.vote;
    Ok(VoteResponse::new(state.vote, state.last, would_grant))
}

/// Campaigns whenever the leader is silent, until the node shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    let Some(raft) = context.raft.get() else { return };
    // `startup` reports that Raft has stopped.
    let _stopped = context.stop.run_until_cancelled(campaign_on_timeout(&context, raft)).await;
}

async fn campaign_on_timeout(context: &Context, raft: &MetadataRaft) -> Result<()> {
    let (timings, mut quorum) = (context.options.timings, context.quorum.subscribe());
    let draw = || rand::random_range(timings.election_min..timings.election_max);
    let mut timeout = draw();
    while quorum.wait_for(|status| status.may_campaign).await.is_ok() {
        let state = VoteState::of(raft).await?;
        let left = (state.lease(context) + timeout).saturating_sub(state.age);
        if state.leads {
            sleep(timeout).await;
        } else if left.is_zero() || state.is_only_voter {
            // A transfer to another node ends openraft's lease, which would prevent the pre-vote.
            let transfer = TransferLeaderRequest::new(state.vote, NOBODY, None);
            let _always_ok = raft.handle_transfer_leader(transfer).await?;
            raft.trigger().elect(true).await?;
            timeout = draw();
            sleep(timeout).await;
        } else {
            sleep(left.min(timings.election_max)).await;
        }
    }
    Ok(())
}
