//! The keys under which sled stores each part of the image, and the writes that a change of
//! the image needs. Every value is a metadata record.

use crate::image::{Delta, Image};
use crate::records::{
    ConfigResource, MarkersChanged, MetadataRecord, MirrorChanged, PlacementChanged, RemoteChanged,
};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use imbl::ordset::DiffItem as AclChange;
use ottla_access::{Acl, User};
use ottla_proto::{DirectoryId, MetadataOffset, NodeId, PartitionId, RequestId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Key prefixes, in the order in which their records must be replayed.
const VOTER: u8 = 0;
const BROKER: u8 = 1;
const TOPIC: u8 = 2;
const PARTITION: u8 = 3;
const OFFLINE: u8 = 4;
const RETIRED: u8 = 5;
const LEVEL: u8 = 6;
const REQUEST: u8 = 7;
const DRAINING: u8 = 8;
const SETTINGS: u8 = 9;
const PRODUCER_IDS: u8 = 10;
const USER: u8 = 11;
const ACL: u8 = 12;
const DECOY_KEY: u8 = 13;
const MIRROR: u8 = 14;
const GROUP_CONFIG: u8 = 15;
const REMOTE: u8 = 16;
const DELETED: u8 = 17;
const MARKER: u8 = 18;
const LOSSES: u8 = 19;
const HISTORY: u8 = 20;
const PLACEMENT: u8 = 21;

type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

fn marker_key((id, at): (PartitionId, MetadataOffset)) -> Vec<u8> {
    [&[MARKER], &partition_key(id)[..], &at.0.to_be_bytes()].concat()
}

fn losses_key(id: PartitionId) -> Vec<u8> {
    [&[LOSSES], &partition_key(id)[..]].concat()
}

fn history_key(from: MetadataOffset) -> Vec<u8> {
    [&[HISTORY], &from.0.to_be_bytes()[..]].concat()
}

fn placement_key(entity: &[u8]) -> Vec<u8> {
    [&[PLACEMENT], entity].concat()
}

fn broker_key(node: NodeId) -> Vec<u8> {
    [&[BROKER], &node.0.to_be_bytes()[..]].concat()
}

fn voter_key(node: NodeId) -> Vec<u8> {
    [&[VOTER], &node.0.to_be_bytes()[..]].concat()
}

fn retired_key(directory: DirectoryId) -> Vec<u8> {
    [&[RETIRED], &directory.0.as_bytes()[..]].concat()
}

fn draining_key(node: NodeId) -> Vec<u8> {
    [&[DRAINING], &node.0.to_be_bytes()[..]].concat()
}

fn request_key(id: RequestId) -> Vec<u8> {
    [&[REQUEST], &id.0.as_bytes()[..]].concat()
}

fn topic_key(topic: TopicId) -> Vec<u8> {
    [&[TOPIC], &topic.0.as_bytes()[..]].concat()
}

fn deleted_key(topic: TopicId) -> Vec<u8> {
    [&[DELETED], &topic.0.as_bytes()[..]].concat()
}

fn partition_key(id: PartitionId) -> Vec<u8> {
    [&[PARTITION], &id.topic.0.as_bytes()[..], &id.index.to_be_bytes()[..]].concat()
}

fn offline_key(node: NodeId) -> Vec<u8> {
    [&[OFFLINE], &node.0.to_be_bytes()[..]].concat()
}

fn settings_key(resource: ConfigResource) -> Vec<u8> {
    // 0 is not a valid node id.
    let node = match resource {
        ConfigResource::Cluster => 0,
        ConfigResource::Node(node) => node.0,
    };
    [&[SETTINGS], &node.to_be_bytes()[..]].concat()
}

fn group_config_key(group: &str) -> Vec<u8> {
    [&[GROUP_CONFIG], group.as_bytes()].concat()
}

fn user_key(name: &str) -> Vec<u8> {
    [&[USER], name.as_bytes()].concat()
}

/// An ACL is all that there is to know it by.
fn acl_key(acl: &Acl) -> Vec<u8> {
    let fields = rmp_serde::to_vec(acl).expect("plain structs always serialise into memory");
    [&[ACL], &fields[..]].concat()
}

/// The key of a mirror's entry, and whether the entry exists. Topics precede their partitions.
fn mirror_key(record: &MirrorChanged) -> (Vec<u8>, bool) {
    let (key, exists) = match record {
        MirrorChanged::Link { name, link } => ([&[0], name.as_bytes()].concat(), link.is_some()),
        MirrorChanged::Topic { id, topic } => (topic_key(*id), topic.is_some()),
        MirrorChanged::Partition { id, checkpoint } => (partition_key(*id), checkpoint.is_some()),
    };
    ([&[MIRROR], &key[..]].concat(), exists)
}

fn remote_log_key(id: PartitionId) -> Vec<u8> {
    [&[REMOTE], &partition_key(id)[..]].concat()
}

fn remote_key(record: &RemoteChanged) -> Vec<u8> {
    match record {
        RemoteChanged::Claim(_) => vec![REMOTE],
        RemoteChanged::Log { id, .. } => remote_log_key(*id),
    }
}

/// The key for a record of `Image::to_records`. `None` for the end mark, whose content is in
/// the head.
fn key_of(record: &MetadataRecord) -> Option<Vec<u8>> {
    match record {
        MetadataRecord::BrokerRegistered(record) => Some(broker_key(record.node_id)),
        MetadataRecord::VoterDirectoryRecorded(record) => Some(voter_key(record.node_id)),
        MetadataRecord::TopicCreated(record) => Some(topic_key(record.id)),
        MetadataRecord::PartitionCreated(record) => Some(partition_key(record.partition)),
        MetadataRecord::ReplicasOffline(record) => Some(offline_key(record.node_id)),
        MetadataRecord::DirectoryRetired(record) => Some(retired_key(record.directory)),
        MetadataRecord::ConfigChanged(record) => Some(settings_key(record.resource)),
        MetadataRecord::FeatureLevelFinalised(_) => Some(vec![LEVEL]),
        MetadataRecord::ProducerIdsAllocated(_) => Some(vec![PRODUCER_IDS]),
        MetadataRecord::BrokerDraining(record) => Some(draining_key(record.node_id)),
        MetadataRecord::RequestCarriedOut(record) => Some(request_key(record.id)),
        MetadataRecord::UserChanged(record) => Some(user_key(&record.name)),
        MetadataRecord::AclAdded(record) => Some(acl_key(&record.acl)),
        MetadataRecord::DecoyKeyDrawn(_) => Some(vec![DECOY_KEY]),
        MetadataRecord::MirrorChanged(record) => Some(mirror_key(record).0),
        MetadataRecord::GroupConfigChanged(record) => Some(group_config_key(&record.group)),
        MetadataRecord::RemoteChanged(record) => Some(remote_key(record)),
        MetadataRecord::DeletedTopicChanged(record) => Some(deleted_key(record.id)),
        MetadataRecord::MarkersChanged(MarkersChanged::Stored { partition, at, .. }) => {
            Some(marker_key((*partition, *at)))
        }
        MetadataRecord::LossesChanged(record) => Some(losses_key(record.partition)),
        MetadataRecord::HistoryExtended(record) => Some(history_key(record.from)),
        MetadataRecord::PlacementChanged(record) => Some(placement_key(&match record {
            PlacementChanged::Cluster(_) => Vec::new(),
            PlacementChanged::Node(id, _) => broker_key(*id),
            PlacementChanged::Topic(id, _) => topic_key(*id),
        })),
        // The end mark, and records that never occur in a snapshot.
        MetadataRecord::SnapshotEnded(_)
        | MetadataRecord::MarkersChanged(MarkersChanged::Written(_))
        | MetadataRecord::BrokerFenced(_)
        | MetadataRecord::BrokerUnfenced(_)
        | MetadataRecord::BrokerShutdownStarted(_)
        | MetadataRecord::BrokerUnregistered(_)
        | MetadataRecord::TopicConfigChanged(_)
        | MetadataRecord::TopicGrown(_)
        | MetadataRecord::TopicDeleted(_)
        | MetadataRecord::PartitionChanged(_)
        | MetadataRecord::UserDeleted(_)
        | MetadataRecord::AclRemoved(_) => None,
    }
}

/// Returns the added and changed entries of a map, and adds the removal of the others' keys to `writes`.
fn diff<K: Ord + Clone, V: Clone + PartialEq>(
    before: &OrdMap<K, V>,
    after: &OrdMap<K, V>,
    key_of: fn(K) -> Vec<u8>,
    writes: &mut Writes,
) -> OrdMap<K, V> {
    let mut changed = OrdMap::new();
    for change in before.diff(after) {
        match change {
            DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                drop(changed.insert(key.clone(), value.clone()))
            }
            DiffItem::Remove(key, _) => drop(writes.insert(key_of(key.clone()), None)),
        }
    }
    changed
}

