//! Connections: frames in, answers out.

use super::abandoned::OnClose;
use super::cluster::{api_versions, api_versions_for};
use super::errors::{code, for_response};
use super::produce::Refused;
use super::sasl::{Sasl, mechanisms};
use super::shares::SharedSessions;
use super::socket::Socket;
use super::{Call, Kafka};
use crate::access::{Caller, Principal};
use crate::limits::{Admitted, Bounded, Connection, Connections, Held};
use crate::metrics::Kind;
use crate::quotas::Throttle;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use ottla_host::Listener;
use ottla_kafka::messages::*;
use ottla_kafka::{
    AnyRequest, ErrorCode, Malformed, Request, RequestHeader, Wire as _, encode_response, header,
};
use ottla_proto::{ApiError, MAX_GRPC_MESSAGE_BYTES};
use std::io;
use std::sync::Arc;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected as _;

/// Largest request: as much as the gRPC port takes.
const MAX_REQUEST_BYTES: usize = MAX_GRPC_MESSAGE_BYTES;

/// The same for all but records and what members of groups tell each other: an answer may be many
/// times as long as its request.
const MAX_QUESTION_BYTES: usize = 1024 * 1024;

/// The same before a login, as in Kafka.
const MAX_BYTES_OF_STRANGERS: usize = 512 * 1024;

/// Why a connection ends, beside the client's wish.
#[derive(Debug, Error)]
enum Ended {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("not Kafka's protocol: {0}")]
    Malformed(#[from] Malformed),
    #[error("a request of {0} bytes, which is too large")]
    TooLarge(i32),
    #[error("a write that waits for no answer was refused")]
    Refused,
    #[error("an answer that is too long")]
    TooLong,
    #[error("a login that failed, or is over")]
    NoLogin,
}

/// Serves until `stop`.
pub(crate) async fn serve(
    kafka: Kafka,
    listener: Listener,
    connections: Arc<Connections>,
    stop: CancellationToken,
) {
    let mut incoming = Bounded::new(listener, connections);
    loop {
        let accepted = tokio::select! {
            accepted = incoming.next() => accepted,
            () = stop.cancelled() => return,
        };
        let Some(Ok(stream)) = accepted else { return };
        let (kafka, stop) = (kafka.clone(), stop.clone());
        tokio::spawn(async move {
            let (last_words, shares) = (kafka.clone(), SharedSessions::default());
            let session = Dialogue {
                kafka,
                shares: Arc::clone(&shares),
                refused: Refused::default(),
                throttle: Throttle::default(),
                sasl: Sasl::default(),
                who: Principal::nobody(),
                has_failed: false,
            };
            tokio::select! {
                ended = session.run(stream) => if let Err(error) = ended {
                    tracing::debug!(%error, "a Kafka client's connection ends");
                },
                () = stop.cancelled() => {}
            }
            last_words.end_share_sessions(shares).await;
        });
    }
}

/// One connection.
struct Dialogue {
    kafka: Kafka,
    shares: SharedSessions,
    refused: Refused,
    /// Announced in the last Produce response. The next Produce request waits for it (KIP-219).
    throttle: Throttle,
    /// A login on its way.
    sasl: Sasl,
    who: Arc<Principal>,
    /// A login has failed: the answer to it is the last.
    has_failed: bool,
}

