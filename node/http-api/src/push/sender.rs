//! Sends messages to one receiver. It follows no redirect, uses no proxy, and presents no client
//! certificate.

use super::Egress;
use super::guard::{Destination, unwrap_ipv4};
use super::message::{Message, Signer};
use super::pace::Outcome;
use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use ottla_proto::v1;
use ottla_tls::PemClient;
use parking_lot::Mutex;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// Per address, so that a dead one leaves time for the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A response body is read only to reuse its connection, and within these limits.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

struct Connection {
    requests: SendRequest<Full<Bytes>>,
    _driver: AbortOnDropHandle<hyper::Result<()>>,
}

pub(super) struct Sender {
    egress: Arc<Egress>,
    to: Destination,
    tls: Option<PemClient>,
    signer: Signer,
    headers: http::HeaderMap,
    /// At most as many as there were concurrent requests.
    idle: Mutex<Vec<Connection>>,
}

impl Sender {
    /// Fails if this node does not allow the URL, although the node that stored it did.
    pub(super) async fn new(egress: Arc<Egress>, push: &v1::Push) -> Result<Self, String> {
        let (to, signer) = (egress.guard.check_url(push.url())?, Signer::new(&push.secrets)?);
        let (ca, is_https) = (push.ca().to_owned(), to.is_https);
        let tls =
            ottla_host::blocking(move || is_https.then(|| PemClient::new(&ca, "", "")).transpose());
        let tls =
            tls.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let headers = super::headers::parse(push.headers())?;
        Ok(Self { egress, to, tls, signer, headers, idle: Mutex::default() })
    }

    pub(super) async fn send(&self, message: &Message, deadline: Instant) -> Outcome {
        loop {
            let idle = self.idle.lock().pop();
            let is_reused = idle.is_some();
            let connected = match idle {
                Some(connection) => Ok(connection),
                None => timeout_at(deadline, self.connect())
                    .await
                    .unwrap_or_else(|_| Err("connecting timed out".to_owned())),
            };
            let connection = match connected {
                Ok(connection) => connection,
                Err(cause) => return Outcome::Unreachable(cause),
            };
            match self.exchange(connection, message, deadline).await {
                Ok(outcome) => return outcome,
                // The receiver may have closed its idle connections.
                Err(_) if is_reused => self.idle.lock().clear(),
                Err(error) => return Outcome::Failed(format!("the request failed: {error}")),
            }
        }
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        message: &Message,
        deadline: Instant,
    ) -> Result<Outcome, Box<dyn std::error::Error + Send + Sync>> {
        let (uri, now) = (&self.to.uri, ottla_host::unix_time());
        let query = uri.query().map_or_else(String::new, |query| format!("?{query}"));
        let mut request = Request::post(format!("{}{query}", uri.path()))
            .header(header::HOST, uri.authority().map_or("", |authority| authority.as_str()))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, concat!("ottla/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", &message.id)
            .header("webhook-timestamp", now.as_secs())
            .header("webhook-signature", self.signer.sign(message, now.as_secs()))
            .body(Full::new(message.body.clone()))?;
        request.headers_mut().extend(self.headers.clone());
        let response = async {
            connection.requests.ready().await?;
            connection.requests.send_request(request).await
        };
        let Ok(response) = timeout_at(deadline, response).await else {
            return Ok(Outcome::Failed("the receiver did not respond in time".to_owned()));
        };
        let (head, body) = response?.into_parts();
        let retry_after = head
            .headers
            .get(header::RETRY_AFTER)
            .and_then(|value| retry_after(value.to_str().ok()?, now));
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect();
        if matches!(timeout_at(deadline.min(Instant::now() + BODY_TIMEOUT), body).await, Ok(Ok(_)))
        {
            self.idle.lock().push(connection);
        }
        Ok(Outcome::of_status(head.status, retry_after.unwrap_or_default()))
    }

    /// Resolves the host once, and connects to an address that the guard allows.
    async fn connect(&self) -> Result<Connection, String> {
        let Destination { host, port, .. } = &self.to;
        let addresses =
            resolve(host).await.map_err(|error| format!("cannot resolve {host}: {error}"))?;
        let mut cause = format!("{host} has no address");
        for address in addresses {
            let attempt = async {
                self.egress.guard.check_address(&self.to, address, self.is_node(address).await)?;
                let failed = |error: &dyn std::fmt::Display| {
                    format!("cannot connect to {host}:{port}: {error}")
                };
                let stream = timeout(
                    CONNECT_TIMEOUT,
                    self.egress.network.connect(&address.to_string(), *port),
                );
                let mut stream = stream
                    .await
                    .map_err(|error| failed(&error))?
                    .map_err(|error| failed(&error))?;
                if let Some(tls) = &self.tls {
                    stream = tls.connect(stream, host).await.map_err(|error| failed(&error))?;
                }
                let (requests, driver) =
                    http1::handshake(TokioIo::new(stream)).await.map_err(|error| failed(&error))?;
                Ok(Connection { requests, _driver: AbortOnDropHandle::new(tokio::spawn(driver)) })
            };
            match attempt.await {
                Ok(connection) => return Ok(connection),
                Err(error) => cause = error,
            }
        }
        Err(cause)
    }

    /// Whether the destination's port at this address is one of a node's.
    async fn is_node(&self, address: IpAddr) -> bool {
        let (catalog, port, address) =
            (self.egress.broker.catalog(), self.to.port, unwrap_ipv4(address));
        // Other nodes do not advertise their HTTP ports, but usually have the same ones.
        let is_own_port = self.egress.own_ports.contains(&port);
        let listeners =
            catalog.nodes().flat_map(|node| node.all_listeners().map(|(_, addresses)| addresses));
        let ports = listeners.flat_map(|addresses| [addresses.grpc, addresses.kafka]).flatten();
        let hosts: Vec<_> =
            ports.filter(|(_, used)| is_own_port || *used == port).map(|(host, _)| host).collect();
        // Only an address of this machine can be bound.
        if (is_own_port || !hosts.is_empty()) && UdpSocket::bind((address, 0)).is_ok() {
            return true;
        }
        for host in hosts {
            if resolve(&host).await.is_ok_and(|addresses| addresses.contains(&address)) {
                return true;
            }
        }
        false
    }
}

async fn resolve(host: &str) -> std::io::Result<Vec<IpAddr>> {
    Ok(tokio::net::lookup_host((host, 0)).await?.map(|address| address.ip()).collect())
}

/// Parses seconds, or a date such as `Sun, 06 Nov 1994 08:49:37 GMT`.
fn retry_after(text: &str, unix_time: Duration) -> Option<Duration> {
    text.trim().parse().ok().map(Duration::from_secs).or_else(|| {
        let date =
            httpdate::parse_http_date(text).ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
        Some(date.saturating_sub(unix_time))
    })
}
