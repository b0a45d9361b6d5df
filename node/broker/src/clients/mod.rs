//! The clients of a node and their recent rejections, for `ottla cluster clients`.

mod reason;
mod rejections;

pub use reason::Reason;

use ottla_host::Listener;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, MAX_CLIENT_ID_BYTES};
use parking_lot::Mutex;
use rejections::Rejections;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

const MAX_SOFTWARE_BYTES: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Kafka,
    Grpc,
    Rest,
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::Grpc => "grpc",
            Self::Rest => "rest",
        }
    }
}

/// Connections with the same identity count as one client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    client_id: String,
    user: String,
    host: IpAddr,
    protocol: Protocol,
    software: String,
}

/// The client of one connection, which owns it.
#[derive(Debug)]
pub struct Client {
    identity: Identity,
    registry: Arc<Clients>,
    /// The weakest `acks` of its writes, as an index of `ACKS`.
    acks: AtomicUsize,
}

/// From the strongest to the weakest, after that of a client that has not written.
const ACKS: [&str; 4] = ["", "all", "1", "0"];

/// Holds the client that sent a connection's latest request.
#[derive(Debug)]
pub struct ClientSlot {
    host: IpAddr,
    latest: Mutex<Option<Arc<Client>>>,
}

impl ClientSlot {
    pub(crate) fn new(host: IpAddr) -> Self {
        Self { host: host.to_canonical(), latest: Mutex::default() }
    }
}

#[derive(Debug, Default)]
pub struct Clients {
    connected: Mutex<Vec<Weak<Client>>>,
    rejections: Mutex<Rejections>,
}

impl Clients {
    /// Returns the client of a request. `software` starts with `name/version`, like a user agent.
    pub fn identify(
        self: &Arc<Self>,
        slot: &ClientSlot,
        protocol: Protocol,
        user: &str,
        client_id: &str,
        software: &str,
    ) -> Arc<Client> {
        let software = truncate(software.split(' ').next().unwrap_or_default(), MAX_SOFTWARE_BYTES);
        let names = [truncate(client_id, MAX_CLIENT_ID_BYTES), user, software];
        let mut latest = slot.latest.lock();
        if let Some(client) = &*latest
            && let Identity { client_id, user, software, .. } = &client.identity
            && [client_id, user, software] == names
        {
            return Arc::clone(client);
        }
        let [client_id, user, software] = names.map(str::to_owned);
        let identity = Identity { client_id, user, host: slot.host, protocol, software };
        let client = Arc::new(Client { identity, registry: Arc::clone(self), acks: 0.into() });
        let mut connected = self.connected.lock();
        if connected.len() == connected.capacity() {
            connected.retain(|it| it.strong_count() > 0);
            // Amortizes the scan.
            let live = connected.len();
            connected.reserve(live);
        }
        connected.push(Arc::downgrade(&client));
        Arc::clone(latest.insert(client))
    }

    /// Lists the peers whose TLS handshakes fail on a port.
    pub fn watch_handshakes(self: &Arc<Self>, listener: &mut Listener, protocol: Protocol) {
        let registry = Arc::clone(self);
        listener.on_failed_handshake(Arc::new(move |from, cause| {
            let [client_id, user, software] = <[String; 3]>::default();
            let host = from.ip().to_canonical();
            let identity = Identity { client_id, user, host, protocol, software };
            Client { identity, registry: Arc::clone(&registry), acks: 0.into() }
                .record_rejection(Reason::TLS_FAILED, cause);
        }));
    }

    /// The number of rejections for each reason, since the node started.
    pub fn totals(&self) -> BTreeMap<&'static str, u64> {
        self.rejections.lock().totals.clone()
    }

    pub(crate) fn list(&self) -> Vec<v1::ConnectedClient> {
        let mut all: BTreeMap<Identity, v1::ConnectedClient> = BTreeMap::new();
        let mut connected = Vec::from_iter(self.connected.lock().iter().filter_map(Weak::upgrade));
        connected.sort_by_cached_key(|client| client.acks.load(Relaxed));
        for client in connected {
            let listed = all.entry(client.identity.clone()).or_default();
            listed.connections += 1;
            ACKS[client.acks.load(Relaxed)].clone_into(&mut listed.acks);
        }
        for (identity, rejection) in self.rejections.lock().recent(crate::now_ms()) {
            all.entry(identity.clone()).or_default().rejections.push(rejection);
        }
        Vec::from_iter(all.into_iter().map(|(identity, client)| {
            let Identity { client_id, user, host, protocol, software } = identity;
            let (software, version) = software.split_once('/').unwrap_or((&software, ""));
            v1::ConnectedClient {
                client_id,
                user,
                host: host.to_string(),
                protocol: protocol.name().to_owned(),
                software: software.to_owned(),
                software_version: version.to_owned(),
                ..client
            }
        }))
    }
}

impl Client {
    pub(crate) fn record_acks(&self, acks: v1::Acks) {
        let index = match acks {
            v1::Acks::Unspecified | v1::Acks::All => 1,
            v1::Acks::Leader => 2,
            v1::Acks::None => 3,
        };
        self.acks.fetch_max(index, Relaxed);
    }

    /// Records an error, unless clients routinely recover from it.
    pub fn record_error(&self, error: &ApiError) {
        // On the other ports, this error's message reaches the application, and may quote its data.
        let is_private = error.reason == ErrorReason::InvalidRequest
            && self.identity.protocol != Protocol::Kafka;
        if let Some(reason) = Reason::of(error.reason).filter(|_| !is_private) {
            self.record_rejection(reason, &error.message);
        }
    }

    pub(crate) fn record_rejection(&self, reason: Reason, message: &str) {
        let message = truncate(message, rejections::MAX_MESSAGE_BYTES);
        let is_logged = self.registry.rejections.lock().record(
            &self.identity,
            reason,
            message,
            crate::now_ms(),
        );
        if is_logged {
            let Identity { client_id, user, host, software, .. } = &self.identity;
            tracing::warn!(
                client_id, user, %host, software,
                reason = reason.name, detail = message, remedy = reason.remedy,
                "rejected a client's request"
            );
        }
    }
}

fn truncate(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
