//! A client that ignores the metadata and always calls one node, so that deposed leaders get requests.

use super::context::{Context, random_key};
use super::history::{Call, ID_HEADER, Page, Stored};
use ottla_client::{ApiError, ClientError, v1};
use ottla_proto::v1::key_service_client::KeyServiceClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Short, so that a frozen node finds a recent request when it resumes.
const TIMEOUT: Duration = Duration::from_millis(400);

/// Most nodes do not lead the partition, and their rejections test little.
const BACKOFF: Duration = Duration::from_millis(300);

type Node = KeyServiceClient<Channel>;

pub(super) async fn run(
    context: Arc<Context>,
    channel: Channel,
    partition: u32,
) -> anyhow::Result<()> {
    let mut node = Node::new(channel);
    while context.pause().await {
        let key = random_key(partition);
        match rand::random_ratio(2, 3) {
            true => get(&context, &mut node, &key).await?,
            false => append(&context, &mut node, &key).await,
        }
    }
    Ok(())
}

async fn get(context: &Context, node: &mut Node, key: &str) -> anyhow::Result<()> {
    let topic = context.environment.topic.to_owned();
    let request = v1::ReadKeyRequest { topic, key: key.to_owned().into(), ..Default::default() };
    let start = context.tick();
    match timeout(TIMEOUT, node.read_key(request)).await {
        Ok(Ok(response)) => {
            let v1::ReadKeyResponse { version, mut records, .. } = response.into_inner();
            let record = records.pop().map(Stored::from_wire).transpose()?;
            context.record(start, Call::Read(Page { version, ..Page::latest(key, record) }));
        }
        Ok(Err(_)) => sleep(BACKOFF).await,
        Err(_) => {}
    }
    Ok(())
}

async fn append(context: &Context, node: &mut Node, key: &str) {
    let version = context.version(key);
    let write = context.compare_and_set(key, version);
    let entry = write.entries[0].clone();
    let record = v1::Record {
        key: Some(entry.key.into()),
        value: entry.value.map(Into::into),
        headers: vec![v1::Header {
            name: ID_HEADER.into(),
            value: Some(entry.id.to_string().into()),
        }],
        timestamp_ms: None,
    };
    let request = v1::AppendRequest {
        topic: context.environment.topic.to_owned(),
        records: vec![record],
        conditions: vec![v1::KeyCondition { key: key.to_owned().into(), version }],
        ..Default::default()
    };
    let start = context.tick();
    match timeout(TIMEOUT, node.append(request)).await {
        Ok(result) => {
            let result = result.map_err(|it| ClientError::from(ApiError::from_status(&it)));
            context.record_write(start, write, result.map(|it| it.get_ref().base_offset));
        }
        Err(_) => context.record(start, Call::Write(write)),
    }
}
