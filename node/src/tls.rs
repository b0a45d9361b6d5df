//! TLS of a node's ports and of its connections to other nodes, as its options say.

use crate::config::{AccessMode, HttpTls, NodeConfig, TlsClientAuth, TlsMode};
use ottla_host::{Listener, Network};
use ottla_tls::{ClientAuth, OwnFiles, Plain, Protocol, Tls, TlsError, TlsFiles};
use std::sync::Arc;

/// How the node speaks to others.
pub(crate) struct Links {
    /// To other nodes.
    pub(crate) network: Arc<dyn Network>,
    /// Its certificates; none without TLS.
    pub(crate) tls: Option<Arc<Tls>>,
    plain: Plain,
    plain_http: Plain,
}

impl Links {
    pub(crate) async fn open(
        config: &NodeConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, TlsError> {
        let plain = match config.tls {
            TlsMode::Off | TlsMode::Allow => Plain::Allowed,
            TlsMode::Require => Plain::Refused,
        };
        let plain_http = match config.http_tls {
            HttpTls::Allow => Plain::Allowed,
            HttpTls::Require => Plain::Refused,
        };
        let Some((files, client_auth)) = files(config) else {
            return Ok(Self { network, tls: None, plain, plain_http });
        };
        let tls = Tls::open(files, client_auth).await?;
        let network = ottla_tls::outgoing(network, Arc::clone(&tls), plain);
        Ok(Self { network, tls: Some(tls), plain, plain_http })
    }

    /// One of the node's ports, with TLS if that is on.
    pub(crate) fn port(&self, listener: Listener, protocol: Protocol) -> Listener {
        let Some(tls) = &self.tls else { return listener };
        let plain = if protocol == Protocol::Http { self.plain_http } else { self.plain };
        ottla_tls::incoming(Arc::clone(tls), listener, protocol, plain)
    }
}

/// Whether the certificates can be used. Blocks.
pub(crate) fn check(config: &NodeConfig) -> Result<(), TlsError> {
    files(config).map_or(Ok(()), |(files, client_auth)| Tls::check(&files, client_auth))
}

/// None where TLS is off.
fn files(config: &NodeConfig) -> Option<(TlsFiles, ClientAuth)> {
    let client_auth = match config.tls_client_auth {
        // Nodes show theirs to each other.
        TlsClientAuth::None if config.access_control != AccessMode::Off => ClientAuth::Requested,
        TlsClientAuth::None => ClientAuth::None,
        TlsClientAuth::Requested => ClientAuth::Requested,
        TlsClientAuth::Required => ClientAuth::Required,
    };
    let is_enforced = config.tls != TlsMode::Off;
    let ca = config.tls_ca.clone().filter(|_| is_enforced)?;
    let (certificate, key) = (config.tls_certificate.clone()?, config.tls_key.clone()?);
    Some((TlsFiles { ca, own: Some(OwnFiles { certificate, key }) }, client_auth))
}

/// The network through which a program on the node's host reaches other nodes.
///
/// # Errors
/// The certificates cannot be used.
pub async fn network(
    config: &NodeConfig,
    network: Arc<dyn Network>,
) -> Result<Arc<dyn Network>, TlsError> {
    Ok(Links::open(config, network).await?.network)
}
