//! Drives the state machines of `health`: measures this node's stalls, publishes its standing, and
//! makes an unfit controller resign.
//!
//! This task runs on the main runtime, like the handlers of heartbeats, so it stalls when they do.

use crate::context::Context;
use crate::health::sidelining::Arbiter;
use crate::health::standing::{Observation, Standing};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long a resigning controller waits for its successor before it tries again.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    let mut next_handover = Instant::now();
    while context.stop.run_until_cancelled(sleep_until(context.graces.probe())).await.is_some() {
        if tick(&context) && Instant::now() >= next_handover {
            context.warn("resigning as the controller: this node's disk or network is impaired");
            next_handover = Instant::now() + HANDOVER_TIMEOUT + context.slack();
            let task = Arc::clone(&context);
            context.tasks.spawn(async move {
                task.stop.run_until_cancelled(task.hand_over(next_handover)).await
            });
        }
    }
}

/// Returns whether this node should give up the leadership of the quorum.
fn tick(context: &Context) -> bool {
    let (image, roster, node) = (context.image(), context.roster(), context.options.node_id);
    let epoch = context.broker.borrow().epoch;
    let seen = Observation {
        applied: image.offset,
        is_unfenced: image
            .brokers
            .get(&node)
            .is_some_and(|it| Some(it.epoch) == epoch && !it.fenced),
        is_starved: !context.graces.own().is_zero(),
        slack_ms: roster.slack_ms,
    };
    let (standing, fitness) = {
        let mut check = context.self_check.lock();
        check.tick(&seen);
        context.graces.update_minimum(check.disk_grace_ms());
        (check.standing(node, &roster.voters, roster.slack_ms), check.fitness())
    };
    if *context.standing.borrow() != standing {
        match &standing {
            Standing::Starting => {}
            Standing::Connected => tracing::info!("this node is in contact with the controller"),
            Standing::NoQuorum => tracing::warn!("the cluster has no controller"),
            Standing::CutOff => tracing::warn!("this node is cut off, and turns clients away"),
            Standing::Sidelined(why) => tracing::warn!("this node has given up its roles: {why}"),
        }
        context.standing.send_replace(standing);
    }
    let leads = context.quorum.borrow().leader == Some(node);
    let mut arbiter = context.arbiter.lock();
    if !leads {
        *arbiter = Arbiter::default();
        return false;
    }
    // Its own heartbeats wait while the controller does.
    arbiter.receive(node, fitness);
    arbiter.tick(&roster);
    arbiter.count_dependents(&image);
    arbiter.should_resign(&roster)
}
