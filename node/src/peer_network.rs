//! The network between nodes. It logs why connections fail, because their users only retry.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_host::{Listener, LogLimiter, Network, Stream};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// An attempt that is abandoned after this long has timed out.
const MIN_TIMEOUT: Duration = Duration::from_millis(250);

pub(crate) struct PeerNetwork {
    network: Arc<dyn Network>,
    round_trip: Duration,
    limiter: Arc<LogLimiter>,
}

impl PeerNetwork {
    pub(crate) fn new(network: Arc<dyn Network>, round_trip: Duration) -> Self {
        Self { network, round_trip, limiter: Arc::default() }
    }
}

/// Reports a timeout when dropped, because callers enforce theirs by dropping the attempt.
struct Attempt {
    address: String,
    limiter: Arc<LogLimiter>,
    pending_since: Option<Instant>,
}

impl Attempt {
    fn report(&self, error: &io::Error) {
        let message = format!("cannot connect to the node at {}: {error}", self.address);
        match (self.limiter.admits(&message), error.kind()) {
            (false, _) => {}
            // Expected while a node is down.
            (true, ErrorKind::ConnectionRefused | ErrorKind::TimedOut) => {
                tracing::info!("{message}")
            }
            (true, _) => tracing::warn!("{message}"),
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.pending_since.is_some_and(|since| since.elapsed() >= MIN_TIMEOUT) {
            self.report(&ErrorKind::TimedOut.into());
        }
    }
}

impl Network for PeerNetwork {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (address, limiter) = (format!("{host}:{port}"), Arc::clone(&self.limiter));
        let connect = self.network.connect(host, port);
        async move {
            let mut attempt = Attempt { address, limiter, pending_since: Some(Instant::now()) };
            let result = connect.await;
            attempt.pending_since.take();
            result.inspect_err(|error| attempt.report(error))
        }
        .boxed()
    }

    fn round_trip(&self) -> Duration {
        self.round_trip
    }

    fn look_up(&self, host: &str) -> BoxFuture<'static, ()> {
        self.network.look_up(host)
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.network.bind(address)
    }
}
