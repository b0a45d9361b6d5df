//! The controller and the planner, with brokers that copy a replica in one step.

use super::checks::check_image;
use super::script::{CLUSTER, options};
use crate::controller::*;
use crate::image::{Image, Partition};
use crate::planner::{
    self, DiskUsage, Inputs, Obstacle, Plan, ReplicaUsage, Scheduler, Usage, UsageReport,
};
use crate::records::FeatureLevels;
use ottla_proto::{DirectoryId, IncarnationId, NodeId, PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

pub(super) const GB: u64 = 1_000_000_000;
pub(super) const MINUTE: u64 = 60_000;

#[derive(Default)]
pub(super) struct Fleet {
    pub(super) image: Image,
    pub(super) disk_bytes: BTreeMap<u64, u64>,
    pub(super) sizes: BTreeMap<PartitionId, u64>,
    pub(super) traffic: BTreeMap<PartitionId, u64>,
    pub(super) now_ms: u64,
    pub(super) copied: u64,
    scheduler: Scheduler,
}

impl Fleet {
    pub(super) fn new(nodes: u64) -> Self {
        let mut fleet = Self::default();
        (1..=nodes).for_each(|node| fleet.join(node, 1000 * GB, None));
        fleet
    }

    /// Each command meets a new controller, so nothing can depend on its memory.
    pub(super) fn run(&mut self, command: Command) {
        let mut controller =
            Controller::activate(options(FeatureLevels::SUPPORTED), &self.image, 0);
        let batch = controller.decide_batch(&self.image, vec![command], 0);
        assert!(batch.replies[0].is_ok(), "{:?}", batch.replies);
        self.image = batch.image;
    }

    pub(super) fn configure(&mut self, edit: impl FnOnce(&mut AlterAutopilot)) {
        let mut request = AlterAutopilot::default();
        edit(&mut request);
        self.run(Command::Placement(PlacementCommand::Configure(request)));
    }

    pub(super) fn join(&mut self, node: u64, disk_bytes: u64, rack: Option<u64>) {
        let id = Uuid::from_u128(node.into());
        self.run(Command::RegisterBroker(RegisterBroker {
            cluster_id: CLUSTER.to_owned(),
            node_id: NodeId(node),
            incarnation: IncarnationId(id),
            directory: DirectoryId(id),
            host: "localhost".to_owned(),
            port: 7401,
            rack: rack.map(|it| it.to_string()),
            kafka: None,
            listeners: Default::default(),
            levels: FeatureLevels::SUPPORTED,
            previous_broker_epoch: None,
            is_restored: false,
            previous_stream_open: false,
        }));
        self.disk_bytes.insert(node, disk_bytes);
        self.set_up(node, true);
    }

    pub(super) fn set_up(&mut self, node: u64, is_up: bool) {
        let (node_id, metadata_offset) = (NodeId(node), self.image.offset);
        let broker_epoch = self.image.brokers[&node_id].epoch;
        self.run(Command::Heartbeat(Heartbeat {
            node_id,
            broker_epoch,
            metadata_offset,
            want_fence: !is_up,
            want_shutdown: false,
        }));
        self.observe();
    }

    /// Topics are named `t0`, `t1` and so on.
    pub(super) fn create(&mut self, replication_factor: u32, sizes: &[u64]) -> Vec<PartitionId> {
        let number = self.image.topics.len();
        let topic = TopicId(Uuid::from_u128(number as u128 + 1));
        self.run(Command::CreateTopic(CreateTopic {
            name: format!("t{number}"),
            topic_id: topic,
            partitions: sizes.len() as u32,
            replication_factor,
            configs: [].into(),
            validate_only: false,
            placement_seed: number as u64,
            assignments: Vec::new(),
        }));
        let ids = Vec::from_iter(self.image.partitions_of(topic).map(|it| it.0));
        self.sizes.extend(ids.iter().copied().zip(sizes.iter().copied()));
        ids
    }

    fn report(&self, node: NodeId) -> UsageReport {
        let stored = self
            .image
            .partitions
            .iter()
            .filter(|(_, it)| it.origin().contains(&node) || it.isr.contains(&node));
        let replicas = BTreeMap::from_iter(stored.map(|(id, it)| {
            let traffic =
                self.traffic.get(id).copied().filter(|_| it.leader == Some(node)).unwrap_or(0);
            (*id, ReplicaUsage { disk: 0, bytes: self.sizes[id], traffic })
        }));
        let log_bytes = replicas.values().map(|it| it.bytes).sum();
        let free_bytes = self.disk_bytes[&node.0].saturating_sub(log_bytes);
        let disk =
            DiskUsage { log_bytes, free_bytes, reserved_bytes: GB, is_full: free_bytes < GB };
        UsageReport { disks: [(0, disk)].into(), replicas, is_partial: false }
    }

    pub(super) fn used(&self, node: u64) -> u64 {
        self.report(NodeId(node)).disks[&0].log_bytes
    }

    pub(super) fn usage(&self) -> Usage {
        self.image
            .brokers
            .keys()
            .filter(|it| self.image.is_active(**it))
            .map(|it| (*it, self.report(*it).into()))
            .collect()
    }

    pub(super) fn inputs<'a>(&'a self, usage: &'a Usage) -> Inputs<'a> {
        let image = &self.image;
        Inputs {
            image,
            usage,
            mode: image.placement.cluster.mode,
            now_ms: self.now_ms as i64,
            uptime_ms: self.now_ms,
            is_settled: true,
        }
    }

    pub(super) fn plan(&self) -> Plan {
        planner::plan(self.inputs(&self.usage()))
    }

    pub(super) fn obstacles(&self) -> BTreeSet<Obstacle> {
        self.plan().blocked.iter().map(|it| it.obstacle).collect()
    }

    pub(super) fn observe(&mut self) {
        for (node_id, report) in self.usage() {
            let before = self.image.placement.pressure(node_id).cloned().unwrap_or_default();
            let (broker_epoch, pressure) =
                (self.image.brokers[&node_id].epoch, report.pressure(&self.image, &before));
            if pressure != before {
                self.run(Command::Placement(PlacementCommand::ReportPressure {
                    node_id,
                    broker_epoch,
                    pressure,
                }));
            }
        }
        self.run(Command::Placement(PlacementCommand::Observe { now_ms: self.now_ms as i64 }));
        check_image(&self.image);
    }

    pub(super) fn start_moves(&mut self) {
        self.observe();
        let (mut scheduler, usage) = (std::mem::take(&mut self.scheduler), self.usage());
        let moves = scheduler.select(self.inputs(&usage), &planner::plan(self.inputs(&usage)));
        self.scheduler = scheduler;
        self.run(Command::Placement(PlacementCommand::StartMoves(moves)));
    }

    /// Lets a node's replicas join their ISRs.
    pub(super) fn catch_up(&mut self, node: u64) {
        let (image, node) = (self.image.clone(), NodeId(node));
        for (&id, it) in image
            .partitions
            .iter()
            .filter(|(_, it)| it.replicas.contains(&node) && !it.isr.contains(&node))
        {
            let Some(leader) =
                it.leader.filter(|_| image.is_active(node) && !image.lacks_space(node, id))
            else {
                continue;
            };
            let disk = self.report(node).disks[&0];
            // A node pauses the copies to a disk that is nearly full.
            if it.adding().contains(&node) && disk.free_bytes < disk.headroom() {
                continue;
            }
            let new_isr =
                it.isr.iter().chain([&node]).map(|it| (*it, image.brokers[it].epoch)).collect();
            let proposal = IsrProposal {
                partition: id,
                leader_epoch: it.leader_epoch,
                partition_epoch: it.partition_epoch,
                new_isr,
                recovered: true,
            };
            self.run(Command::AlterPartition(AlterPartition {
                node_id: leader,
                broker_epoch: image.brokers[&leader].epoch,
                partitions: vec![proposal],
            }));
            if it.adding().contains(&node) {
                self.copied += self.sizes[&id];
                assert!(
                    self.used(node.0) <= self.disk_bytes[&node.0] / 10 * 9,
                    "a move has filled node {node}"
                );
            }
        }
    }

    /// Runs until nothing changes. Each round outlasts the cooldown, so that it cannot hide a cycle.
    pub(super) fn settle(&mut self) {
        for _ in 0..100 {
            let before = self.image.offset;
            self.now_ms += 61 * MINUTE;
            self.start_moves();
            self.disk_bytes.clone().into_keys().for_each(|node| self.catch_up(node));
            self.run(Command::BalanceLeaders);
            if self.image.offset == before {
                return;
            }
        }
        panic!("the moves do not end: {:?}", self.plan());
    }

    pub(super) fn count(&self, test: impl Fn(&Partition) -> bool) -> usize {
        self.image.partitions.values().filter(|it| test(it)).count()
    }

    pub(super) fn replicas_on(&self, node: u64) -> usize {
        self.count(|it| it.replicas.contains(&NodeId(node)))
    }

    /// The difference between the nodes' highest and lowest value.
    pub(super) fn spread(&self, value: impl Fn(u64) -> u64) -> u64 {
        let values = BTreeSet::from_iter(self.disk_bytes.keys().map(|it| value(*it)));
        values.last().unwrap() - values.first().unwrap()
    }

    pub(super) fn leader_spread(&self, ids: &[PartitionId]) -> u64 {
        self.spread(|node| {
            ids.iter().filter(|it| self.image.partitions[*it].leader == Some(NodeId(node))).count()
                as u64
        })
    }
}
