//! Connections that this process makes.

use crate::errors::handshake_cause;
use crate::{Plain, Tls};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_host::{Listener, Network, Stream};
use rustls::pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_rustls::TlsConnector;

struct Outgoing {
    network: Arc<dyn Network>,
    tls: Arc<Tls>,
    plain: Plain,
}

/// A network whose connections begin with a handshake, in which the host shows a certificate
/// for the name or address that it was reached by. Where plain connections are allowed, one
/// follows a handshake that failed.
///
/// What is bound through it has no TLS: see [`incoming`](crate::incoming).
pub fn outgoing(network: Arc<dyn Network>, tls: Arc<Tls>, plain: Plain) -> Arc<dyn Network> {
    Arc::new(Outgoing { network, tls, plain })
}

impl Network for Outgoing {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (network, tls, plain) = (Arc::clone(&self.network), Arc::clone(&self.tls), self.plain);
        let host = host.to_owned();
        async move {
            let name = ServerName::try_from(host.clone())
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
            let stream = network.connect(&host, port).await?;
            let client = tls.settings().await.client.clone().ok_or(io::ErrorKind::Unsupported)?;
            let connector = TlsConnector::from(client);
            match connector.connect(name, stream).await {
                Ok(stream) => Ok(Stream::new(stream)),
                Err(error) if plain == Plain::Allowed => {
                    tracing::info!(
                        "TLS with {host}:{port} failed; falling back to plaintext: {error}"
                    );
                    network.connect(&host, port).await
                }
                Err(error) => {
                    let cause = handshake_cause(&error).unwrap_or_else(|| error.to_string());
                    let message = format!("TLS with {host}:{port} failed: {cause}");
                    Err(io::Error::new(error.kind(), message))
                }
            }
        }
        .boxed()
    }

    fn look_up(&self, host: &str) -> BoxFuture<'static, ()> {
        self.network.look_up(host)
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.network.bind(address)
    }
}
