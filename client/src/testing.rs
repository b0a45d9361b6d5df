//! In-memory nodes that speak the protocol, for tests of this library. Their scripted failures
//! are rare in a real cluster.

pub(crate) mod groups;
mod log;
mod metadata;
mod network;
mod producers;
pub(crate) mod time;
mod topics;

use crate::{Client, ClientOptions, HostPort};
use bytes::Bytes;
use groups::Coordinator;
use network::MemoryNetwork;
use ottla_commitlog::format::{
    BatchHeader, BatchOptions, NewRecord, Record, decode_records, encode_batch,
};
use ottla_host::Network;
use ottla_proto::{ApiError, Leader, LeaderEpoch, NodeId, v1};
use parking_lot::Mutex;
use producers::Producers;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::Status;
use v1::ErrorReason as R;
use v1::group_service_server::GroupServiceServer;
use v1::log_service_server::LogServiceServer;
use v1::metadata_service_server::MetadataServiceServer;
use v1::producer_service_server::ProducerServiceServer;
use v1::topic_service_server::TopicServiceServer;

/// The only topic.
pub(crate) const TOPIC: &str = "orders";

/// An encoded batch as stored in a log.
pub(crate) fn batch_at(base_offset: u64, values: &[&str]) -> Bytes {
    let records: Vec<NewRecord> =
        values.iter().map(|value| record_of(Bytes::copy_from_slice(value.as_bytes()))).collect();
    encode_at(base_offset, &records)
}

fn record_of(value: Bytes) -> NewRecord {
    NewRecord { value: Some(value), ..NewRecord::default() }
}

fn encode_at(base_offset: u64, records: &[NewRecord]) -> Bytes {
    let mut batch = encode_batch(records, &BatchOptions::default()).expect("records");
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch.freeze()
}

/// Scripted outcome of one produce request.
#[derive(Clone, Debug)]
pub(crate) enum Produce {
    Write,
    /// Refused; nothing is written.
    Refuse(ApiError),
    /// Written, but answered with an error.
    WriteThenFail(ApiError),
    /// Written, but the stream breaks before the answer.
    WriteThenBreak,
    /// The stream breaks and nothing is written.
    Break,
}

/// Scripted failure of one consume stream.
#[derive(Clone, Debug)]
pub(crate) enum Consume {
    /// Refused when it is opened.
    Refuse(ApiError),
    /// Breaks after this many messages.
    BreakAfter(usize),
    /// The first message lacks its last byte.
    Damage,
}

#[derive(Default)]
pub(crate) struct State {
    endpoints: Vec<HostPort>,
    /// Leading node and leader epoch of each partition, as the nodes know it.
    pub(crate) leaders: Vec<(Option<u64>, u32)>,
    /// What GetMetadata reports instead, if it is stale.
    pub(crate) stale_leaders: Option<Vec<(Option<u64>, u32)>>,
    pub(crate) logs: Vec<Vec<NewRecord>>,
    /// State of the idempotent producers of each partition.
    pub(crate) producers: Vec<Producers>,
    /// Number of producer ids allocated.
    pub(crate) producer_ids: i64,
    /// If set, the error for requests of producer ids.
    pub(crate) no_producer_ids: Option<ApiError>,
    /// Outcomes of the next requests. After that all succeed.
    pub(crate) produce: VecDeque<Produce>,
    pub(crate) consume: VecDeque<Consume>,
    pub(crate) list_offsets: VecDeque<ApiError>,
    /// Throttle time in the answers to produce requests.
    pub(crate) throttle_ms: u32,
    /// Produce requests received, by node.
    pub(crate) produced_to: Vec<u64>,
    /// If set, only this many more GetMetadata calls get a response.
    pub(crate) metadata_responses: Option<usize>,
    /// GetMetadata calls received.
    pub(crate) metadata_calls: usize,
    /// Accepted consume streams: the node, and whether the client also accepts a follower.
    pub(crate) consumed_from: Vec<(u64, bool)>,
    /// Messages received on consume streams after the first.
    pub(crate) credit_messages: usize,
    /// Bytes sent on consume streams.
    pub(crate) bytes_sent: u64,
    /// Log start offset of every partition.
    pub(crate) log_start: u64,
    pub(crate) topic_is_gone: bool,
    /// Id of the topic that now has the name. GetMetadata always reports the first one.
    pub(crate) topic_id: [u8; 16],
    /// Largest batch that the topic accepts, in bytes.
    pub(crate) max_message_bytes: u32,
    /// Options of the topic with their effective values.
    pub(crate) options: Vec<v1::TopicOption>,
    /// The leaders do not know the topic yet.
    pub(crate) leaders_lag: bool,
    /// From this offset on, no partition has any records left.
    pub(crate) empty_from: Option<u64>,
    pub(crate) coordinator: Coordinator,
}

