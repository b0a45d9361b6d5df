//! DescribeProducers and WriteTxnMarkers, with which tools find and abort open transactions.

use super::errors::code;
use super::{DEFAULT_TIMEOUT, Handler, offset_number, partition_index, unique};
use ottla_broker::log::{ActiveProducer, DescribeProducers};
use ottla_broker::transaction::{Producer, WriteTxnMarker};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use std::collections::BTreeMap;
use tokio::time::Instant;

impl Handler {
    pub(super) async fn describe_producers(
        &self,
        request: DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let deadline = Instant::now() + DEFAULT_TIMEOUT;
        // A partition can have thousands of producers, so each is described only once.
        let mut requested: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for TxnTopic { name, partitions } in request.topics {
            requested.entry(name).or_default().extend(partitions);
        }
        let mut topics = Vec::new();
        for (name, indexes) in requested {
            let mut partitions = Vec::new();
            for index in unique(indexes) {
                let describe =
                    DescribeProducers { topic: &name, partition: partition_index(index) };
                let empty = PartitionProducers { index, ..Default::default() };
                partitions.push(match self.call_until(describe, deadline).await {
                    Ok(all) => PartitionProducers {
                        active_producers: all.into_iter().map(described).collect(),
                        ..empty
                    },
                    Err(error) => PartitionProducers { error_code: code(&error), ..empty },
                });
            }
            topics.push(TopicProducers { name, partitions });
        }
        DescribeProducersResponse { throttle_time_ms: 0, topics }
    }

    pub(super) async fn write_markers(
        &self,
        request: WriteTxnMarkersRequest,
    ) -> WriteTxnMarkersResponse {
        let deadline = Instant::now() + DEFAULT_TIMEOUT;
        let mut markers = Vec::new();
        for marker in request.markers {
            let producer = Producer { id: marker.producer_id, epoch: marker.producer_epoch };
            let (mut topics, commit) = (Vec::new(), marker.committed);
            for TxnTopic { name, partitions: indexes } in marker.topics {
                let mut partitions = Vec::new();
                for index in indexes {
                    let partition = partition_index(index);
                    let write = WriteTxnMarker { topic: &name, partition, producer, commit };
                    let error = self.call_until(write, deadline).await.err();
                    let error_code = error.map_or(ErrorCode::None, |error| code(&error));
                    partitions.push(WrittenMarkerPartition { index, error_code });
                }
                topics.push(WrittenMarkerTopic { name, partitions });
            }
            markers.push(WrittenMarker { producer_id: producer.id, topics });
        }
        WriteTxnMarkersResponse { markers }
    }
}

fn described(producer: ActiveProducer) -> DescribedProducer {
    DescribedProducer {
        producer_id: producer.id,
        producer_epoch: producer.epoch.into(),
        last_sequence: producer.last_sequence.unwrap_or(-1),
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.open_since.map_or(-1, offset_number),
    }
}
