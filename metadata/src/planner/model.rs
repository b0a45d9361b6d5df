//! The cluster as it will be once all running and planned moves have finished.
//!
//! Nodes, disks, topics and partitions refer to each other by index. Sizes are floats, so that no
//! report can cause an overflow.

use super::initial::Numbers;
use super::outages::{Loss, disk_loss, node_loss};
use super::types::{Inputs, Move};
use super::usage::{DiskUsage, ReplicaUsage, UsageReport, awaits_report};
use crate::image::Partition;
use crate::records::MoveReason;
use ottla_proto::{NodeId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The most moves that one balancing goal adds to a plan. Later plans continue.
pub(super) const MAX_STEPS: usize = 1000;
/// The replicas that these steps may examine together, in about a second.
const MAX_SCANNED: usize = 1_000_000;

/// Stands for a disk whose space is unknown.
const UNLIMITED: DiskUsage =
    DiskUsage { log_bytes: 0, free_bytes: u64::MAX, reserved_bytes: 0, is_full: false };

pub(super) struct Model<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) disks: Vec<Disk>,
    pub(super) topics: Vec<Topic>,
    pub(super) parts: Vec<Part<'a>>,
}

pub(super) struct Node<'a> {
    pub(super) id: NodeId,
    pub(super) rack: usize,
    pub(super) is_leaving: bool,
    pub(super) awaits_report: bool,
    /// Whether it can get replicas.
    pub(super) is_available: bool,
    pub(super) loss: Loss,
    pub(super) disk_loss: Loss,
    pub(super) parts: BTreeSet<usize>,
    pub(super) disks: Range<usize>,
    report: Option<&'a UsageReport>,
}

pub(super) struct Disk {
    pub(super) node: usize,
    number: usize,
    pub(super) capacity: f64,
    pub(super) assigned: f64,
    /// What further copies may use. A replica that leaves frees nothing until it is deleted.
    pub(super) spare: f64,
    /// Whether its node has paused the copies to it.
    pub(super) is_paused: bool,
}

pub(super) struct Topic {
    pub(super) parts: Range<usize>,
    shares: BTreeMap<usize, Share>,
}

/// A node's part of a topic.
#[derive(Clone, Copy, Default)]
pub(super) struct Share {
    pub(super) replicas: i64,
    pub(super) leaders: i64,
}

/// A partition.
pub(super) struct Part<'a> {
    pub(super) id: PartitionId,
    pub(super) state: &'a Partition,
    pub(super) topic: usize,
    pub(super) bytes: f64,
    pub(super) traffic: f64,
    /// The planned replicas, the preferred leader first, and their disks.
    pub(super) nodes: Vec<usize>,
    pub(super) disks: Vec<usize>,
    pub(super) reason: Option<MoveReason>,
    /// Whether balancing may change it.
    pub(super) is_movable: bool,
}

impl Disk {
    pub(super) fn utilization(&self, added_bytes: f64) -> f64 {
        (self.assigned + added_bytes) / self.capacity
    }
}

impl Topic {
    pub(super) fn share(&self, node: usize) -> Share {
        self.shares.get(&node).copied().unwrap_or_default()
    }
}

impl<'a> Model<'a> {
    pub(super) fn new(inputs: Inputs<'a>) -> Self {
        let mut model = Self {
            inputs,
            nodes: Vec::new(),
            disks: Vec::new(),
            topics: Vec::new(),
            parts: Vec::new(),
        };
        inputs.image.brokers.keys().for_each(|id| model.add_node(*id));
        inputs.image.partitions.iter().for_each(|(id, state)| model.add_partition(*id, state));
        model
    }

