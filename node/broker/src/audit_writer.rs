//! Writes audit events to their topic.

use crate::audit::EventQueue;
use crate::internal_topics;
use crate::log::Partitions;
use ottla_proto::{AUDIT_TOPIC, ApiError, v1};
use std::time::Duration;
use tokio::time::Instant;

/// Well below the default `max.message.bytes`.
const BATCH_BYTES: usize = 512 * 1024;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The initial options. Only age removes records, because any user can cause events. They override
/// the cluster's defaults.
const OPTIONS: [(&str, &str); 3] =
    [("retention.ms", "2592000000"), ("retention.bytes", "-1"), ("cleanup.policy", "delete")];

/// Writes events to the topic until the node stops.
pub(crate) async fn run(partitions: Partitions, mut events: EventQueue) {
    while let Some((first, permit)) = events.recv().await {
        let mut records = v1::RecordSet { records: vec![first] };
        let (mut bytes, mut memory) = (0, vec![permit]);
        while bytes < BATCH_BYTES
            && let Ok((record, permit)) = events.try_recv()
        {
            bytes += permit.num_permits();
            records.records.push(record);
            memory.push(permit);
        }
        while let Err(error) = write(&partitions, records.clone()).await {
            if !error.is_retriable() && !error.is_indefinite() {
                tracing::warn!("failed to write events to `{AUDIT_TOPIC}`: {error}");
                break;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

async fn write(partitions: &Partitions, records: v1::RecordSet) -> Result<(), ApiError> {
    let deadline = Instant::now() + WRITE_TIMEOUT;
    let topic = || v1::CreateTopicRequest {
        partitions: 1,
        configs: OPTIONS.map(|(option, value)| (option.to_owned(), value.to_owned())).into(),
        ..Default::default()
    };
    let image = internal_topics::ensure_with(&partitions.metadata, AUDIT_TOPIC, topic, deadline);
    partitions
        .write(
            &*image.await?,
            (AUDIT_TOPIC, 0),
            v1::produce_request::Payload::Records(records),
            None,
            deadline,
        )
        .await
}
