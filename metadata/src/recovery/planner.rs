//! Merges the inventories of the surviving nodes into the image of the recovered cluster.
//!
//! The surviving metadata may be stale, so every counter that clients, logs or other nodes may have
//! seen is raised by a margin, and no log is left without a topic.

mod bucket;
#[cfg(test)]
mod tests;

use crate::controller::check_topic_name;
use crate::image::{Broker, Image, Partition, Topic};
use crate::records::{FeatureLevel, FeatureLevels, MAX_PARTITIONS_PER_TOPIC, TopicConfig};
use crate::recovery::inventory::{Inventory, LogSummary};
use ottla_proto::{
    BrokerEpoch, GROUPS_TOPIC, IncarnationId, LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch,
    PartitionId, SHARES_TOPIC, TRANSACTIONS_TOPIC, TopicId,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const TERM_MARGIN: u64 = 100_000;
/// For Raft indexes and metadata offsets. Broker epochs are metadata offsets.
const OFFSET_MARGIN: u64 = 100_000_000;
/// For leader and partition epochs.
const EPOCH_MARGIN: u32 = 10_000;
const PRODUCER_ID_MARGIN: i64 = 1_000_000_000;

/// The input of a recovery.
pub struct Request {
    /// The node that becomes the only voter.
    pub own: Inventory,
    pub others: Vec<Inventory>,
    /// Nodes whose disks are lost.
    pub lost: BTreeSet<NodeId>,
    /// Names for topics that no surviving metadata describes.
    pub names: BTreeMap<TopicId, String>,
    /// If set, no Raft log is needed, but every node must have an inventory or be `lost`. Otherwise
    /// voters without an inventory are lost, and learners are kept.
    pub from_logs: bool,
    /// The newest catalog in the cluster's bucket.
    pub bucket: Option<Image>,
}

/// Why a recovery is not possible as requested.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RecoveryError(String);

/// What a recovery keeps, and what may be missing afterwards.
#[derive(Debug, Default, Serialize)]
pub struct RecoveryReport {
    /// Where the metadata comes from.
    pub source: String,
    pub kept_nodes: BTreeSet<NodeId>,
    /// Their data directories are retired.
    pub lost_nodes: BTreeSet<NodeId>,
    pub topics: Vec<String>,
    /// Those that `ottla topic restore` can still restore.
    pub deleted_topics: Vec<String>,
    /// Partitions of which no replica survives that is known to have been in sync.
    pub incomplete_partitions: Vec<String>,
    /// Partitions of which no replica survives.
    pub lost_partitions: Vec<String>,
    pub warnings: Vec<String>,
}

/// A recovery that is ready to be installed.
pub struct Plan {
    pub report: RecoveryReport,
    pub(super) voter: NodeId,
    pub(super) image: Image,
    pub(super) term: u64,
    pub(super) index: u64,
}

fn require(holds: bool, problem: impl FnOnce() -> String) -> Result<(), RecoveryError> {
    if holds { Ok(()) } else { Err(RecoveryError(problem())) }
}

/// # Errors
/// If the inventories contradict each other or the request, or a node is not accounted for.
pub fn plan(request: &Request) -> Result<Plan, RecoveryError> {
    let mut nodes = BTreeMap::new();
    for inventory in request.others.iter().chain([&request.own]) {
        let id = inventory.node_id;
        let is_new = nodes.insert(id, inventory).is_none() && !request.lost.contains(&id);
        require(is_new, || format!("node {id} is given more than once"))?;
    }
    let (image, report) = Default::default();
    let mut planner = Planner { request, nodes, image, report };
    let voters = planner.choose_metadata()?;
    planner.settle_nodes(&voters)?;
    planner.adopt_bucket_catalog();
    planner.adopt_logs()?;
    planner.settle_partitions();
    let Planner { nodes, mut image, mut report, .. } = planner;
    let seen = nodes.values().flat_map(|node| node.logs.values()).map(|log| log.max_producer_id);
    // Clients can write any producer id, and an absurd one must not exhaust the range.
    let seen = seen.filter(|id| *id < i64::MAX / 2).fold(image.next_producer_id, i64::max);
    image.next_producer_id = seen.saturating_add(PRODUCER_ID_MARGIN);
    image.offset.0 += OFFSET_MARGIN;
    // Survivors must accept the new metadata, even if they have applied changes that it lacks.
    image.history.clear();
    report.topics = image.topic_ids.keys().cloned().collect();
    report.deleted_topics = image.restorable().iter().map(|it| it.topic.name.clone()).collect();
    let image = Image::from_records(&image.to_records())
        .map_err(|error| RecoveryError(format!("the recovered metadata is invalid: {error}")))?;
    Ok(Plan {
        report,
        voter: request.own.node_id,
        image,
        term: nodes.values().map(|it| it.remains.term).fold(0, u64::max) + TERM_MARGIN,
        index: nodes.values().map(|it| it.remains.index).fold(0, u64::max) + OFFSET_MARGIN,
    })
}

struct Planner<'a> {
    request: &'a Request,
    nodes: BTreeMap<NodeId, &'a Inventory>,
    image: Image,
    report: RecoveryReport,
}