/// Nodes 1, 2, …, and their shared state.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) state: Arc<Mutex<State>>,
    /// The node, if any, that currently hangs: it answers no produce requests, sends nothing
    /// to watchers, and gives groups no offsets.
    pub(crate) held: watch::Sender<Option<u64>>,
    /// Counts leader changes announced to watchers.
    changes: watch::Sender<u64>,
    /// Counts writes, to wake readers at the end of the log.
    writes: watch::Sender<u64>,
    network: Arc<MemoryNetwork>,
}

impl Cluster {
    /// A cluster whose node 1 leads every partition.
    pub(crate) async fn start(nodes: u64, partitions: usize) -> Self {
        let (held, changes) = (watch::Sender::new(None), watch::Sender::new(0));
        let (state, writes) = (Arc::default(), watch::Sender::new(0));
        let cluster = Self { state, held, changes, writes, network: Arc::default() };
        {
            let mut state = cluster.state.lock();
            state.topic_id = groups::TOPIC_ID;
            state.max_message_bytes = 1 << 20;
            state.leaders = vec![(Some(1), 1); partitions];
            state.logs = vec![Vec::new(); partitions];
            state.producers.resize_with(partitions, Producers::default);
        }
        for id in 1..=nodes {
            let (_, address) = cluster.add_endpoint();
            let listener = cluster.network.bind(address).await.expect("cannot fail");
            let node = Node { id, cluster: cluster.clone() };
            let server = tonic::transport::Server::builder()
                .add_service(LogServiceServer::new(node.clone()))
                .add_service(ProducerServiceServer::new(node.clone()))
                .add_service(GroupServiceServer::new(node.clone()))
                .add_service(TopicServiceServer::new(node.clone()))
                .add_service(MetadataServiceServer::new(node));
            tokio::spawn(server.serve_with_incoming(listener));
        }
        cluster
    }

    pub(crate) async fn client(&self) -> Client {
        self.client_with(ClientOptions::default()).await
    }

    pub(crate) async fn client_with(&self, options: ClientOptions) -> Client {
        let bootstrap = self.state.lock().endpoints.clone();
        Client::connect_over(self.network.clone(), &bootstrap, options)
            .await
            .expect("the nodes are up")
    }

    /// Adds a node to the metadata, and returns its ID and address.
    fn add_endpoint(&self) -> (u64, SocketAddr) {
        let mut state = self.state.lock();
        let id = state.endpoints.len() as u16 + 1;
        let address = SocketAddr::from(([127, 0, 0, 1], 7400 + id));
        state.endpoints.push(HostPort::new(address.ip().to_string(), address.port()));
        (id.into(), address)
    }

    /// Every partition is led by one more node, which is down.
    pub(crate) fn elect_a_dead_node(&self, epoch: u32) {
        let (dead, _) = self.add_endpoint();
        self.elect(Some(dead), epoch);
    }

    /// Elects this leader in this epoch for every partition, and notifies watchers.
    pub(crate) fn elect(&self, leader: Option<u64>, epoch: u32) {
        self.state.lock().leaders.fill((leader, epoch));
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Adds partitions, led by node 1. Watchers are notified by [`Self::elect`].
    pub(crate) fn grow(&self, partitions: usize) {
        let mut state = self.state.lock();
        state.leaders.resize(partitions, (Some(1), 1));
        state.logs.resize(partitions, Vec::new());
        state.producers.resize_with(partitions, Producers::default);
    }

    /// The values of all records in a partition.
    pub(crate) fn values(&self, partition: usize) -> Vec<String> {
        let text = |record: &NewRecord| {
            String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
        };
        self.state.lock().logs[partition].iter().map(text).collect()
    }

    pub(crate) fn write(&self, partition: usize, values: impl IntoIterator<Item = String>) {
        let records = values.into_iter().map(|value| record_of(value.into()));
        self.state.lock().logs[partition].extend(records);
        self.writes.send_modify(|writes| *writes += 1);
    }
}

#[derive(Clone)]
struct Node {
    id: u64,
    cluster: Cluster,
}

impl Node {
    async fn while_held(&self) {
        let mut held = self.cluster.held.subscribe();
        held.wait_for(|held| *held != Some(self.id)).await.expect("the cluster lives");
    }