impl Dialogue {
    async fn run(mut self, stream: Admitted) -> Result<(), Ended> {
        let connection = stream.connect_info();
        let client_host = stream.peer().ip().to_string();
        let control = Arc::clone(&self.kafka.context.control);
        self.who = connection.session().principal(&control);
        let mut socket = Socket::new(stream);
        while let Some(announced) = socket.next_length().await? {
            let is_stranger = control.is_on() && self.who.is_anonymous();
            let limit = if is_stranger { MAX_BYTES_OF_STRANGERS } else { MAX_REQUEST_BYTES };
            let length = usize::try_from(announced).ok().filter(|length| *length <= limit);
            let length = length.ok_or(Ended::TooLarge(announced))?;
            let _held: Held = connection.requests_room().hold(length).await;
            let frame = socket.frame(length).await?;
            if self.sasl.is_raw() {
                let token = self.log_in(&connection, &frame).await.map_err(|_| Ended::NoLogin)?;
                let length = (token.len() as u32).to_be_bytes();
                socket.send(vec![[&length[..], &token].concat().into()]).await?;
                continue;
            }
            let (header, body) = header(frame)?;
            let is_login =
                [SaslHandshakeRequest::API, SaslAuthenticateRequest::API].map(|api| api.key);
            if control.is_over(&self.who) && !is_login.contains(&header.api_key) {
                return Err(Ended::NoLogin);
            }
            let is_large = matches!(header.api_key, 0 | 11 | 14);
            if length > MAX_QUESTION_BYTES && !is_large {
                return Err(Ended::TooLarge(announced));
            }
            let client_id = header.client_id.clone().unwrap_or_default();
            let call = Call {
                version: header.version,
                caller: self.caller(&client_id),
                client_id,
                client_host: client_host.clone(),
                connection: Arc::clone(&connection),
                shares: Arc::clone(&self.shares),
            };
            let request = AnyRequest::decode(&header, body);
            let on_close = request.as_ref().map_or(OnClose::Execute, OnClose::of);
            if on_close == OnClose::Skip && socket.closed().now_or_never().is_some() {
                continue;
            }
            let response = tokio::select! {
                biased;
                () = socket.closed(), if on_close == OnClose::Cancel => continue,
                response = self.answer(&header, request, call) => response?,
            };
            if let Some(pieces) = response {
                socket.send(pieces).await?;
            }
            if self.has_failed {
                return Err(Ended::NoLogin);
            }
        }
        Ok(())
    }

    fn caller(&self, client_id: &str) -> Caller {
        let context = &self.kafka.context;
        context.caller_as(Arc::clone(&self.who), context.quotas.account_named(client_id))
    }

    /// Takes a message of a login. After the last one the client is somebody.
    async fn log_in(
        &mut self,
        connection: &Connection,
        message: &[u8],
    ) -> Result<Vec<u8>, ApiError> {
        let control = &self.kafka.context.control;
        let step = self.sasl.next(control, connection.session(), message).await;
        let (answer, who) = step.inspect_err(|_| control.refused_login(&self.who))?;
        self.who = who.unwrap_or_else(|| Arc::clone(&self.who));
        Ok(answer)
    }

