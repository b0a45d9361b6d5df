//! Finds out whether a broker's process is dead. A *refused* connection is proof: nothing
//! listens on that port. Silence or an accepted connection proves nothing. Fencing on proof is
//! always safe, because epochs protect the data; the check only has to be fast.

use crate::context::Context;
use crate::controller::Command;
use ottla_proto::{BrokerEpoch, NodeId};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Pauses before each attempt, in milliseconds. After a kill, the streams may break a moment
/// before the port is closed.
const PAUSES_MS: [u64; 5] = [0, 10, 20, 50, 150];

/// Longest wait for one connection. A refusal takes only a round trip.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(300);

/// Probes the broker in the background, and has it fenced if it is dead.
pub(crate) fn start(context: &Arc<Context>, node_id: NodeId, epoch: BrokerEpoch) {
    let task = Arc::clone(context);
    context.tasks.spawn(async move {
        tokio::select! {
            () = task.stop.cancelled() => {}
            () = probe(&task, node_id, epoch) => {}
        }
    });
}

async fn probe(context: &Context, node_id: NodeId, epoch: BrokerEpoch) {
    for pause in PAUSES_MS {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let image = context.image();
        let Some(broker) = image.brokers.get(&node_id) else { return };
        if broker.fenced
            || broker.epoch != epoch
            || context.heartbeat_streams.is_open(node_id, epoch)
        {
            return;
        }
        let connect = context.options.network.connect(&broker.host, broker.port);
        match tokio::time::timeout(ATTEMPT_TIMEOUT, connect).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                tracing::info!(%node_id, %epoch, "the broker's process has exited");
                context
                    .local_controller
                    .notify(Command::BrokerGone { node_id, broker_epoch: epoch });
                return;
            }
            Ok(_) | Err(_) => {}
        }
    }
}
