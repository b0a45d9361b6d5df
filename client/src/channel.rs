//! One gRPC connection per endpoint, opened on demand and shared by all its users.
//!
//! Not its job: choosing the node, and retries.

use crate::login::Identity;
use crate::{ClientError, HostPort};
use ottla_host::{ChannelOptions, Network};
use ottla_proto::service_client;
use ottla_proto::v1::access_service_client::AccessServiceClient;
use ottla_proto::v1::bucket_service_client::BucketServiceClient;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::key_service_client::KeyServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::metadata_service_client::MetadataServiceClient;
use ottla_proto::v1::mirror_service_client::MirrorServiceClient;
use ottla_proto::v1::producer_service_client::ProducerServiceClient;
use ottla_proto::v1::share_group_service_client::ShareGroupServiceClient;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Interval of HTTP/2 pings on an open connection. Together with [`KEEPALIVE_TIMEOUT`] it
/// bounds how long a call can hang on a host that vanished silently.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a ping's answer may take: well above a pause of a busy node.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// How much longer than the node the client waits: the node's own, more specific error should
/// arrive first.
pub(crate) const ANSWER_GRACE: Duration = Duration::from_millis(500);

/// A connection to one endpoint. Its clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    endpoint: HostPort,
    /// Distinguishes this connection from later ones to the same endpoint.
    id: u64,
    channel: Channel,
    identity: Identity,
}

/// A channel that adds the client ID and the login to every request.
type Authenticated = InterceptedService<Channel, Identity>;

type LogChannel = InterceptedService<ottla_grpc::Client<Channel>, Identity>;

impl Connection {
    pub(crate) fn endpoint(&self) -> &HostPort {
        &self.endpoint
    }

    fn authenticated(&self) -> Authenticated {
        InterceptedService::new(self.channel.clone(), self.identity.clone())
    }

    /// Streams of this client can carry record batches without copying them.
    pub(crate) fn log(&self) -> LogServiceClient<LogChannel> {
        let channel = ottla_grpc::Client::new(self.channel.clone());
        service_client!(LogServiceClient, InterceptedService::new(channel, self.identity.clone()))
    }

    pub(crate) fn metadata(&self) -> MetadataServiceClient<Authenticated> {
        service_client!(MetadataServiceClient, self.authenticated())
    }

    pub(crate) fn keys(&self) -> KeyServiceClient<Authenticated> {
        service_client!(KeyServiceClient, self.authenticated())
    }

    pub(crate) fn producers(&self) -> ProducerServiceClient<Authenticated> {
        service_client!(ProducerServiceClient, self.authenticated())
    }

    pub(crate) fn transactions(&self) -> TransactionServiceClient<Authenticated> {
        service_client!(TransactionServiceClient, self.authenticated())
    }

    pub(crate) fn bucket(&self) -> BucketServiceClient<Authenticated> {
        service_client!(BucketServiceClient, self.authenticated())
    }

    pub(crate) fn mirrors(&self) -> MirrorServiceClient<Authenticated> {
        service_client!(MirrorServiceClient, self.authenticated())
    }

    pub(crate) fn topics(&self) -> TopicServiceClient<Authenticated> {
        service_client!(TopicServiceClient, self.authenticated())
    }

    pub(crate) fn groups(&self) -> GroupServiceClient<Authenticated> {
        service_client!(GroupServiceClient, self.authenticated())
    }

    pub(crate) fn shares(&self) -> ShareGroupServiceClient<Authenticated> {
        service_client!(ShareGroupServiceClient, self.authenticated())
    }

    pub(crate) fn access(&self) -> AccessServiceClient<Authenticated> {
        service_client!(AccessServiceClient, self.authenticated())
    }

    pub(crate) fn cluster(&self) -> ClusterServiceClient<Authenticated> {
        service_client!(ClusterServiceClient, self.authenticated())
    }
}

fn is_timeout(status: &Status) -> bool {
    matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded)
}

/// At most one connection to each node.
pub(crate) struct ChannelPool {
    network: Arc<dyn Network>,
    identity: Identity,
    slots: Mutex<HashMap<HostPort, Arc<tokio::sync::Mutex<Slot>>>>,
    options: ChannelOptions,
    next_id: AtomicU64,
}

#[derive(Debug, Default)]
struct Slot {
    open: Option<Connection>,
    /// The last failure. Callers that queued behind a failing attempt get its error, instead
    /// of each waiting for a timeout of its own.
    failed: Option<(Instant, ClientError)>,
}

impl fmt::Debug for ChannelPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelPool").field("slots", &self.slots).finish_non_exhaustive()
    }
}

impl ChannelPool {
    pub(crate) fn new(
        network: Arc<dyn Network>,
        identity: Identity,
        connect_timeout: Duration,
    ) -> Self {
        let (slots, next_id) = (Mutex::default(), AtomicU64::new(0));
        let options = ChannelOptions::new(connect_timeout)
            .keep_alive(KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT)
            .bulk();
        Self { network, identity, slots, options, next_id }
    }

    /// One attempt at one endpoint.
    pub(crate) async fn attempt<T, F>(
        &self,
        endpoint: &HostPort,
        patience: Duration,
        call: impl FnOnce(Connection) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let connection = self.get(endpoint).await?;
        let patience = patience + ANSWER_GRACE;
        let error = match tokio::time::timeout(patience, call(connection.clone())).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(status)) => match ClientError::from_status(&status, endpoint) {
                // The transport enforces the timeout too.
                ClientError::Disconnected { .. } if is_timeout(&status) => {
                    ClientError::NoAnswer { endpoint: endpoint.clone(), waited: patience }
                }
                error => error,
            },
            Err(_) => ClientError::NoAnswer { endpoint: endpoint.clone(), waited: patience },
        };
        if error.is_transport() {
            self.discard(&connection).await;
        }
        Err(error)
    }

    /// Returns the open connection to `endpoint`, or opens one. If this fails, nothing was
    /// sent.
    pub(crate) async fn get(&self, endpoint: &HostPort) -> Result<Connection, ClientError> {
        self.get_since(endpoint, Instant::now()).await
    }

    /// Like `get`, for a caller that has been waiting since `asked`. If another attempt failed
    /// after that, its error is returned.
    pub(crate) async fn get_since(
        &self,
        endpoint: &HostPort,
        asked: Instant,
    ) -> Result<Connection, ClientError> {
        let slot = self.slots.lock().entry(endpoint.clone()).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = &slot.open {
            return Ok(connection.clone());
        }
        if let Some((at, error)) = &slot.failed
            && *at >= asked
        {
            return Err(error.clone());
        }
        match self.options.connect(&self.network, endpoint.host(), endpoint.port()).await {
            Ok(channel) => {
                let connection = Connection {
                    endpoint: endpoint.clone(),
                    id: self.next_id.fetch_add(1, Ordering::Relaxed),
                    channel,
                    identity: self.identity.clone(),
                };
                slot.failed = None;
                slot.open = Some(connection.clone());
                Ok(connection)
            }
            Err(error) => {
                let message = error.to_string();
                let error = ClientError::Connect { endpoint: endpoint.clone(), message };
                slot.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Drops a failed connection. The next caller opens a new one and learns at once whether
    /// the node is up.
    pub(crate) async fn discard(&self, connection: &Connection) {
        let slot = self.slots.lock().get(&connection.endpoint).cloned();
        if let Some(slot) = slot {
            let mut slot = slot.lock().await;
            if slot.open.as_ref().is_some_and(|open| open.id == connection.id) {
                slot.open = None;
            }
        }
    }
}
