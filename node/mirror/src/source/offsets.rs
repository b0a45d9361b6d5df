//! The source's partitions: their offsets, and single batches.

use super::{Connection, PartitionName, Source, Topology, by_topic, explain, unavailable};
use crate::Result;
use crate::core::batches::{Decoded, decode};
use ottla_host::blocking;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::Offset;
use std::collections::BTreeMap;

/// Kafka's special timestamps.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;

/// Asks a leader for one offset of each partition, which is given with its leader epoch. Every
/// partition has a result.
pub(crate) async fn list_offsets(
    connection: &mut Connection,
    partitions: &[(&str, u32, i32)],
    timestamp: i64,
    is_stable: bool,
) -> Result<Vec<std::result::Result<Offset, ErrorCode>>> {
    let requested = partitions.iter().map(|&(topic, index, current_leader_epoch)| {
        (
            topic,
            ListOffsetsPartition {
                index: index.cast_signed(),
                current_leader_epoch,
                timestamp,
                ..Default::default()
            },
        )
    });
    let request = ListOffsetsRequest {
        isolation_level: is_stable.into(),
        topics: by_topic(requested, |name, partitions| ListOffsetsTopic { name, partitions }),
        ..Default::default()
    };
    let response = connection.call(&request).await?;
    let found = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| ((topic.name.as_str(), it.index.cast_unsigned()), it))
    });
    let found: BTreeMap<_, _> = found.collect();
    let result = |&(topic, index, _): &(&str, u32, i32)| match found.get(&(topic, index)) {
        Some(listed) if listed.error_code != ErrorCode::None => Err(listed.error_code),
        listed => {
            listed.and_then(|it| it.offset.try_into().ok()).ok_or(ErrorCode::OffsetNotAvailable)
        }
    };
    Ok(partitions.iter().map(result).collect())
}

/// The response to one sampling request.
const SAMPLE_BYTES: i32 = 4 * 1024 * 1024;

/// Decodes the batch at one offset of each partition, which is given with the batch's expected size.
/// A partition has no result if the source returns nothing for it.
pub(crate) async fn sample<T: Send + 'static>(
    connection: &mut Connection,
    mut wanted: BTreeMap<PartitionName, (Offset, usize)>,
    inspect: fn(std::result::Result<Decoded, String>) -> T,
) -> Result<BTreeMap<PartitionName, std::result::Result<T, ErrorCode>>> {
    let mut found = BTreeMap::new();
    while !wanted.is_empty() {
        let partitions = wanted.iter().map(|((topic, index), &(offset, bytes))| {
            (
                &**topic,
                FetchPartition {
                    index: index.cast_signed(),
                    fetch_offset: offset.cast_signed(),
                    max_bytes: bytes as i32,
                    ..Default::default()
                },
            )
        });
        let topics = by_topic(partitions, |name, partitions| FetchTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = FetchRequest {
            max_wait_ms: 250,
            min_bytes: 1,
            max_bytes: SAMPLE_BYTES,
            topics,
            ..Default::default()
        };
        let before = wanted.len();
        for topic in connection.fetch(&request).await?.topics {
            for partition in topic.partitions {
                let name = (topic.name.clone(), partition.index.cast_unsigned());
                let Some(&(offset, _)) = wanted.get(&name) else { continue };
                let result = match partition.error_code {
                    ErrorCode::None if partition.high_watermark <= offset.cast_signed() => {
                        Err(ErrorCode::OffsetOutOfRange)
                    }
                    ErrorCode::None => {
                        match blocking(move || decode(&partition.records, &[], offset))
                            .await
                            .map_err(unavailable)?
                        {
                            // Only the first batch of a response is always whole.
                            Ok(decoded) if decoded.next == offset => continue,
                            decoded => Ok(inspect(decoded)),
                        }
                    }
                    code => Err(code),
                };
                wanted.remove(&name);
                found.insert(name, result);
            }
        }
        if wanted.len() == before {
            break;
        }
    }
    Ok(found)
}

/// A connection to the leader of one partition.
pub(crate) struct SourcePartition {
    pub(crate) connection: Connection,
    pub(crate) name: PartitionName,
    pub(crate) topic_id: [u8; 16],
    /// From its log start to its last stable offset.
    pub(crate) offsets: std::ops::Range<Offset>,
}

impl SourcePartition {
    pub(crate) async fn offset(
        &mut self,
        timestamp: i64,
    ) -> Result<std::result::Result<Offset, ErrorCode>> {
        Ok(list_offsets(&mut self.connection, &[(&self.name.0, self.name.1, -1)], timestamp, true)
            .await?[0])
    }

    pub(crate) fn error(&self, code: ErrorCode) -> ottla_proto::ApiError {
        unavailable(format!("{}-{}: {}", self.name.0, self.name.1, explain(code)))
    }
}

impl Topology {
    /// The partitions of each leader, with their epochs.
    pub(crate) fn by_leader(&self) -> BTreeMap<Option<i32>, Vec<(&str, u32, i32)>> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (topic, info) in &self.topics {
            for (index, leader) in (0..).zip(&info.leaders) {
                all.entry(leader.map(|it| it.broker)).or_default().push((
                    &**topic,
                    index,
                    leader.map_or(-1, |it| it.epoch),
                ));
            }
        }
        all
    }
}

impl Source {
    pub(crate) async fn partition(&mut self, topic: &str, index: u32) -> Result<SourcePartition> {
        let topology = self.topology(Some(&[topic].into())).await?;
        let Some(leader) = topology.leader(topic, index) else {
            let exists = topology.topics.get(topic).is_some_and(|it| index < it.partitions());
            let code = if exists {
                ErrorCode::LeaderNotAvailable
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            return Err(unavailable(format!(
                "{topic}-{index}: {}",
                explain(*topology.errors.get(topic).unwrap_or(&code))
            )));
        };
        let (connection, topic_id) =
            (self.checkout(&topology.brokers[&leader.broker]).await?, topology.topics[topic].id);
        let mut partition = SourcePartition {
            connection,
            name: (topic.to_owned(), index),
            topic_id,
            offsets: 0..0,
        };
        let (start, end) = (partition.offset(EARLIEST).await?, partition.offset(LATEST).await?);
        partition.offsets =
            start.and_then(|start| Ok(start..end?)).map_err(|code| partition.error(code))?;
        Ok(partition)
    }

    /// The high watermark, or the last stable offset, of each partition in `topology`.
    pub(crate) async fn ends(
        &mut self,
        topology: &Topology,
        is_stable: bool,
    ) -> BTreeMap<PartitionName, Result<Offset>> {
        let mut ends = BTreeMap::new();
        for (broker, partitions) in topology.by_leader() {
            let results = async {
                let address = &topology.brokers
                    [&broker.ok_or_else(|| unavailable("it has no leader at the source"))?];
                let mut connection = self.checkout(address).await?;
                let results = list_offsets(&mut connection, &partitions, LATEST, is_stable).await?;
                self.connections.insert(address.clone(), connection);
                Result::Ok(results)
            };
            let results = results.await;
            for (at, (topic, index, _)) in partitions.into_iter().enumerate() {
                let end = results
                    .as_ref()
                    .map_err(|it| it.message.clone())
                    .and_then(|all| all[at].map_err(explain));
                ends.insert(
                    (topic.to_owned(), index),
                    end.map_err(|cause| unavailable(format!("{topic}-{index}: {cause}"))),
                );
            }
        }
        ends
    }
}
