//! Pings every other broker, to find broken or congested links, and to learn whether the others have a controller.

use crate::context::Context;
use crate::context::controller_connection::{Client, connect};
use crate::health::standing::PingResult;
use crate::image::Broker;
use crate::quorum::types::Peer;
use futures::future::join_all;
use ottla_proto::internal::v1::{PingRequest, PingResponse};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::Code;

const INTERVAL: Duration = Duration::from_secs(1);
const PADDING: &[u8] = &[0; 1500];

/// Runs until the node shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    context.stop.run_until_cancelled(ping_forever(&context)).await;
}

async fn ping_forever(context: &Context) {
    let (mut ticks, mut clients) = (interval(INTERVAL), BTreeMap::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let image = context.image();
        context.self_check.lock().peers.retain(|node, _| image.brokers.contains_key(node));
        let mut pings = Vec::new();
        for peer in image.brokers.values().filter(|it| it.node_id != context.options.node_id) {
            let client = clients.remove(&peer.epoch);
            pings.push(async move {
                let pinged = timeout(INTERVAL + context.slack(), ping(context, peer, client)).await;
                let (result, client) = pinged.unwrap_or((PingResult::TimedOut, None));
                context.self_check.lock().pinged(peer.node_id, result, peer.fenced);
                Some((peer.epoch, client?))
            });
        }
        clients = join_all(pings).await.into_iter().flatten().collect();
    }
}

/// Also returns the connection, if it works.
async fn ping(
    context: &Context,
    peer: &Broker,
    client: Option<Client>,
) -> (PingResult, Option<Client>) {
    let (network, address) =
        (&context.options.network, Peer { host: peer.host.clone(), port: peer.port });
    let client = match client {
        Some(client) => Ok(client),
        None => {
            let grace = INTERVAL + context.slack();
            connect(network, context.identity.cluster(), peer.node_id, &address, grace).await
        }
    };
    if let Ok(mut client) = client {
        let due = Instant::now() + network.round_trip();
        let request = PingRequest { node_id: context.options.node_id.0, padding: PADDING.into() };
        let response = match client.ping(request).await {
            Ok(response) => Some(response.into_inner()),
            // An older release.
            Err(status) => (status.code() == Code::Unimplemented)
                .then_some(PingResponse { has_controller: true, has_slow_disk: false }),
        };
        if let Some(PingResponse { has_controller, has_slow_disk }) = response {
            context.graces.ping_responded(peer.node_id, due.elapsed());
            return (PingResult::Responded { has_controller, has_slow_disk }, Some(client));
        }
    }
    match network.connect(&address.host, address.port).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => (PingResult::Refused, None),
        _ => (PingResult::Failed, None),
    }
}
