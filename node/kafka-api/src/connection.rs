//! Reads requests from a connection, dispatches them and writes the responses.

mod long_produce;

use super::Handler;
use super::abandoned::{OnClose, fits_coordinator_connection};
use super::errors::{code, for_response};
use super::fetch::FetchState;
use super::produce::ProduceState;
use super::responses::ResponseQueue;
use super::sasl::{Sasl, mechanisms};
use super::shares::SharedSessions;
use super::socket::Socket;
use super::versions::unsupported_version;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::future::ready;
use futures::{FutureExt as _, StreamExt as _};
use ottla_broker::Broker;
use ottla_broker::auth::{Principal, Session};
use ottla_broker::clients::{Protocol, Reason};
use ottla_broker::connection::{ClientStream, Connection, LimitedListener};
use ottla_broker::metrics::RequestKind;
use ottla_kafka::messages::*;
use ottla_kafka::{
    APIS, AnyRequest, ErrorCode, Malformed, Request, RequestHeader, Wire as _, encode_response,
    header,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, STANDARD_MESSAGE_BYTES};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::io::ReadHalf;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Kafka's default for `socket.request.max.bytes`.
pub(super) const MAX_REQUEST_BYTES: usize = 100 * 1024 * 1024;

/// The limit for a request that is read as a whole. Only a Produce request may be longer.
const MAX_BUFFERED_REQUEST_BYTES: usize = STANDARD_MESSAGE_BYTES;

/// The limit for requests other than Produce, JoinGroup and SyncGroup. A response can be many times
/// larger than its request.
const MAX_CONTROL_REQUEST_BYTES: usize = 1024 * 1024;

/// The limit before authentication, as in Kafka, unless ACLs admit anonymous clients.
const MAX_ANONYMOUS_REQUEST_BYTES: usize = 512 * 1024;

/// How long a connection waits for a starting node to have current metadata.
const STARTUP_WAIT: Duration = Duration::from_secs(2);

/// Why the node closes a connection.
#[derive(Debug, Error)]
enum CloseReason {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("cannot read the request: {0}")]
    Malformed(#[from] Malformed),
    #[error("a request of {0} bytes is too large")]
    TooLarge(i32),
    #[error("a produce request with acks=0 was rejected")]
    ProduceRejected,
    #[error("the response is too large")]
    ResponseTooLarge,
    #[error("the client has not logged in, or its login has expired")]
    Unauthenticated,
    #[error("authentication failed")]
    LoginFailed,
    #[error("the client may have abandoned the connection")]
    Stale,
}

/// Serves until `stop`.
pub fn serve(
    broker: Arc<Broker>,
    mut incoming: LimitedListener,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let accepted = tokio::select! {
                accepted = incoming.next() => accepted,
                () = stop.cancelled() => return,
            };
            let Some(Ok(stream)) = accepted else { return };
            let (connection, stop) = (Arc::clone(stream.connection()), stop.clone());
            let mut client = Client {
                principal: connection.session().principal(broker.authorizer()),
                broker: Arc::clone(&broker),
                connection,
                shares: SharedSessions::default(),
                produce: ProduceState::default(),
                fetch: FetchState::default(),
                sasl: Sasl::default(),
                login_failed: false,
                is_shared: false,
                client_id: String::new(),
                software: String::new(),
            };
            let broker = Arc::clone(&broker);
            tokio::spawn(async move {
                // Clients trust whichever node responds, and try another only if it disconnects.
                if timeout(STARTUP_WAIT, broker.until_started()).await.is_err() {
                    return;
                }
                tokio::select! {
                    biased;
                    () = broker.until_stale() => {}
                    ended = client.run(stream) => if let Err(error) = ended {
                        client.record_close(&error);
                    },
                    () = stop.cancelled() => {}
                }
                client.handler(0).end_share_sessions().await;
            });
        }
    })
}

/// The state of one connection.
struct Client {
    broker: Arc<Broker>,
    connection: Arc<Connection>,
    shares: SharedSessions,
    produce: ProduceState,
    fetch: FetchState,
    sasl: Sasl,
    principal: Arc<Principal>,
    /// Whether authentication failed. The connection closes after that response.
    login_failed: bool,
    /// Whether any request did not [fit](fits_coordinator_connection) a coordinator connection.
    is_shared: bool,
    /// From the latest request.
    client_id: String,
    /// `name/version`, if the client reports them (KIP-511).
    software: String,
}