impl Planner<'_> {
    /// Starts from the newest surviving image, and returns the voters of the best Raft log.
    fn choose_metadata(&mut self) -> Result<BTreeSet<NodeId>, RecoveryError> {
        let (own, all) = (&self.request.own, || self.nodes.values().copied());
        let identities = all().flat_map(|it| {
            [it.remains.identity, it.remains.image.identity, it.remains.catalog.identity]
        });
        let identities = BTreeSet::from_iter(identities.flatten());
        require(identities.len() <= 1 && all().all(|it| it.cluster_id == own.cluster_id), || {
            "WRONG_CLUSTER: the data belongs to more than one cluster".to_owned()
        })?;
        let log = all().max_by_key(|it| it.remains.last).unwrap_or(own);
        let catalog = all().max_by_key(|it| it.remains.catalog.offset).unwrap_or(own);
        require(self.request.from_logs || log.remains.last.is_some(), || {
            "there is no metadata log to recover from; use `ottla node recover-logs`".to_owned()
        })?;
        let (kind, node, image) = match catalog.remains.catalog.offset > log.remains.image.offset {
            true => ("catalog", catalog.node_id, &catalog.remains.catalog),
            false => ("metadata log", log.node_id, &log.remains.image),
        };
        self.image = image.clone();
        let mut warn = |text: &str| self.report.warnings.push(text.to_owned());
        if image.offset == MetadataOffset(0) {
            require(all().any(|it| !it.logs.is_empty()), || {
                "there are neither metadata nor partition logs to recover".to_owned()
            })?;
            // The logs may use any format of this level.
            self.image.feature_level = FeatureLevel::JOURNAL;
            self.report.source = "the partition logs alone".to_owned();
            warn(
                "topic names and options, deleted topics, users, ACLs, mirrors and the index of tiered records are lost",
            );
            warn("a topic lacks its last partitions if no surviving node has a log of them");
        } else {
            self.report.source = format!("the {kind} of node {node}, at offset {}", image.offset);
            warn("later changes to topics, options, users, ACLs and in-sync replicas are lost");
        }
        if all().any(|it| it.remains.committed > log.remains.last) {
            warn("some committed entries are in no surviving metadata log");
        }
        if image.uploaded_logs().next().is_some() {
            warn("the latest uploads may be unknown; run `ottla bucket verify` afterwards");
        }
        if let Some(identity) = identities.first() {
            self.image.identity = Some(*identity);
            self.image.feature_level = self.image.feature_level.max(FeatureLevel::SAFE_RECOVERY);
        }
        Ok(log.remains.voters.clone())
    }

    /// Registers the survivors, fences all brokers, and retires the directories of lost nodes.
    fn settle_nodes(&mut self, voters: &BTreeSet<NodeId>) -> Result<(), RecoveryError> {
        let image = &mut self.image;
        for (&id, node) in &self.nodes {
            require(!image.retired_directories.contains_key(&node.directory), || {
                format!("the data directory of node {id} was removed from the cluster")
            })?;
            let known = image.brokers.get(&id).map(|broker| Broker::clone(broker));
            let ((host, port), directory) = (node.address.clone(), node.directory);
            let broker =
                Broker { host, port, directory, ..known.unwrap_or_else(|| unregistered(node)) };
            image.brokers.insert(id, Arc::new(broker));
            image.voter_directories.insert(id, directory);
        }
        for id in &self.request.lost {
            require(image.brokers.contains_key(id), || {
                format!("--lost {id}: the node is unknown")
            })?;
        }
        for (id, broker) in image.brokers.clone() {
            let directory = image.voter_directories.get(&id).copied().unwrap_or(broker.directory);
            let is_absent = !self.nodes.contains_key(&id);
            if self.request.lost.contains(&id)
                || image.retired_directories.contains_key(&directory)
                || (is_absent && !self.request.from_logs && voters.contains(&id))
            {
                image.voter_directories.remove(&id);
                image.retired_directories.insert(directory, id);
                self.report.lost_nodes.insert(id);
            } else {
                require(!is_absent || !self.request.from_logs, || {
                    format!("node {id} is not accounted for: pass its --inventory, or --lost {id}")
                })?;
                self.report.kept_nodes.insert(id);
            }
            image.brokers.insert(id, Arc::new(Broker { fenced: true, ..Broker::clone(&broker) }));
        }
        image.offline_replicas.clear();
        Ok(())
    }

    /// Creates or grows topics until every log has a partition.
    fn adopt_logs(&mut self) -> Result<(), RecoveryError> {
        let mut found = BTreeMap::<TopicId, (u32, BTreeSet<&str>)>::new();
        let logs = self.nodes.values().flat_map(|node| &node.logs);
        for (id, log) in logs.filter(|(_, log)| !log.is_set_aside) {
            let is_valid = id.index < MAX_PARTITIONS_PER_TOPIC;
            require(is_valid, || format!("the log {id} has an invalid partition index"))?;
            let (count, resembles) = found.entry(id.topic).or_default();
            *count = (*count).max(id.index + 1);
            resembles.extend(log.resembles.as_deref());
        }
        // A node that was down may still have the logs of a deleted topic. It sets them aside.
        found.retain(|id, _| {
            self.image.topics.contains_key(id) || !self.image.deleted.contains_key(id)
        });
        for id in self.request.names.keys() {
            require(found.contains_key(id) && !self.image.topics.contains_key(id), || {
                format!("--name {id}: no unnamed topic has this id")
            })?;
        }
        for (id, (count, resembles)) in found {
            let mut topic = match self.image.topics.get(&id) {
                Some(topic) => Topic::clone(topic),
                None => self.new_topic(id, resembles.first().copied())?,
            };
            topic.partitions = topic.partitions.max(count);
            self.image.topic_ids.insert(topic.name.clone(), id);
            self.image.topics.insert(id, Arc::new(topic));
        }
        Ok(())
    }

    fn new_topic(&mut self, id: TopicId, resembles: Option<&str>) -> Result<Topic, RecoveryError> {
        let name = self.request.names.get(&id).cloned().unwrap_or_else(|| {
            // Only a suggestion: internal topics are compacted, so a wrong guess deletes records.
            let suggested = resembles.unwrap_or("NAME");
            let advice = format!("topic {id} has no name; to set one, add --name {id}={suggested}");
            self.report.warnings.push(advice);
            format!("recovered-{id}")
        });
        require(!self.image.topic_ids.contains_key(&name), || format!("topic `{name}` exists"))?;
        if !ottla_proto::is_internal_topic(&name) {
            check_topic_name(&name).map_err(|error| RecoveryError(error.message))?;
        }
        let is_state = [GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC].contains(&name.as_str());
        let config = TopicConfig::parse([
            ("cleanup.policy", if is_state { "compact" } else { "delete" }),
            ("durability", "disk"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
        ]);
        let config = config.map_err(|error| RecoveryError(error.to_string()))?;
        Ok(Topic {
            id,
            name,
            partitions: 0,
            config,
            memory_until: MetadataOffset(0),
            renamed: None,
        })
    }

    fn settle_partitions(&mut self) {
        for (topic_id, topic) in self.image.topics.clone() {
            for index in 0..topic.partitions {
                let id = PartitionId { topic: topic_id, index };
                let partition = self.settle_partition(id, format!("{}-{index}", topic.name));
                self.image.partitions.insert(id, Arc::new(partition));
            }
        }
    }

    /// Leaves a partition without a leader, and makes its best surviving replicas eligible.
    fn settle_partition(&mut self, id: PartitionId, name: String) -> Partition {
        let logs = self.nodes.iter().filter_map(|(node, it)| Some((*node, it.logs.get(&id)?)));
        let logs: BTreeMap<NodeId, &LogSummary> = logs.collect();
        let mut partition = match self.image.partitions.get(&id) {
            Some(partition) => Partition::clone(partition),
            None if logs.is_empty() => unassigned(vec![self.request.own.node_id], id.index),
            None => unassigned(logs.keys().copied().collect(), id.index),
        };
        // Of equal logs the last one wins, which is the preferred replica.
        let holders = logs.keys().chain(partition.replicas.iter().rev()).copied();
        let ends =
            holders.filter_map(|node| logs.get(&node).map(|it| (node, (it.last_epoch, it.end))));
        let best = ends.max_by_key(|(_, end)| *end).map(|(node, _)| node);
        if let Some(best) = best.filter(|best| !partition.replicas.contains(best)) {
            partition.replicas.push(best);
            partition.reassignment = None;
        }
        let was_in_sync =
            |node: &NodeId| partition.isr.contains(node) || partition.elr.contains(node);
        let unseen =
            |node: &NodeId| self.report.kept_nodes.contains(node) && !self.nodes.contains_key(node);
        let replicas = || partition.replicas.iter().copied();
        let best_is_complete = logs.keys().any(was_in_sync);
        let is_complete = |node: &NodeId| {
            (Some(*node) == best && best_is_complete) || (unseen(node) && was_in_sync(node))
        };
        let mut eligible = Vec::from_iter(replicas().filter(is_complete));
        let is_unclean = eligible.is_empty();
        if is_unclean {
            eligible.extend(replicas().filter(|node| Some(*node) == best || unseen(node)));
            match eligible.is_empty() {
                true => self.report.lost_partitions.push(name),
                false => self.report.incomplete_partitions.push(name),
            }
        }
        if is_unclean && let Some(log) = self.image.remote_log_after_loss(id) {
            self.image.remote.logs.insert(id, Arc::new(log));
        }
        if is_unclean
            && !eligible.is_empty()
            && self.image.feature_level >= FeatureLevel::LOSS_TRACKING
        {
            let record = self.image.losses.with(id, crate::records::AcceptedLoss::default());
            self.image.losses.0.insert(id, record.losses);
        }
        let epochs = logs.values().filter_map(|log| log.last_epoch);
        let epoch = epochs.fold(partition.leader_epoch, Ord::max);
        let leader_epoch = LeaderEpoch(epoch.0.saturating_add(EPOCH_MARGIN));
        if is_unclean && self.image.feature_level >= FeatureLevel::SAFE_RECOVERY {
            partition.unclean_epoch = Some(leader_epoch);
        }
        Partition {
            // As after `replace-disk`, only an unreplicated partition restarts empty by itself.
            last_leader: eligible
                .first()
                .copied()
                .or(replicas().next().filter(|_| replicas().len() == 1)),
            elr: eligible,
            leader_epoch,
            partition_epoch: PartitionEpoch(
                partition.partition_epoch.0.saturating_add(EPOCH_MARGIN),
            ),
            leader: None,
            isr: Vec::new(),
            last_known_elr: Vec::new(),
            recovering: false,
            ..partition
        }
    }
}

/// A placeholder until the node registers.
fn unregistered(node: &Inventory) -> Broker {
    Broker {
        node_id: node.node_id,
        epoch: BrokerEpoch(1),
        incarnation: IncarnationId(node.directory.0),
        directory: node.directory,
        host: node.address.0.clone(),
        port: node.address.1,
        rack: None,
        kafka: None,
        listeners: BTreeMap::new(),
        fenced: true,
        shutting_down: false,
        levels: FeatureLevels::SUPPORTED,
    }
}

/// A partition without history. Its index rotates the preferred leader.
fn unassigned(mut replicas: Vec<NodeId>, index: u32) -> Partition {
    let preferred = index as usize % replicas.len();
    replicas.rotate_left(preferred);
    Partition {
        replicas,
        reassignment: None,
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        last_leader: None,
        recovering: false,
        leader: None,
        leader_epoch: LeaderEpoch(0),
        unclean_epoch: None,
        partition_epoch: PartitionEpoch(0),
    }
}
