//! Aborts the transactions that were open where a partition lost records.
//!
//! Without its marker, such a transaction would block `read_committed` consumers, and then share the
//! outcome of the producer's next one. The partition rejects transactional writes meanwhile.

use super::manual_abort::{abort_live, abort_marker, candidates};
use crate::Broker;
use ottla_commitlog::ActiveProducer;
use ottla_coordinator::transaction::{Describe, Producer, State};
use ottla_proto::{ApiError, PartitionId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(broker: &Broker) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let partitions = Vec::from_iter(broker.metadata.image().losses.0.keys().copied());
        for partition in partitions {
            for found in broker.replicas.interrupted_transactions(partition) {
                if let Err(error) = Box::pin(abort(broker, partition, &found)).await {
                    tracing::debug!(%partition, %error, "failed to abort an interrupted transaction; will retry");
                }
            }
        }
    }
}

async fn abort(
    broker: &Broker,
    partition: PartitionId,
    found: &ActiveProducer,
) -> Result<(), ApiError> {
    let (producer, deadline) =
        (Producer { id: found.id, epoch: found.epoch }, Instant::now() + TIMEOUT);
    for id in candidates(broker, producer, deadline).await? {
        let transaction = broker.transactions.router.send(&id, Describe, deadline).await?;
        match &transaction.state {
            State::Prepare(prepared) if prepared.marker.id == producer.id => return Ok(()),
            State::Ongoing { partitions, .. }
                if transaction.producer.id == producer.id && partitions.contains(&partition) =>
            {
                return abort_live(broker, &id, deadline).await;
            }
            _ => {}
        }
    }
    // A stored marker knows the outcome, and the coordinator's may have arrived meanwhile.
    let is_open =
        broker.replicas.interrupted_transactions(partition).iter().any(|it| it.id == found.id);
    if !is_open || broker.metadata.image().awaits_markers(partition) {
        return Ok(());
    }
    tracing::warn!(%partition, offset = found.open_since, "aborting a transaction whose marker was lost");
    broker.markers.write_to(abort_marker(found), partition).await
}
