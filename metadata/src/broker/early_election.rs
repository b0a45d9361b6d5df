//! Starts an election without waiting for the timeout when the quorum's leader is known to be
//! dead: its heartbeat stream broke, and its host refuses connections.
//!
//! Raft itself knows only silence. A follower honours the leader's lease and then waits for
//! its own timeout, half a second in all. With proof it may act as in a leadership transfer:
//! campaign at once, with a vote request that others grant although the lease has not expired.
//! The candidate still needs an up-to-date log and a majority, so this is safe. Leases only
//! serve reads that are not made here.
//!
//! A node that cannot reach a live leader does not depose it again and again: without a stream
//! that worked there is no proof.

use crate::context::Context;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use ottla_proto::NodeId;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Pauses before each attempt, in milliseconds. The stream may break a moment before the port
/// is closed. Later attempts would be too close to the election timeout to help.
const PAUSES_MS: [u64; 4] = [0, 10, 20, 40];

/// Longest wait for one connection. A refusal takes only a round trip.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// Checks in the background whether `leader` is dead, and campaigns if it is.
pub(crate) fn start(context: &Arc<Context>, leader: NodeId) {
    let task = Arc::clone(context);
    context.tasks.spawn(async move {
        tokio::select! {
            () = task.stop.cancelled() => {}
            () = succeed(&task, leader) => {}
        }
    });
}

async fn succeed(context: &Context, leader: NodeId) {
    let Some(peer) = context.addresses.of(leader) else { return };
    for pause in PAUSES_MS {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        if context.quorum.borrow().leader != Some(leader) {
            return;
        }
        let connect = context.options.network.connect(&peer.host, peer.port);
        match tokio::time::timeout(ATTEMPT_TIMEOUT, connect).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return campaign(context, leader).await;
            }
            Ok(_) | Err(_) => {}
        }
    }
}

async fn campaign(context: &Context, leader: NodeId) {
    let Some(raft) = context.raft.get() else { return };
    let vote = raft.metrics().borrow_watched().vote;
    if !vote.is_committed() || vote.leader_id().node_id != leader.0 {
        return;
    }
    // A manually triggered election in openraft would let a learner stand too.
    let may = {
        let quorum = context.quorum.borrow();
        quorum.may_campaign && quorum.voters.contains(&context.options.node_id)
    };
    if !may {
        return;
    }
    tracing::info!(%leader, "the quorum leader is gone; starting an election");
    let transfer = TransferLeaderRequest::new(vote, context.options.node_id.0, None);
    match raft.handle_transfer_leader(transfer).await {
        Ok(Ok(())) => {}
        // The election timeout will start one instead.
        Ok(Err(error)) => tracing::debug!(%error, "no campaign"),
        Err(error) => tracing::debug!(%error, "no campaign"),
    }
}
