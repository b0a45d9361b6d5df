//! Workers on gRPC and REST, and a push receiver. All run until they fail.

use super::accounts::{Kind, Processed};
use crate::sim::application::POLL_INTERVAL;
use crate::sim::cluster::{GRPC_PORT, RECEIVER_PORT, REST_PORT, name};
use crate::sim::network::SimNetwork;
use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use ottla_client::v1::share_group_service_client::ShareGroupServiceClient;
use ottla_client::{Client, Job, v1};
use ottla_host::{ChannelOptions, Network, Stream};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{sleep, timeout};

pub(super) const LEASE: Duration = Duration::from_secs(3);

/// The consumers of one queue.
pub(super) struct Participants {
    pub(super) queue: &'static str,
    pub(super) processed: RefCell<Processed>,
    /// From now on no job fails or hangs.
    pub(super) is_repaired: Cell<bool>,
}

impl Participants {
    pub(super) fn new(queue: &'static str) -> Self {
        Self { queue, processed: RefCell::default(), is_repaired: false.into() }
    }

    async fn process(&self, value: &str, deliveries: u32) -> anyhow::Result<()> {
        let number = value.parse()?;
        let kind = if self.is_repaired.get() { Kind::Healthy } else { Kind::of(number) };
        if kind == Kind::Hanging {
            sleep(LEASE).await;
        }
        ensure!(!matches!(kind, Kind::Failing | Kind::Hanging), "the job is {kind:?}");
        self.processed.borrow_mut().entry(number).or_insert(deliveries);
        Ok(())
    }

    async fn process_json(&self, job: &Value) -> anyhow::Result<bool> {
        let (value, deliveries) =
            job["value"].as_str().zip(job["deliveries"].as_u64()).context("no job")?;
        Ok(self.process(value, deliveries.try_into()?).await.is_ok())
    }

    pub(super) async fn work(
        &self,
        client: &Client,
        at_once: usize,
        time_per_job: Duration,
    ) -> anyhow::Result<()> {
        let handle = async |job: Job| {
            sleep(time_per_job).await;
            self.process(&job.value_str(), job.deliveries).await
        };
        Ok(client.queue(self.queue).at_once(at_once).run(handle).await?)
    }

    /// Asks for all jobs, and settles none.
    pub(super) async fn stall(&self, nodes: u64) -> anyhow::Result<()> {
        for node in (1..=nodes).cycle() {
            let stalled = async {
                let network: Arc<dyn Network> = Arc::new(SimNetwork::default());
                let channel = ChannelOptions::new(LEASE)
                    .keep_alive(LEASE, LEASE)
                    .connect(&network, &name(node), GRPC_PORT)
                    .await?;
                let start =
                    Some(v1::WorkStart { group: self.queue.to_owned(), ..Default::default() });
                let requests = stream::iter([v1::WorkRequest {
                    start,
                    add_credit: 10_000,
                    ..Default::default()
                }]);
                let mut jobs = ShareGroupServiceClient::new(channel)
                    .work(requests.chain(stream::pending()))
                    .await?;
                while jobs.get_mut().message().await?.is_some() {}
                anyhow::Ok(())
            };
            let _broken = Box::pin(stalled).await;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Takes each job at one node, and settles it at the next.
    pub(super) async fn work_over_rest(&self, nodes: u64) -> anyhow::Result<()> {
        for node in (1..=nodes).cycle() {
            let one_job = async {
                let taken =
                    self.post(node, "take", json!({ "wait_ms": 500, "lease_ms": 4_000 })).await?;
                let job = &taken["jobs"][0];
                let verdict = if self.process_json(job).await? { "accept" } else { "release" };
                let settlement = json!({ "receipt": job["receipt"], "verdict": verdict });
                self.post(node % nodes + 1, "settle", json!({ "settlements": [settlement] })).await
            };
            let _failed = timeout(3 * LEASE, Box::pin(one_job)).await;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn post(&self, node: u64, action: &str, body: Value) -> anyhow::Result<Value> {
        let mut stream =
            BufReader::new(SimNetwork::default().connect(&name(node), REST_PORT).await?);
        let (queue, length) = (self.queue, body.to_string().len());
        let head = format!(
            "host: localhost\r\ncontent-type: application/json\r\ncontent-length: {length}"
        );
        stream
            .write_all(
                format!("POST /v1/queues/{queue}/{action} HTTP/1.1\r\n{head}\r\n\r\n{body}")
                    .as_bytes(),
            )
            .await?;
        read_json(&mut stream).await
    }

    pub(super) async fn receive(&self) -> anyhow::Result<()> {
        let mut listener = SimNetwork::default().bind(([0; 4], RECEIVER_PORT).into()).await?;
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(_closed) = connections.next() => {}
                accepted = std::future::poll_fn(|context| listener.poll_accept(context)) => {
                    connections.push(self.respond(BufReader::new(accepted?.0)));
                }
            }
        }
    }

    async fn respond(&self, mut stream: BufReader<Stream>) -> anyhow::Result<()> {
        loop {
            let status = if self.process_json(&read_json(&mut stream).await?["data"]).await? {
                200
            } else {
                502
            };
            stream
                .write_all(
                    format!("HTTP/1.1 {status} Status\r\ncontent-length: 0\r\n\r\n").as_bytes(),
                )
                .await?;
        }
    }
}

/// Reads an HTTP message, and returns its body.
async fn read_json(stream: &mut BufReader<Stream>) -> anyhow::Result<Value> {
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no body")?.parse()?];
    stream.read_exact(&mut body).await?;
    Ok(serde_json::from_slice(&body)?)
}
