//! The source's brokers, topics and leaders.

use super::{Address, Connection, Source, unavailable};
use crate::Result;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{MetadataRequest, MetadataResponse, MetadataTopicName};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topology {
    pub(crate) cluster_id: String,
    pub(crate) brokers: BTreeMap<i32, Address>,
    /// Without internal topics.
    pub(crate) topics: BTreeMap<String, TopicInfo>,
    /// Requested topics that the source did not describe.
    pub(crate) errors: BTreeMap<String, ErrorCode>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicInfo {
    pub(crate) id: [u8; 16],
    /// By partition.
    pub(crate) leaders: Vec<Option<SourceLeader>>,
    /// Kafka's bit field of the operations that the mirror may perform; `i32::MIN` if unknown.
    pub(crate) operations: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SourceLeader {
    pub(crate) broker: i32,
    /// -1 if the source has no epochs.
    pub(crate) epoch: i32,
}

impl TopicInfo {
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.leaders.len()).unwrap_or(u32::MAX)
    }
}

impl Topology {
    pub(crate) fn leader(&self, topic: &str, partition: u32) -> Option<SourceLeader> {
        *self.topics.get(topic)?.leaders.get(partition as usize)?
    }

    /// Asks one broker. `cluster_id` is the expected one.
    pub(crate) async fn of(
        connection: &mut Connection,
        topics: &BTreeSet<&str>,
        cluster_id: &str,
    ) -> Result<Self> {
        Self::read(connection.call(&request(Some(topics))).await?, Some(cluster_id))
    }

    fn read(response: MetadataResponse, expected: Option<&str>) -> Result<Self> {
        if response.error_code != ErrorCode::None {
            return Err(unavailable(format!(
                "the source returns no metadata: {:?}",
                response.error_code
            )));
        }
        let cluster_id = response.cluster_id.unwrap_or_default();
        if let Some(expected) = expected.filter(|expected| *expected != cluster_id) {
            return Err(unavailable(format!(
                "the source's address leads to cluster {cluster_id:?}, not to {expected:?}"
            )));
        }
        let brokers = response.brokers.into_iter().filter_map(|broker| {
            Some((
                broker.node_id,
                Address { host: broker.host, port: broker.port.try_into().ok()? },
            ))
        });
        let mut topology = Self { cluster_id, brokers: brokers.collect(), ..Self::default() };
        for topic in response.topics.into_iter().filter(|topic| !topic.is_internal) {
            let Some(name) = topic.name else { continue };
            if topic.error_code != ErrorCode::None || topic.partitions.is_empty() {
                topology.errors.insert(name, topic.error_code);
                continue;
            }
            let mut leaders = vec![None; topic.partitions.len()];
            for partition in topic.partitions {
                // Old brokers can report stale epochs (KAFKA-9212). They also lack topic ids.
                let epoch = if topic.topic_id == [0; 16] { -1 } else { partition.leader_epoch };
                let broker = partition.leader_id;
                let slot = usize::try_from(partition.index).ok().and_then(|at| leaders.get_mut(at));
                if let Some(slot) = slot.filter(|_| topology.brokers.contains_key(&broker)) {
                    *slot = Some(SourceLeader { broker, epoch });
                }
            }
            let (id, operations) = (topic.topic_id, topic.authorized_operations);
            topology.topics.insert(name, TopicInfo { id, leaders, operations });
        }
        Ok(topology)
    }
}

fn request(topics: Option<&BTreeSet<&str>>) -> MetadataRequest {
    let topic = |name: &&str| MetadataTopicName { name: Some((*name).into()), topic_id: [0; 16] };
    MetadataRequest {
        topics: topics.map(|topics| topics.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: false,
        include_topic_authorized_operations: topics.is_none(),
    }
}

impl Source {
    /// Describes `topics`, or all that the mirror may see.
    pub(crate) async fn topology(&mut self, topics: Option<&BTreeSet<&str>>) -> Result<Topology> {
        let response = self.call_any(&request(topics)).await?;
        let topology = Topology::read(response, self.cluster_id.as_deref());
        let topology = topology.inspect_err(|_| self.preferred = None)?;
        self.brokers.clone_from(&topology.brokers);
        let is_needed = |address: &Address| {
            self.preferred.as_ref() == Some(address)
                || self.brokers.values().any(|it| it == address)
        };
        self.connections.retain(|address, _| is_needed(address));
        Ok(topology)
    }
}
