//! Quotas of client ids, as the services of a node keep to them: a whole node in this
//! process, on a network of its own.

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _, ready};
use ottla_host::{Accept, Listener, Network, Stream};
use ottla_node::config::NodeConfig;
use ottla_node::{Host, run_on};
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_proto::v1::{ErrorReason as R, produce_request::Payload};
use ottla_proto::{ApiError, CLIENT_ID_HEADER, v1};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, IntoStreamingRequest as _, Request, Streaming};

const TOPIC: &str = "t";

/// A second's worth of `slow`, in bytes.
const RATE: u64 = 1024;

/// What is owed after one record, in milliseconds: far more than a test takes.
const OWED: std::ops::RangeInclusive<u32> = 50_000..=101_000;

/// Ports of this process.
#[derive(Default)]
struct Loopback(Mutex<HashMap<u16, UnboundedSender<Stream>>>);

struct Incoming(SocketAddr, UnboundedReceiver<Stream>);

impl Network for Loopback {
    fn connect(&self, _: &str, port: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (here, there) = tokio::io::duplex(1024 * 1024);
        let listener = self.0.lock().get(&port).cloned();
        let sent = listener.is_some_and(|listener| listener.send(Stream::new(there)).is_ok());
        let refused = || io::ErrorKind::ConnectionRefused.into();
        ready(sent.then(|| Stream::new(here)).ok_or_else(refused)).boxed()
    }

    fn bind(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        let (connections, incoming) = unbounded_channel();
        self.0.lock().insert(address.port(), connections);
        ready(Ok(Listener::new(address, Incoming(address, incoming)))).boxed()
    }
}

impl Accept for Incoming {
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let stream = ready!(self.1.poll_recv(context));
        Poll::Ready(stream.map(|stream| (stream, self.0)).ok_or(io::ErrorKind::BrokenPipe.into()))
    }
}

/// A node with a topic of one partition.
struct Node {
    channel: Channel,
    stop: CancellationToken,
    _dir: TempDir,
}

impl Node {
    async fn start(quotas: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let options = [
            ("node_id", "1"),
            ("cluster_id", "quotas"),
            ("data_dir", &dir.path().to_string_lossy()),
            ("voters", "1=127.0.0.1:7401"),
            ("dev", "true"),
            ("disk_refuse_free_bytes", "0"),
            ("client_quotas", quotas),
        ];
        let options: Vec<_> = options.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let config = NodeConfig::load(None, &options).expect("a good configuration");
        let network: Arc<dyn Network> = Arc::new(Loopback::default());
        let host = Host { network: Arc::clone(&network), ..Host::default() };
        let stop = CancellationToken::new();
        tokio::spawn(run_on(host, config, stop.clone()));
        let options = ottla_host::ChannelOptions::new(Duration::from_secs(10));
        let channel = options.connect_lazy(&network, "127.0.0.1", 7401).expect("a valid host");
        let topic =
            v1::CreateTopicRequest { name: TOPIC.to_owned(), partitions: 1, ..Default::default() };
        // There is nobody to ask when it can: it is not even there yet.
        while let Err(error) =
            TopicServiceClient::new(channel.clone()).create_topic(topic.clone()).await
        {
            assert_eq!(error.code(), Code::Unavailable, "{error}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Self { channel, stop, _dir: dir }
    }

    fn log(&self) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.channel.clone())
    }

    async fn produce(&self, id: &str) -> Result<v1::ProduceResponse, ApiError> {
        let answer = self.log().produce(by(id, Request::new(record()))).await;
        answer.map(tonic::Response::into_inner).map_err(|status| ApiError::from_status(&status))
    }

    async fn fetch(&self, id: &str) -> Result<v1::FetchResponse, ApiError> {
        let request = v1::FetchRequest { topic: TOPIC.to_owned(), ..Default::default() };
        let answer = self.log().fetch(by(id, Request::new(request))).await;
        answer.map(tonic::Response::into_inner).map_err(|status| ApiError::from_status(&status))
    }

    async fn consume(&self, id: &str) -> Streaming<v1::ConsumeResponse> {
        let start = v1::ConsumeStart { topic: TOPIC.to_owned(), ..Default::default() };
        let request = v1::ConsumeRequest {
            start: Some(start),
            add_credit_records: 1,
            add_credit_bytes: 1024 * 1024,
        };
        let requests = futures::stream::iter([request]).into_streaming_request();
        self.log().consume(by(id, requests)).await.expect("accepted").into_inner()
    }