/// The writes that turn one stored image into the other, by key. `None` removes the key.
pub(crate) fn changes(before: &Image, after: &Image) -> Writes {
    let delta = Delta::between(before, after);
    let mut changed = Image::default();
    let mut writes = BTreeMap::new();
    for change in delta.brokers {
        match change.after {
            Some(broker) => drop(changed.brokers.insert(change.key, broker)),
            None => drop(writes.insert(broker_key(change.key), None)),
        }
    }
    for change in delta.topics {
        match change.after {
            Some(topic) => drop(changed.topics.insert(change.key, topic)),
            None => drop(writes.insert(topic_key(change.key), None)),
        }
    }
    for change in delta.partitions {
        match change.after {
            Some(partition) => drop(changed.partitions.insert(change.key, partition)),
            None => drop(writes.insert(partition_key(change.key), None)),
        }
    }
    for change in delta.offline_replicas {
        match change.after {
            Some(offline) => {
                // The record names the broker's registration.
                if let Some(broker) = after.brokers.get(&change.key) {
                    changed.brokers.insert(change.key, Arc::clone(broker));
                }
                changed.offline_replicas.insert(change.key, offline);
            }
            None => drop(writes.insert(offline_key(change.key), None)),
        }
    }
    for change in delta.settings {
        match change.after {
            Some(settings) => drop(changed.settings.insert(change.key, settings)),
            None => drop(writes.insert(settings_key(change.key), None)),
        }
    }
    changed.group_configs =
        diff(&before.group_configs, &after.group_configs, |it| group_config_key(&it), &mut writes);
    changed.voter_directories =
        diff(&before.voter_directories, &after.voter_directories, voter_key, &mut writes);
    changed.retired_directories =
        diff(&before.retired_directories, &after.retired_directories, retired_key, &mut writes);
    changed.deleted = diff(&before.deleted, &after.deleted, deleted_key, &mut writes);
    changed.markers = diff(&before.markers, &after.markers, marker_key, &mut writes);
    changed.losses.0 = diff(&before.losses.0, &after.losses.0, losses_key, &mut writes);
    changed.history = diff(&before.history, &after.history, history_key, &mut writes);
    let (old, new) = (&before.placement, &after.placement);
    changed.placement.nodes =
        diff(&old.nodes, &new.nodes, |id| placement_key(&broker_key(id)), &mut writes);
    changed.placement.topics =
        diff(&old.topics, &new.topics, |id| placement_key(&topic_key(id)), &mut writes);
    if old.cluster != new.cluster {
        // The default has no record that would replace this removal.
        writes.insert(placement_key(&[]), None);
        changed.placement.cluster = new.cluster.clone();
    }
    changed.requests = diff(&before.requests, &after.requests, request_key, &mut writes);
    for node in after.draining.iter().filter(|node| !before.draining.contains(*node)) {
        // The record is only valid beside the broker's registration.
        if let Some(broker) = after.brokers.get(node) {
            changed.brokers.insert(*node, Arc::clone(broker));
        }
        changed.draining.insert(*node);
    }
    for node in before.draining.iter().filter(|node| !after.draining.contains(*node)) {
        writes.insert(draining_key(*node), None);
    }
    for change in before.access.users().diff(after.access.users()) {
        match change {
            DiffItem::Add(name, user) | DiffItem::Update { new: (name, user), .. } => {
                changed.access.set_user(name, Some(User::clone(user)));
            }
            DiffItem::Remove(name, _) => drop(writes.insert(user_key(name), None)),
        }
    }
    for change in before.access.acls().diff(after.access.acls()) {
        match change {
            AclChange::Add(acl) => drop(changed.access.add(Acl::clone(acl))),
            AclChange::Remove(acl) => drop(writes.insert(acl_key(acl), None)),
        }
    }
    if let Some(key) = after.access.decoy_key() {
        changed.access.set_decoy_key(key);
    }
    for record in after.mirrors.changes_since(&before.mirrors) {
        let (key, exists) = mirror_key(&record);
        writes.insert(key, exists.then(|| MetadataRecord::from(record).encode()));
    }
    let (records, deleted) = after.remote.changes_since(&before.remote);
    writes.extend(deleted.into_iter().map(|id| (remote_log_key(id), None)));
    for record in records {
        writes.insert(remote_key(&record), Some(MetadataRecord::from(record).encode()));
    }
    // These values only increase.
    changed.next_producer_id = after.next_producer_id;
    changed.feature_level = after.feature_level;
    changed.identity = after.identity;
    for record in changed.to_records() {
        if let Some(key) = key_of(&record) {
            writes.insert(key, Some(record.encode()));
        }
    }
    writes
}