impl Client {
    async fn run(&mut self, stream: ClientStream) -> Result<(), CloseReason> {
        let (reader, writer) = tokio::io::split(stream);
        let (responses, writing) = ResponseQueue::new(writer);
        // However reading ends, the queued responses are still written.
        let reading = self.read_requests(Socket::new(reader), responses).map(Ok);
        tokio::try_join!(reading, writing)?.0
    }

    async fn read_requests(
        &mut self,
        mut socket: Socket<ReadHalf<ClientStream>>,
        responses: ResponseQueue<CloseReason>,
    ) -> Result<(), CloseReason> {
        while let Some(announced) = socket.next_length().await? {
            let length = usize::try_from(announced).ok().filter(|length| {
                *length <= MAX_ANONYMOUS_REQUEST_BYTES
                    || (*length <= MAX_REQUEST_BYTES && self.is_trusted())
            });
            let length = length.ok_or(CloseReason::TooLarge(announced))?;
            if length > MAX_BUFFERED_REQUEST_BYTES {
                let response = self.long_produce(&mut socket, length).boxed().await?;
                responses.push(response).await;
                continue;
            }
            let reservation = self.connection.incoming.reserve(length).await;
            let (frame, charge) =
                socket.charged_frame(length, &self.connection.request_memory).await?;
            if self.sasl.is_raw() {
                let token = self.log_in(&frame).await.map_err(|_| CloseReason::LoginFailed)?;
                let length = (token.len() as u32).to_be_bytes();
                responses
                    .push(ready(Ok(vec![[&length[..], &token].concat().into()])).boxed())
                    .await;
                continue;
            }
            let (header, body) = header(frame)?;
            self.admit(&header)?;
            let is_large = [ProduceRequest::API, JoinGroupRequest::API, SyncGroupRequest::API]
                .iter()
                .any(|api| api.key == header.api_key);
            if length > MAX_CONTROL_REQUEST_BYTES && !is_large {
                return Err(CloseReason::TooLarge(announced));
            }
            let handler = self.handler(header.version);
            let request = match AnyRequest::decode(&header, body) {
                Ok(AnyRequest::ProduceRequest(request)) => {
                    let response = self.produce(&header, request, &handler).await;
                    // The node's produce memory covers it now.
                    drop(charge);
                    responses.push(response.inspect(|_| drop(reservation)).boxed()).await;
                    continue;
                }
                request => request,
            };
            // A request may wait for long, and what outlasts it has limits of its own.
            drop(charge);
            // Earlier writes must be complete: this may end their transaction or change the user.
            responses.drained().await;
            let on_close = request.as_ref().map_or(OnClose::Execute, OnClose::of);
            if on_close == OnClose::Skip && socket.closed().now_or_never().is_some() {
                continue;
            }
            let mut response = tokio::select! {
                biased;
                () = socket.closed(), if on_close == OnClose::Cancel => continue,
                response = self.respond(&header, request, handler) => response?,
            };
            let bytes = response.iter().map(Bytes::len).sum();
            if let Some(last) = response.last_mut() {
                *last = self.connection.response_memory.sending(bytes, std::mem::take(last));
            }
            responses.push(ready(Ok(response)).boxed()).await;
            if self.login_failed {
                return Err(CloseReason::LoginFailed);
            }
        }
        Ok(())
    }