    async fn authenticate(
        &mut self,
        call: &Call,
        request: SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, Ended> {
        Ok(match self.log_in(&call.connection, &request.auth_bytes).await {
            Ok(answer) => SaslAuthenticateResponse {
                auth_bytes: answer.into(),
                // Clients log in again before that.
                session_lifetime_ms: self.who.lasts().map_or(0, |time| time.as_millis() as i64),
                ..Default::default()
            },
            // Clients take any code as wrong credentials, but retry after a disconnect.
            Err(error) if error.is_retriable() => return Err(Ended::NoLogin),
            Err(error) => {
                self.has_failed = true;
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
        call: &Call,
        request: &SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        let offered = mechanisms(&self.kafka.context.control, call.connection.session());
        let is_known = self.sasl.choose(&request.mechanism, call.version, &offered);
        let error_code =
            if is_known { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        SaslHandshakeResponse { error_code, mechanisms: offered }
    }

    async fn answer(
        &mut self,
        header: &RequestHeader,
        request: Result<AnyRequest, Malformed>,
        call: Call,
    ) -> Result<Option<Vec<Bytes>>, Ended> {
        let (kafka, version, id) = (self.kafka.clone(), header.version, header.correlation_id);
        let request = match request {
            // The client is told which versions are known, in the first of them.
            Err(Malformed::Unknown { api_key, .. }) if api_key == ApiVersionsRequest::API.key => {
                return Ok(encode_response::<ApiVersionsRequest>(id, 0, &api_versions(false)));
            }
            request => request?,
        };
        macro_rules! answers {
            ($($request:ident => $handler:ident,)*) => {
                match request {
                    AnyRequest::ProduceRequest(request) => return self.write(id, version, request, &call).await,
                    AnyRequest::SaslHandshakeRequest(request) => {
                        let response = self.choose_mechanism(&call, &request);
                        encode_response::<SaslHandshakeRequest>(id, version, &response)
                    }
                    AnyRequest::SaslAuthenticateRequest(request) => {
                        let response = self.authenticate(&call, request).await?;
                        encode_response::<SaslAuthenticateRequest>(id, version, &response)
                    }
                    AnyRequest::ApiVersionsRequest(_) => {
                        let response = api_versions_for(version, &kafka.image());
                        encode_response::<ApiVersionsRequest>(id, version, &response)
                    }
                    $(AnyRequest::$request(request) => {
                        let begun = Instant::now();
                        let response = kafka.$handler(&call, request).boxed().await;
                        if let Some(kind) = kind(header.api_key) {
                            kafka.log.requests.answered(kind, begun.elapsed());
                        }
                        encode::<$request>(id, version, response)
                    })*
                }
            };
        }
        let answer = answers! {
            FetchRequest => fetch,
            ListOffsetsRequest => list_offsets,
            MetadataRequest => metadata,
            OffsetCommitRequest => commit_offsets,
            OffsetFetchRequest => fetch_offsets,
            FindCoordinatorRequest => find_coordinator,
            JoinGroupRequest => join_group,
            HeartbeatRequest => heartbeat,
            ConsumerGroupHeartbeatRequest => member_heartbeat,
            ConsumerGroupDescribeRequest => describe_consumer_groups,
            LeaveGroupRequest => leave_group,
            SyncGroupRequest => sync_group,
            DescribeGroupsRequest => describe_groups,
            ListGroupsRequest => list_groups,
            CreateTopicsRequest => create_topics,
            DeleteTopicsRequest => delete_topics,
            DeleteRecordsRequest => delete_records,
            InitProducerIdRequest => init_producer_id,
            AddPartitionsToTxnRequest => add_partitions,
            AddOffsetsToTxnRequest => add_offsets,
            EndTxnRequest => end_transaction,
            TxnOffsetCommitRequest => commit_in_transaction,
            DescribeTransactionsRequest => describe_transactions,
            ListTransactionsRequest => list_transactions,
            OffsetForLeaderEpochRequest => end_of_epochs,
            OffsetDeleteRequest => delete_offsets,
            DescribeConfigsRequest => describe_configs,
            CreatePartitionsRequest => create_partitions,
            DeleteGroupsRequest => delete_groups,
            AlterConfigsRequest => replace_configs,
            IncrementalAlterConfigsRequest => alter_configs,
            DescribeClusterRequest => describe_cluster,
            DescribeLogDirsRequest => describe_log_dirs,
            ElectLeadersRequest => elect_leaders,
            AlterPartitionReassignmentsRequest => reassign_partitions,
            ListPartitionReassignmentsRequest => list_reassignments,
            DescribeClientQuotasRequest => describe_quotas,
            AlterClientQuotasRequest => alter_quotas,
            DescribeAclsRequest => describe_acls,
            CreateAclsRequest => create_acls,
            DeleteAclsRequest => delete_acls,
            DescribeUserScramCredentialsRequest => describe_users,
            AlterUserScramCredentialsRequest => alter_users,
            ShareGroupHeartbeatRequest => share_heartbeat,
            ShareGroupDescribeRequest => describe_share_groups,
            ShareFetchRequest => share_fetch,
            ShareAcknowledgeRequest => share_acknowledge,
            DescribeShareGroupOffsetsRequest => describe_share_offsets,
        };
        answer.map(Some).ok_or(Ended::TooLong)
    }

    async fn write(
        &mut self,
        id: i32,
        version: i16,
        request: ProduceRequest,
        call: &Call,
    ) -> Result<Option<Vec<Bytes>>, Ended> {
        let awaited = request.acks != 0;
        let response =
            self.kafka.produce(call, request, &mut self.refused, &mut self.throttle).boxed().await;
        let fails = |topic: &ProducedTopic| {
            topic.partitions.iter().any(|one| one.error_code != ErrorCode::None)
        };
        match awaited {
            // The only way to tell a client that waits for nothing.
            false if response.topics.iter().any(fails) => Err(Ended::Refused),
            false => Ok(None),
            true => {
                let answer = encode::<ProduceRequest>(id, version, response);
                answer.map(Some).ok_or(Ended::TooLong)
            }
        }
    }
}

/// Encodes a response, with error codes that clients of this API and version handle.
fn encode<R: Request>(id: i32, version: i16, mut response: R::Response) -> Option<Vec<Bytes>> {
    response.map_errors(&|code| for_response(R::API.key, version, code));
    encode_response::<R>(id, version, &response)
}

/// What a request counts as. Writes and reads are counted where they are made; a member that joins
/// a group waits for the others.
fn kind(api_key: i16) -> Option<Kind> {
    match api_key {
        // The others wait for records.
        1 | 11 | 14 | 78 => None,
        8 | 9 | 12 | 13 | 15 | 16 | 24..=26 | 28 | 42 | 47 | 65 | 66 | 68 | 69 | 76..=79 | 90 => {
            Some(Kind::Group)
        }
        2 | 3 | 10 | 22 | 23 | 60 => Some(Kind::Metadata),
        _ => Some(Kind::Admin),
    }
}
