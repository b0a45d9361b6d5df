//! Sets up connections to other nodes, with their timeouts. Raft, the broker's heartbeats and
//! forwarded calls each have their own.

use crate::quorum::types::Peer;
use ottla_host::Network;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// Longest wait for a TCP connection. A live host answers in a round trip; a
/// dead one must not hold up an election or a heartbeat.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Interval of HTTP/2 pings, also on idle connections. They reveal a host that vanished
/// silently, which TCP would notice only after minutes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Longest wait for the answer to a ping before the connection is dropped.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Largest message of the Raft service, in bytes. An append of small entries may exceed its
/// own bound by one entry of
/// [`MAX_ENTRY_BYTES`](crate::quorum::storage::log_files::MAX_ENTRY_BYTES), plus the envelope.
pub(crate) const MAX_RAFT_MESSAGE_BYTES: usize =
    2 * crate::quorum::storage::log_files::MAX_ENTRY_BYTES;

/// Connection settings for `peer`. Fails only if its host is not a valid host name.
fn endpoint(peer: &Peer, grace: Duration) -> Result<Endpoint, tonic::transport::Error> {
    let host = &peer.host;
    // A bare IPv6 address needs brackets in a URI.
    let uri = if host.contains(':') && !host.starts_with('[') {
        format!("http://[{host}]:{}", peer.port)
    } else {
        format!("http://{host}:{}", peer.port)
    };
    Ok(Endpoint::from_shared(uri)?
        .connect_timeout(CONNECT_TIMEOUT + grace)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT + grace)
        .keep_alive_while_idle(true))
}

/// A separate connection to `peer`, made on first use and again after it broke. If it is
/// refused, the waiting call fails at once.
pub(crate) fn lazy(
    network: &Arc<dyn Network>,
    peer: &Peer,
) -> Result<Channel, tonic::transport::Error> {
    Ok(ottla_host::lazy_channel(network, &endpoint(peer, Duration::ZERO)?))
}

/// Opens a separate connection to `peer` now. `grace` extends its timeouts.
pub(crate) async fn connect(
    network: &Arc<dyn Network>,
    peer: &Peer,
    grace: Duration,
) -> Result<Channel, tonic::transport::Error> {
    ottla_host::channel(network, &endpoint(peer, grace)?).await
}