    /// The client sees only a closed connection, so the operator must be able to see why.
    fn record_close(&self, error: &CloseReason) {
        /// A TLS handshake, read as the upper half of a length.
        const TLS_HANDSHAKE: i32 = 0x1603;
        let (context, message) = (self.handler(0).context, error.to_string());
        match error {
            CloseReason::Malformed(Malformed::Unknown { api_key, version }) => {
                let api = APIS.iter().find(|api| api.key == *api_key);
                let message = api.map_or(message, |api| {
                    format!("{} version {version} is not supported", api.name)
                });
                context.record_rejection(Reason::UNSUPPORTED_REQUEST, &message)
            }
            CloseReason::TooLarge(length) if length >> 16 == TLS_HANDSHAKE => {
                context.record_rejection(Reason::MALFORMED_REQUEST, "the listener does not use TLS")
            }
            CloseReason::TooLarge(_) if self.client_id.is_empty() => context
                .record_rejection(Reason::MALFORMED_REQUEST, "not a Kafka request, or too large"),
            CloseReason::TooLarge(_)
            | CloseReason::ResponseTooLarge
            | CloseReason::Malformed(Malformed::TooMany(_)) => {
                context.record_rejection(Reason::REQUEST_TOO_LARGE, &message)
            }
            CloseReason::Malformed(_) => {
                context.record_rejection(Reason::MALFORMED_REQUEST, &message)
            }
            CloseReason::Unauthenticated => {
                context.record_error(&ApiError::new(ErrorReason::AuthenticationFailed, message))
            }
            // The last two are already recorded.
            CloseReason::Io(_)
            | CloseReason::Stale
            | CloseReason::ProduceRejected
            | CloseReason::LoginFailed => {
                tracing::debug!(%error, "a Kafka client's connection ends")
            }
        }
    }

    fn admit(&mut self, header: &RequestHeader) -> Result<(), CloseReason> {
        header.client_id.as_deref().unwrap_or_default().clone_into(&mut self.client_id);
        self.is_shared |= !fits_coordinator_connection(header.api_key);
        self.is_admitted(header.api_key).then_some(()).ok_or(CloseReason::Unauthenticated)
    }

    /// Whether the client's login, or its lack of one, allows a request.
    fn is_admitted(&self, api_key: i16) -> bool {
        let (authorizer, principal) = (self.broker.authorizer(), &self.principal);
        if [SaslHandshakeRequest::API.key, SaslAuthenticateRequest::API.key].contains(&api_key) {
            return true;
        }
        !authorizer.has_expired(principal)
            && (api_key == ApiVersionsRequest::API.key
                || authorizer.admit(self.session(), principal).is_ok())
    }

    fn handler(&self, version: i16) -> Handler {
        let (principal, connection) = (Arc::clone(&self.principal), Arc::clone(&self.connection));
        let context = self
            .broker
            .context(principal, &self.client_id, Some(self.session()), Some(connection))
            .of_client(self.broker.clients(), Protocol::Kafka, &self.software);
        Handler {
            broker: Arc::clone(&self.broker),
            context,
            version,
            shares: Arc::clone(&self.shares),
            is_shared_connection: self.is_shared,
            is_stale: false.into(),
        }
    }

    fn session(&self) -> &Session {
        self.connection.session()
    }

    /// Whether the client may send large requests.
    fn is_trusted(&self) -> bool {
        let authorizer = self.broker.authorizer();
        !authorizer.is_enforced()
            || !self.principal.is_anonymous()
            || authorizer.trusts_anonymous(self.session(), &self.principal)
    }

    /// Processes one SASL message. The last one changes the principal.
    async fn log_in(&mut self, message: &[u8]) -> Result<Vec<u8>, ApiError> {
        let authorizer = self.broker.authorizer();
        let (response, principal) = self
            .sasl
            .next(authorizer, self.connection.session(), message)
            .await
            .map_err(|error| self.handler(0).rejected(error))?;
        if let Some(principal) = principal {
            // The connection's sessions and leases belong to its first user (KIP-368).
            if self.principal.has_logged_in() && principal.name() != self.principal.name() {
                let message = "a connection cannot reauthenticate as another user";
                return Err(self
                    .handler(0)
                    .rejected(ApiError::new(ErrorReason::AuthenticationFailed, message)));
            }
            self.principal = principal;
            // An idle client is listed as its user, too.
            self.handler(0);
        }
        Ok(response)
    }