    async fn set_quotas(&self, quotas: &str) {
        let set = [("client_quotas".to_owned(), quotas.to_owned())].into();
        let request = v1::AlterConfigRequest { set, ..Default::default() };
        ClusterServiceClient::new(self.channel.clone()).alter_config(request).await.expect("set");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn by<T>(id: &str, mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(CLIENT_ID_HEADER, id.parse().expect("ASCII"));
    request
}

/// A hundred seconds' worth of `slow`.
fn record() -> v1::ProduceRequest {
    let value = Some(Bytes::from(vec![7; 100 * RATE as usize]));
    let records = vec![v1::Record { value, ..Default::default() }];
    let payload = Some(Payload::Records(v1::RecordSet { records }));
    v1::ProduceRequest { topic: TOPIC.to_owned(), payload, ..Default::default() }
}

/// Refused by name, with what is owed as the time to wait.
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, ApiError>, quota: &str) {
    let error = outcome.expect_err("did not wait");
    assert_eq!((error.reason, error.is_indefinite()), (R::Overloaded, false), "{error}");
    assert_eq!(error.metadata["quota"], quota);
    let wait = error.retry_after.expect("how long").as_millis();
    assert!(u32::try_from(wait).is_ok_and(|wait| OWED.contains(&wait)), "{wait}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_above_a_quota_is_told_to_wait_then_refused() {
    let quotas = format!("slow:producer_byte_rate={RATE},slow:consumer_byte_rate={RATE}");
    let node = Node::start(&quotas).await;
    let written = node.produce("slow").await.expect("served once");
    assert!(OWED.contains(&written.throttle_ms), "{written:?}");
    assert_refused(node.produce("slow").await, "producer_byte_rate");

    // By a stream too, which goes on.
    let requests = [1, 2]
        .map(|correlation_id| v1::ProduceStreamRequest { correlation_id, request: Some(record()) });
    let requests = futures::stream::iter(requests).into_streaming_request();
    let answers = node.log().produce_stream(by("slow", requests)).await;
    let mut answers = answers.expect("accepted").into_inner();
    for _ in 0..2 {
        let answer = answers.message().await.expect("goes on").expect("an answer");
        let Some(v1::produce_stream_response::Outcome::Error(error)) = answer.outcome else {
            panic!("{answer:?}")
        };
        assert_refused(Err::<(), _>(error.into()), "producer_byte_rate");
    }

    // Reading is another matter, and so are others.
    let read = node.fetch("slow").await.expect("served once");
    assert!(OWED.contains(&read.throttle_ms), "{}", read.throttle_ms);
    assert_refused(node.fetch("slow").await, "consumer_byte_rate");
    assert_eq!(node.produce("other").await.expect("has no quota").throttle_ms, 0);
    assert_eq!(node.fetch("other").await.expect("has no quota").throttle_ms, 0);
    let offsets = v1::ListOffsetsRequest {
        topic: TOPIC.to_owned(),
        position: v1::OffsetPosition::Latest.into(),
        ..Default::default()
    };
    let offsets = node.log().list_offsets(by("slow", Request::new(offsets))).await;
    assert_eq!(offsets.expect("never throttled").into_inner().offset, 2);
}

/// A stream of records is never refused: it waits, and goes on at once with other quotas.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_records_waits() {
    let node = Node::start(&format!("*:consumer_byte_rate={RATE},free:consumer_byte_rate=0")).await;
    for _ in 0..2 {
        node.produce("any").await.expect("written");
    }
    let mut slow = node.consume("slow").await;
    let first = slow.message().await.expect("goes on").expect("a record");
    assert!(OWED.contains(&first.throttle_ms), "{}", first.throttle_ms);
    let mut slow = node.consume("slow").await;
    let mut free = node.consume("free").await;
    let read = free.message().await.expect("goes on").expect("a record");
    assert_eq!((read.next_offset, read.throttle_ms), (1, 0));
    assert!(slow.message().now_or_never().is_none(), "it owes for another minute");
    node.set_quotas("").await;
    let read = slow.message().await.expect("goes on").expect("a record");
    assert_eq!((read.next_offset, read.throttle_ms), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_counted_for_each_client_id() {
    let node = Node::start("*:request_rate=1").await;
    let mut asked = 0;
    let error = loop {
        match node.produce("often").await {
            Ok(_) => asked += 1,
            Err(error) => break error,
        }
    };
    assert!(error.reason == R::Overloaded && asked >= 2, "{asked}: {error}");
    assert_eq!(error.metadata["quota"], "request_rate");
    node.fetch("seldom").await.expect("has a second of its own");
}
