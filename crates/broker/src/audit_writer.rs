//! Writes audit events to their topic.

use crate::audit::Event;
use crate::internal_topics;
use crate::log::Partitions;
use ottla_proto::{AUDIT_TOPIC, ApiError, v1};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const MAX_BATCH_EVENTS: usize = 100;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The initial retention: one month, capped so that it cannot fill a disk. Operators can change it.
const RETENTION: [(&str, &str); 2] =
    [("retention.ms", "2592000000"), ("retention.bytes", "1073741824")];

/// Writes events to the topic until the node stops.
pub(crate) async fn run(partitions: Partitions, mut events: mpsc::Receiver<Event>) {
    let mut batch = Vec::new();
    while events.recv_many(&mut batch, MAX_BATCH_EVENTS).await > 0 {
        let records = v1::RecordSet { records: batch.drain(..).map(|e| e.record()).collect() };
        while let Err(error) = write(&partitions, records.clone()).await {
            if !error.is_retriable() && !error.is_indefinite() {
                tracing::warn!("events are not in `{AUDIT_TOPIC}`: {error}");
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
        configs: RETENTION.map(|(option, value)| (option.to_owned(), value.to_owned())).into(),
        ..Default::default()
    };
    let image = internal_topics::ensure_with(&partitions.metadata, AUDIT_TOPIC, topic, deadline);
    partitions.write(&*image.await?, AUDIT_TOPIC, 0, records, deadline).await
}