    async fn authenticate(
        &mut self,
        request: SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, CloseReason> {
        Ok(match self.log_in(&request.auth_bytes).await {
            Ok(token) => SaslAuthenticateResponse {
                auth_bytes: token.into(),
                // Clients reauthenticate before this expires.
                session_lifetime_ms: self
                    .principal
                    .expires_in()
                    .map_or(0, |time| time.as_millis() as i64),
                ..Default::default()
            },
            // Clients treat any error code as wrong credentials, but retry after a disconnect.
            Err(error) if error.is_retriable() => return Err(CloseReason::LoginFailed),
            Err(error) => {
                self.login_failed = true;
                SaslAuthenticateResponse {
                    error_code: match code(&error) {
                        ErrorCode::InvalidRequest => ErrorCode::IllegalSaslState,
                        other => other,
                    },
                    error_message: Some(error.message),
                    ..Default::default()
                }
            }
        })
    }

    fn choose_mechanism(
        &mut self,
        version: i16,
        request: &SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        let offered = mechanisms(self.broker.authorizer(), self.session());
        let is_known = self.sasl.choose(&request.mechanism, version, &offered);
        self.login_failed = !is_known;
        if !is_known {
            let message = format!("the listener offers {offered:?}, not {:?}", request.mechanism);
            self.handler(version)
                .context
                .record_error(&ApiError::new(ErrorReason::AuthenticationFailed, message));
        }
        let error_code =
            if is_known { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        SaslHandshakeResponse { error_code, mechanisms: offered }
    }

    async fn respond(
        &mut self,
        header: &RequestHeader,
        request: Result<AnyRequest, Malformed>,
        handler: Handler,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let (version, id) = (header.version, header.correlation_id);
        let request = match request {
            // Report the supported versions in a version 0 response.
            Err(Malformed::Unknown { api_key, .. }) if api_key == ApiVersionsRequest::API.key => {
                let encoded = encode_response::<ApiVersionsRequest>(id, 0, &unsupported_version());
                return encoded.ok_or(CloseReason::ResponseTooLarge);
            }
            request => request?,
        };
        // The metric of each request. Those that wait for records or for other members are not
        // timed.
        const GROUP: Option<RequestKind> = Some(RequestKind::Group);
        const METADATA: Option<RequestKind> = Some(RequestKind::Metadata);
        const ADMIN: Option<RequestKind> = Some(RequestKind::Admin);
        macro_rules! dispatch {
            ($($request:ident => $method:ident, $kind:expr;)*) => {
                match request {
                    AnyRequest::ProduceRequest(request) => return self.produce(header, request, &handler).await.await,
                    AnyRequest::FetchRequest(request) => {
                        let response = handler.fetch(request, &mut self.fetch).boxed().await;
                        encode::<FetchRequest>(id, version, response)
                    }
                    AnyRequest::SaslHandshakeRequest(request) => {
                        let response = self.choose_mechanism(version, &request);
                        encode_response::<SaslHandshakeRequest>(id, version, &response)
                    }
                    AnyRequest::SaslAuthenticateRequest(request) => {
                        let response = self.authenticate(request).await?;
                        encode_response::<SaslAuthenticateRequest>(id, version, &response)
                    }
                    AnyRequest::ApiVersionsRequest(request) => {
                        let name = &request.client_software_name;
                        if !name.is_empty() {
                            self.software = format!("{name}/{}", request.client_software_version);
                        }
                        let response = self.handler(version).api_versions(&request);
                        encode_response::<ApiVersionsRequest>(id, version, &response)
                    }
                    $(AnyRequest::$request(request) => {
                        let started = Instant::now();
                        let response = handler.$method(request).boxed().await;
                        if handler.is_stale.into_inner() {
                            return Err(CloseReason::Stale);
                        }
                        if let Some(kind) = $kind {
                            self.broker.metrics().succeeded(kind, started.elapsed());
                        }
                        encode::<$request>(id, version, response)
                    })*
                }
            };
        }
        let encoded = dispatch! {
            ListOffsetsRequest => list_offsets, METADATA;
            MetadataRequest => metadata, METADATA;
            OffsetCommitRequest => commit_offsets, GROUP;
            OffsetFetchRequest => fetch_offsets, GROUP;
            FindCoordinatorRequest => find_coordinator, METADATA;
            JoinGroupRequest => join_group, None;
            HeartbeatRequest => heartbeat, GROUP;
            ConsumerGroupHeartbeatRequest => member_heartbeat, GROUP;
            ConsumerGroupDescribeRequest => describe_consumer_groups, GROUP;
            LeaveGroupRequest => leave_group, GROUP;
            SyncGroupRequest => sync_group, None;
            DescribeGroupsRequest => describe_groups, GROUP;
            ListGroupsRequest => list_groups, GROUP;
            CreateTopicsRequest => create_topics, ADMIN;
            DeleteTopicsRequest => delete_topics, ADMIN;
            DeleteRecordsRequest => delete_records, ADMIN;
            InitProducerIdRequest => init_producer_id, METADATA;
            AddPartitionsToTxnRequest => add_partitions, GROUP;
            AddOffsetsToTxnRequest => add_offsets, GROUP;
            EndTxnRequest => end_transaction, GROUP;
            TxnOffsetCommitRequest => commit_in_transaction, GROUP;
            DescribeTransactionsRequest => describe_transactions, GROUP;
            ListTransactionsRequest => list_transactions, GROUP;
            DescribeProducersRequest => describe_producers, ADMIN;
            WriteTxnMarkersRequest => write_markers, ADMIN;
            OffsetForLeaderEpochRequest => end_of_epochs, METADATA;
            OffsetDeleteRequest => delete_offsets, GROUP;
            DescribeConfigsRequest => describe_configs, ADMIN;
            ListConfigResourcesRequest => list_config_resources, ADMIN;
            CreatePartitionsRequest => create_partitions, ADMIN;
            DeleteGroupsRequest => delete_groups, GROUP;
            AlterConfigsRequest => replace_configs, ADMIN;
            IncrementalAlterConfigsRequest => alter_configs, ADMIN;
            DescribeClusterRequest => describe_cluster, METADATA;
            DescribeQuorumRequest => describe_quorum, ADMIN;
            DescribeTopicPartitionsRequest => describe_topic_partitions, METADATA;
            DescribeLogDirsRequest => describe_log_dirs, ADMIN;
            ElectLeadersRequest => elect_leaders, ADMIN;
            AlterPartitionReassignmentsRequest => reassign_partitions, ADMIN;
            ListPartitionReassignmentsRequest => list_reassignments, ADMIN;
            DescribeClientQuotasRequest => describe_quotas, ADMIN;
            AlterClientQuotasRequest => alter_quotas, ADMIN;
            DescribeAclsRequest => describe_acls, ADMIN;
            CreateAclsRequest => create_acls, ADMIN;
            DeleteAclsRequest => delete_acls, ADMIN;
            DescribeUserScramCredentialsRequest => describe_users, ADMIN;
            AlterUserScramCredentialsRequest => alter_users, ADMIN;
            ShareGroupHeartbeatRequest => share_heartbeat, GROUP;
            ShareGroupDescribeRequest => describe_share_groups, GROUP;
            ShareFetchRequest => share_fetch, None;
            ShareAcknowledgeRequest => share_acknowledge, GROUP;
            DescribeShareGroupOffsetsRequest => describe_share_offsets, GROUP;
            AlterShareGroupOffsetsRequest => alter_share_offsets, GROUP;
            DeleteShareGroupOffsetsRequest => delete_share_offsets, GROUP;
        };
        encoded.ok_or(CloseReason::ResponseTooLarge)
    }

    /// Queues a write, and returns the future of its response.
    async fn produce(
        &mut self,
        header: &RequestHeader,
        request: ProduceRequest,
        handler: &Handler,
    ) -> impl Future<Output = Result<Vec<Bytes>, CloseReason>> + use<> {
        let (version, id, acks) = (header.version, header.correlation_id, request.acks);
        let response = handler.produce(request, None, &mut self.produce).boxed().await;
        response.map(move |response| encode_produced(id, version, acks, response))
    }
}

/// Encodes the response to a Produce request, if the client expects one.
fn encode_produced(
    id: i32,
    version: i16,
    acks: i16,
    response: ProduceResponse,
) -> Result<Vec<Bytes>, CloseReason> {
    let fails = |topic: &ProducedTopic| {
        topic.partitions.iter().any(|one| one.error_code != ErrorCode::None)
    };
    match acks {
        // With acks=0, closing the connection is the only way to report an error.
        0 if response.topics.iter().any(fails) => Err(CloseReason::ProduceRejected),
        0 => Ok(Vec::new()),
        _ => encode::<ProduceRequest>(id, version, response).ok_or(CloseReason::ResponseTooLarge),
    }
}

/// Encodes a response, with error codes that clients of this API and version handle.
fn encode<R: Request>(id: i32, version: i16, mut response: R::Response) -> Option<Vec<Bytes>> {
    response.map_errors(&|code| for_response(R::API.key, version, code));
    encode_response::<R>(id, version, &response)
}
