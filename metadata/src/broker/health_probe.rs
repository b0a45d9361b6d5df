//! Probes this node's health, and suspends Raft's election timer during the leader's grace.
//!
//! openraft's timeouts are fixed at startup, so the timer is switched off instead of extended. An
//! early election does not use the timer: a dead leader is still replaced immediately.
//!
//! This task runs on the main runtime, like the handlers of heartbeats, so it stalls when they do.

use crate::context::Context;
use std::sync::Arc;

/// Runs until the node shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    let Some(raft) = context.raft.get() else { return };
    let mut quorum = context.quorum.subscribe();
    loop {
        let due = context.graces.probe();
        let (leader, may_campaign) = {
            let status = quorum.borrow_and_update();
            (status.leader, status.may_campaign)
        };
        let in_grace = leader.is_some_and(|leader| {
            let grace = context.graces.for_node(leader);
            let timeout = context.options.timings.election_max + grace;
            let silence = context.last_leader.silence_of(leader);
            !grace.is_zero() && silence.is_some_and(|silence| silence < timeout)
        });
        raft.runtime_config().elect(may_campaign && !in_grace);
        tokio::select! {
            biased;
            () = context.stop.cancelled() => return,
            () = tokio::time::sleep_until(due) => {}
            _ = quorum.changed() => {}
        }
    }
}
