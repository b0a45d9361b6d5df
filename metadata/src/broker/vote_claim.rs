//! A learner that its own configuration lists as a voter asks for its vote.

use crate::active_controller::administration::Call;
use crate::active_controller::client;
use crate::context::Context;
use crate::status::QuorumStatus;
use ottla_proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of one attempt: long enough for an election.
const ASKED_WITHIN: Duration = Duration::from_secs(1);

const PAUSE: Duration = Duration::from_secs(1);

/// Asks for this node's vote as soon as it has caught up: after its disk was replaced, or when
/// it is added to a cluster on purpose. Does nothing if the node is not a configured voter.
pub(crate) async fn run(context: Arc<Context>) {
    let node = context.options.node_id;
    if !context.addresses.configured.contains_key(&node.0) {
        return;
    }
    let mut quorum = context.quorum.subscribe();
    loop {
        let learns = |s: &QuorumStatus| s.may_campaign && s.learners.contains(&node);
        tokio::select! {
            () = context.stop.cancelled() => return,
            status = quorum.wait_for(learns) => if status.is_err() { return },
        }
        let call = Call::AddVoter(v1::AddVoterRequest { node_id: node.0 });
        let asked = client::administer(&context, call, None, Instant::now() + ASKED_WITHIN);
        if let Err(error) = asked.await {
            tracing::info!(%error, "this node is not a voter in the metadata quorum yet");
        }
        tokio::select! {
            () = context.stop.cancelled() => return,
            () = tokio::time::sleep(PAUSE) => {}
        }
    }
}
