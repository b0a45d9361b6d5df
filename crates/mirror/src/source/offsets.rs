//! The offsets of the source's partitions.

use super::{Connection, PartitionName, Source, Topology, by_topic, explain, unavailable};
use crate::Result;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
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
            ListOffsetsPartition { index: index.cast_signed(), current_leader_epoch, timestamp },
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

impl Source {
    /// The high watermarks, or the last stable offsets, of all partitions in `topology`.
    pub(crate) async fn ends(
        &mut self,
        topology: &Topology,
        is_stable: bool,
    ) -> Result<BTreeMap<PartitionName, Offset>> {
        let mut by_broker: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (topic, info) in &topology.topics {
            for (index, leader) in (0..).zip(&info.leaders) {
                let leaderless =
                    || unavailable(format!("{topic}-{index} has no leader at the source"));
                let leader = leader.ok_or_else(leaderless)?;
                by_broker.entry(leader.broker).or_default().push((&**topic, index, leader.epoch));
            }
        }
        let mut ends = BTreeMap::new();
        for (broker, partitions) in by_broker {
            let address = &topology.brokers[&broker];
            let mut connection = self.checkout(address).await?;
            let results = list_offsets(&mut connection, &partitions, LATEST, is_stable).await?;
            self.connections.insert(address.clone(), connection);
            for ((topic, index, _), end) in partitions.into_iter().zip(results) {
                let failed = |code| unavailable(format!("{topic}-{index}: {}", explain(code)));
                ends.insert((topic.to_owned(), index), end.map_err(failed)?);
            }
        }
        Ok(ends)
    }
}
