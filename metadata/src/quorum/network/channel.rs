//! Sets up connections to other nodes, with their timeouts. Raft, the broker's heartbeats and
//! forwarded calls each have their own.

use crate::quorum::types::Peer;
use ottla_host::{ChannelOptions, ConnectError, Network};
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// Longest wait for a TCP connection. A live host answers in a round trip; a
/// dead one must not hold up an election or a heartbeat.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Interval of HTTP/2 pings, also on idle connections. They reveal a host that vanished
/// silently, which TCP would notice only after minutes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Longest wait for the answer to a ping before the connection is dropped.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(1);

fn options(grace: Duration) -> ChannelOptions {
    ChannelOptions::new(CONNECT_TIMEOUT + grace)
        .keep_alive(KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT + grace)
}

/// A separate connection to `peer`, made on first use and again after it broke. If it is
/// refused, the waiting call fails at once.
pub(crate) fn lazy(network: &Arc<dyn Network>, peer: &Peer) -> Result<Channel, ConnectError> {
    // These outlive any change of the grace, and must survive a starved peer.
    options(Duration::ZERO)
        .keep_alive(KEEPALIVE_INTERVAL, 3 * KEEPALIVE_TIMEOUT)
        .connect_lazy(network, &peer.host, peer.port)
}

/// Opens a separate connection to `peer` now. `grace` extends its timeouts.
pub(crate) async fn connect(
    network: &Arc<dyn Network>,
    peer: &Peer,
    grace: Duration,
) -> Result<Channel, ConnectError> {
    options(grace).connect(network, &peer.host, peer.port).await
}