    fn add_node(&mut self, id: NodeId) {
        let Inputs { image, usage, .. } = self.inputs;
        let (node, first, report) =
            (self.nodes.len(), self.disks.len(), usage.get(&id).map(AsRef::as_ref));
        let disks = report.map(|it: &UsageReport| it.disks.clone()).filter(|it| !it.is_empty());
        for (number, disk) in disks.unwrap_or_else(|| [(0, UNLIMITED)].into()) {
            let spare = disk.free_bytes as f64 - disk.headroom() as f64;
            self.disks.push(Disk {
                node,
                number,
                capacity: disk.capacity(),
                assigned: 0.0,
                spare,
                is_paused: spare < 0.0,
            });
        }
        let is_leaving = image.draining.contains(&id)
            || image.placement.cluster.rebalance.as_ref().is_some_and(|it| it.contains(&id));
        let awaits_report = awaits_report(image, usage, id);
        self.nodes.push(Node {
            id,
            rack: image
                .brokers
                .values()
                .take_while(|it| it.rack != image.brokers[&id].rack)
                .count(),
            is_leaving,
            awaits_report,
            is_available: image.is_active(id) && !is_leaving && !awaits_report,
            loss: node_loss(self.inputs, id),
            disk_loss: disk_loss(self.inputs, id),
            parts: BTreeSet::new(),
            disks: first..self.disks.len(),
            report,
        });
    }

    fn add_partition(&mut self, id: PartitionId, state: &'a Partition) {
        let (image, part) = (self.inputs.image, self.parts.len());
        let nodes = state.replicas.iter().map(|it| self.index_of(*it)).collect::<Option<Vec<_>>>();
        let Some(mut nodes) = nodes.filter(|it| !it.is_empty()) else { return };
        if self.parts.last().is_none_or(|last| last.id.topic != id.topic) {
            self.topics.push(Topic { parts: part..part, shares: BTreeMap::new() });
        }
        let topic = self.topics.len() - 1;
        self.topics[topic].parts.end += 1;
        let reserved =
            image.restore_of(id.topic).and_then(|it| it.partition_bytes.get(id.index as usize));
        let (mut bytes, mut traffic) = (reserved.map_or(0.0, |it| *it as f64), 0.0);
        for replica in nodes.iter().filter_map(|node| self.reported(id, *node)) {
            // A former leader's average decays while that of its successor grows.
            (bytes, traffic) =
                (f64::max(bytes, replica.bytes as f64), traffic + replica.traffic as f64);
        }
        nodes.truncate(state.target().len());
        let is_pinned =
            image.placement.topics.get(&id.topic).is_some_and(|it| it.pinned.contains(&id.index));
        let is_movable = (!is_pinned || self.inputs.is_rebalancing())
            && state.leader.is_some()
            && nodes.iter().all(|it| self.nodes[*it].is_available);
        self.parts.push(Part {
            id,
            state,
            topic,
            bytes,
            traffic,
            nodes: Vec::new(),
            disks: Vec::new(),
            reason: None,
            is_movable,
        });
        self.place(part, nodes);
    }

    /// The limit for a goal whose every step examines all replicas of a node.
    pub(super) fn scan_steps(&self) -> usize {
        let largest = self.nodes.iter().map(|it| it.parts.len()).max().unwrap_or(0);
        MAX_SCANNED.div_ceil(largest.max(1)).min(MAX_STEPS)
    }

