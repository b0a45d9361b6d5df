//! Opens connections to the source, with TLS and a SASL login.

use super::connection::Connection;
use super::oauth::Tokens;
use super::{Address, unavailable};
use crate::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_access::scram;
use ottla_access::scram_client::ScramClient;
use ottla_host::{Network, blocking};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_metadata::records::MirrorSource;
use ottla_proto::ApiError;
use ottla_tls::PemClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// For TCP and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaslMechanism {
    Plain,
    Scram(scram::Mechanism),
    OAuthBearer,
}

impl SaslMechanism {
    pub(crate) fn of(source: &MirrorSource) -> Result<Option<Self>> {
        Ok(Some(match source.sasl_mechanism.as_str() {
            "" => return Ok(None),
            "PLAIN" => Self::Plain,
            "OAUTHBEARER" => Self::OAuthBearer,
            name => Self::Scram(scram::Mechanism::named(name).ok_or_else(|| {
                ApiError::invalid(format!(
                    "the SASL mechanism {name:?} is not supported: use PLAIN, SCRAM-SHA-256, \
                     SCRAM-SHA-512 or OAUTHBEARER"
                ))
            })?),
        }))
    }
}

pub(crate) struct Connector {
    network: Arc<dyn Network>,
    pub(super) source: MirrorSource,
    mechanism: Option<SaslMechanism>,
    /// Only if the brokers or the token endpoint may need it.
    tls: Option<PemClient>,
    tokens: Tokens,
}

impl Connector {
    pub(crate) async fn new(network: Arc<dyn Network>, source: MirrorSource) -> Result<Arc<Self>> {
        let mechanism = SaslMechanism::of(&source)?;
        let build = move || {
            let needs_tls = source.tls || mechanism == Some(SaslMechanism::OAuthBearer);
            let tls = needs_tls
                .then(|| PemClient::new(&source.tls_ca, &source.tls_certificate, &source.tls_key));
            let tls = tls.transpose().map_err(|error| ApiError::invalid(error.to_string()))?;
            Ok(Arc::new(Self { network, source, mechanism, tls, tokens: Tokens::default() }))
        };
        blocking(build).await.map_err(unavailable)?
    }

    pub(crate) async fn connect(&self, address: &Address) -> Result<Connection> {
        let open = async {
            let stream = self.network.connect(&address.host, address.port).await?;
            match self.tls.as_ref().filter(|_| self.source.tls) {
                Some(tls) => tls.connect(stream, &address.host).await,
                None => Ok(stream),
            }
        };
        let stream = timeout(CONNECT_TIMEOUT, open).await.unwrap_or_else(|late| Err(late.into()));
        let stream =
            stream.map_err(|error| unavailable(format!("cannot connect to {address}: {error}")))?;
        let mut connection = Connection::new(stream, address.clone()).await?;
        if let Some(mechanism) = self.mechanism {
            self.log_in(&mut connection, mechanism).await?;
        }
        Ok(connection)
    }

    async fn log_in(&self, connection: &mut Connection, mechanism: SaslMechanism) -> Result<()> {
        let MirrorSource { sasl_mechanism: name, sasl_username: user, sasl_password, .. } =
            &self.source;
        let offered = connection.call(&SaslHandshakeRequest { mechanism: name.clone() }).await?;
        if offered.error_code != ErrorCode::None {
            let offered = offered.mechanisms.join(", ");
            return Err(connection.error(format!("{name} is not enabled; it offers [{offered}]")));
        }
        match mechanism {
            SaslMechanism::Plain => {
                authenticate(connection, format!("\0{user}\0{sasl_password}")).await.map(drop)
            }
            SaslMechanism::Scram(hash) => {
                let nonce = STANDARD.encode(rand::random::<[u8; 24]>());
                let (client, password) =
                    (ScramClient::new(hash, user, &nonce), sasl_password.clone());
                let challenge = authenticate(connection, client.first_message()).await?;
                let proof = blocking(move || client.prove(&password, &challenge)).await;
                let proof = proof.map_err(unavailable)?.map_err(|error| connection.error(error))?;
                match authenticate(connection, proof.message).await? == proof.expected_response {
                    true => Ok(()),
                    false => Err(connection.error("the broker does not know the password")),
                }
            }
            SaslMechanism::OAuthBearer => {
                let tls = self.tls.as_ref().expect("built for this mechanism");
                let token = self.tokens.get(&self.source, tls).await?;
                let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
                // A rejection is a challenge that carries the reason.
                match authenticate(connection, message).await? {
                    reason if reason.is_empty() => Ok(()),
                    reason => {
                        let reason = String::from_utf8_lossy(&reason[..reason.len().min(256)]);
                        Err(connection.error(format!("the token was rejected: {reason}")))
                    }
                }
            }
        }
    }
}

async fn authenticate(connection: &mut Connection, message: String) -> Result<Bytes> {
    let response = connection.call(&SaslAuthenticateRequest { auth_bytes: message.into() }).await?;
    if response.error_code != ErrorCode::None {
        let cause = response.error_message.unwrap_or_else(|| format!("{:?}", response.error_code));
        return Err(connection.error(format!("the login failed: {cause}")));
    }
    let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
    let usable = lifetime_ms.map(|ms| Duration::from_millis(ms / 5 * 4));
    connection.expires = usable.and_then(|usable| Instant::now().checked_add(usable));
    Ok(response.auth_bytes)
}