    fn check_leader(&self, partition: u32) -> Result<(), ApiError> {
        let state = self.cluster.state.lock();
        if state.topic_is_gone {
            return Err(ApiError::new(R::UnknownTopic, "it was deleted"));
        }
        if state.leaders_lag {
            return Err(ApiError::new(R::UnknownTopic, "there is none yet"));
        }
        let (leader, epoch) = state.leaders[partition as usize];
        if leader == Some(self.id) {
            return Ok(());
        }
        let hint = leader.map(|id| {
            let endpoint = &state.endpoints[id as usize - 1];
            let (node_id, epoch) = (NodeId(id), LeaderEpoch(epoch));
            Leader { node_id, epoch, host: endpoint.host().to_owned(), port: endpoint.port() }
        });
        Err(ApiError::new(R::NotLeader, "another node leads").with_leader(hint))
    }

    /// `Err(None)` breaks the stream.
    async fn append(
        &self,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, Option<ApiError>> {
        self.cluster.state.lock().produced_to.push(self.id);
        self.check_leader(request.partition).map_err(Some)?;
        let script = self.cluster.state.lock().produce.pop_front();
        match script {
            Some(Produce::Refuse(error)) => return Err(Some(error)),
            Some(Produce::Break) => return Err(None),
            _ => {}
        }
        self.while_held().await;
        let Some(v1::produce_request::Payload::RecordBatch(batch)) = request.payload else {
            return Err(Some(ApiError::new(R::InvalidRequest, "no batch")));
        };
        let limit = self.cluster.state.lock().max_message_bytes as usize;
        if batch.len() > limit {
            let error = ApiError::new(R::RecordTooLarge, "more than the topic takes");
            return Err(Some(error.with("max_message_bytes", limit)));
        }
        let records: Vec<_> =
            decode_records(&batch).collect::<Result<_, _>>().expect("a good batch");
        let partition = request.partition as usize;
        let mut state = self.cluster.state.lock();
        let end = state.logs[partition].len() as u64;
        let producer = BatchHeader::parse(&batch).expect("a good batch").producer();
        let known = match producer {
            Some(producer) => {
                state.producers[partition].admit(producer, records.len() as i32, end)?
            }
            None => None,
        };
        let log = &mut state.logs[partition];
        if known.is_none() {
            log.extend(records.iter().cloned().map(|record| {
                let Record { timestamp_ms, key, value, headers, .. } = record;
                NewRecord { key, value, headers, timestamp_ms }
            }));
            self.cluster.writes.send_modify(|writes| *writes += 1);
        }
        match script {
            Some(Produce::WriteThenFail(error)) => Err(Some(error)),
            Some(Produce::WriteThenBreak) => Err(None),
            _ => Ok(v1::ProduceResponse {
                base_offset: Some(known.unwrap_or(end)),
                record_count: records.len() as u32,
                log_end_offset: Some(log.len() as u64),
                throttle_ms: state.throttle_ms,
                ..Default::default()
            }),
        }
    }

    fn check_offset(&self, partition: u32, offset: u64) -> Result<(), ApiError> {
        let state = self.cluster.state.lock();
        let log = state.log_start..=state.logs[partition as usize].len() as u64;
        if log.contains(&offset) {
            return Ok(());
        }
        Err(ApiError::new(R::OffsetOutOfRange, "not there")
            .with("log_start_offset", state.log_start))
    }

    fn read(&self, partition: u32, offset: u64) -> v1::ConsumeResponse {
        /// Records per message.
        const RECORDS: usize = 10;
        let state = self.cluster.state.lock();
        let log = &state.logs[partition as usize];
        let from = (offset as usize).min(log.len());
        let records = state.empty_from.map_or(log.len(), |empty| log.len().min(empty as usize));
        let to = match records {
            records if from < records => (from + RECORDS).min(records),
            _ => log.len(),
        };
        let from = if to > records { to } else { from };
        // As with a real log, a batch may begin before the requested offset.
        let base = if to > from { from.saturating_sub(1) } else { from };
        let batches =
            if base == to { Bytes::new() } else { encode_at(base as u64, &log[base..to]) };
        v1::ConsumeResponse {
            high_watermark: log.len() as u64,
            next_offset: to as u64,
            payload: Some(v1::consume_response::Payload::RecordBatches(batches)),
            ..Default::default()
        }
    }
}

type BoxStream<T> = Pin<Box<dyn futures::Stream<Item = Result<T, Status>> + Send>>;