    pub(super) fn index_of(&self, id: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |it| it.id).ok()
    }

    pub(super) fn available_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|it| self.nodes[*it].is_available)
    }

    fn reported(&self, id: PartitionId, node: usize) -> Option<&'a ReplicaUsage> {
        self.nodes[node].report?.replicas.get(&id)
    }

    pub(super) fn is_in_sync(&self, part: usize, node: usize) -> bool {
        self.parts[part].state.isr.contains(&self.nodes[node].id)
    }

    /// The bytes that a node lacks of a partition.
    fn missing(&self, part: usize, node: usize) -> f64 {
        let Part { id, bytes, .. } = self.parts[part];
        (bytes - self.reported(id, node).map_or(0.0, |it| it.bytes as f64)).max(0.0)
    }

    /// The disk on which a node puts the next copy.
    pub(super) fn emptiest_disk(&self, node: usize) -> usize {
        self.nodes[node]
            .disks
            .clone()
            .max_by_key(|it| self.disks[*it].spare as i64)
            .expect("each node has a disk")
    }

    /// The disk that has or would get a node's replica.
    pub(super) fn disk_of(&self, part: usize, node: usize) -> usize {
        let (part, mut disks) = (&self.parts[part], self.nodes[node].disks.clone());
        if disks.len() == 1 {
            return disks.start;
        }
        let planned = part.disks.iter().copied().find(|it| disks.contains(it));
        let number = self.reported(part.id, node).map(|it| it.disk);
        planned
            .or_else(|| disks.find(|it| Some(self.disks[*it].number) == number))
            .unwrap_or_else(|| self.emptiest_disk(node))
    }

    pub(super) fn fits(&self, part: usize, node: usize) -> bool {
        self.parts[part].state.replicas.contains(&self.nodes[node].id)
            || self.parts[part].bytes <= self.disks[self.disk_of(part, node)].spare
    }

    pub(super) fn racks(&self, nodes: impl Iterator<Item = usize> + Clone) -> usize {
        let racks = nodes.map(|it| self.nodes[it].rack);
        racks
            .clone()
            .enumerate()
            .filter(|(at, rack)| !racks.clone().take(*at).any(|it| it == *rack))
            .count()
    }

    /// Breaks ties differently for each partition, so that no two nodes share all of their partitions.
    pub(super) fn tie_breaker(&self, part: usize, node: usize) -> u64 {
        let PartitionId { topic, index } = self.parts[part].id;
        Numbers(topic.0.as_u64_pair().1 ^ (u64::from(index) << 16) ^ (self.nodes[node].id.0 << 40))
            .next()
    }

    pub(super) fn place(&mut self, part: usize, nodes: Vec<usize>) {
        let disks = nodes.iter().map(|node| self.disk_of(part, *node)).collect();
        self.count(part, -1);
        (self.parts[part].nodes, self.parts[part].disks) = (nodes, disks);
        self.count(part, 1);
    }

    fn count(&mut self, index: usize, sign: i64) {
        let part = &self.parts[index];
        for (slot, (&node, &disk)) in part.nodes.iter().zip(&part.disks).enumerate() {
            self.disks[disk].assigned += sign as f64 * part.bytes;
            self.disks[disk].spare -= sign as f64 * self.missing(index, node);
            let share = self.topics[part.topic].shares.entry(node).or_default();
            share.replicas += sign;
            share.leaders += sign * i64::from(slot == 0);
            match sign > 0 {
                true => self.nodes[node].parts.insert(index),
                false => self.nodes[node].parts.remove(&index),
            };
        }
    }

    /// Plans a move. Several changes of one partition become one move, with the most urgent reason.
    pub(super) fn assign(&mut self, part: usize, nodes: Vec<usize>, reason: MoveReason) {
        self.place(part, nodes);
        let part = &mut self.parts[part];
        part.reason = Some(part.reason.map_or(reason, |it| it.min(reason)));
        part.is_movable &= reason.is_optional();
    }

    pub(super) fn replace(&mut self, part: usize, from: usize, to: usize, reason: MoveReason) {
        let nodes = self.parts[part].nodes.iter().map(|&it| if it == from { to } else { it });
        self.assign(part, nodes.collect(), reason);
    }

    fn to_move(
        &self,
        part: usize,
        to: Vec<NodeId>,
        except: &[NodeId],
        reason: Option<MoveReason>,
    ) -> Move {
        let Part { id, state, .. } = self.parts[part];
        let copies =
            to.iter().filter(|it| !except.contains(it)).filter_map(|it| self.index_of(*it));
        let bytes = copies.map(|node| self.missing(part, node)).sum::<f64>() as u64;
        Move { partition: id, epoch: state.partition_epoch, to, reason, bytes }
    }

    pub(super) fn moves(&self) -> Vec<Move> {
        let mut changed =
            Vec::from_iter(self.parts.iter().enumerate().filter(|(_, it)| it.reason.is_some()));
        changed.sort_by_key(|(_, it)| (it.reason, it.state.isr.len()));
        let moves = changed.into_iter().filter_map(|(index, part)| {
            let to = Vec::from_iter(part.nodes.iter().map(|it| self.nodes[*it].id));
            (to != part.state.target())
                .then(|| self.to_move(index, to, &part.state.replicas, part.reason))
        });
        moves.collect()
    }

    pub(super) fn running(&self) -> Vec<Move> {
        let moves = self.parts.iter().enumerate().filter_map(|(index, part)| {
            let moving = part.state.reassignment.as_ref()?;
            Some(self.to_move(index, moving.to.clone(), &part.state.isr, moving.reason))
        });
        moves.collect()
    }
}
