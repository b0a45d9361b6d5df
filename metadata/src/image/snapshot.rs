//! Converts an image to the records of a snapshot, and back.

use super::{Broker, CarriedOut, Image, Mirrors, Partition, Remote, ReplayError, Settings, Topic};
use crate::records::{
    AclAdded, BrokerDraining, ConfigChanged, ConfigResource, DecoyKeyDrawn, DeletedTopicChanged,
    DirectoryRetired, FeatureLevel, FeatureLevelFinalised, GroupConfigChanged, HistoryExtended,
    LossesChanged, MarkersChanged, MetadataRecord, PartitionCreated, ProducerIdsAllocated,
    ReplicasOffline, RequestCarriedOut, SnapshotEnded, UserChanged, VoterDirectoryRecorded,
};
use ottla_access::{Acl, User};
use ottla_proto::{PartitionId, RequestId};

impl Image {
    /// Records whose replay on an empty image produces this one, including its offset.
    #[must_use]
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let level = Some(self.feature_level).filter(|level| *level > FeatureLevel::FIRST);
        let level =
            level.map(|level| FeatureLevelFinalised { level, identity: self.identity }.into());
        let voters = self
            .voter_directories
            .iter()
            .map(|(&node_id, &directory)| VoterDirectoryRecorded { node_id, directory }.into());
        let retired = self
            .retired_directories
            .iter()
            .map(|(&directory, &node_id)| DirectoryRetired { node_id, directory }.into());
        let brokers = self.brokers.values().map(|broker| Broker::clone(broker).into());
        let settings =
            self.settings.iter().map(|(&resource, settings)| setting(resource, settings).into());
        let topics = self.topics.values().map(|topic| Topic::clone(topic).into());
        let partitions =
            self.partitions.iter().map(|(&id, partition)| partition_creation(id, partition).into());
        let offline = self.offline_replicas.iter().filter_map(|(node, partitions)| {
            let epoch = self.brokers.get(node)?.epoch;
            let partitions = partitions.iter().copied().collect();
            Some(ReplicasOffline { node_id: *node, epoch, partitions }.into())
        });
        let draining = self.draining.iter();
        let draining = draining.map(|&node_id| BrokerDraining { node_id, draining: true }.into());
        let requests = self.requests.iter().map(|(&id, done)| request(id, done).into());
        let next_producer_id = Some(self.next_producer_id).filter(|next| *next > 0);
        let producer_ids =
            next_producer_id.map(|next| ProducerIdsAllocated { next_producer_id: next });
        let users = self.access.users().iter();
        let users = users
            .map(|(name, user)| UserChanged { name: name.clone(), user: User::clone(user) }.into());
        let acls = self.access.acls().iter().map(|acl| AclAdded { acl: Acl::clone(acl) }.into());
        let key = self.access.decoy_key().map(|key| DecoyKeyDrawn { key: key.clone() }.into());
        let access = key.into_iter().chain(users).chain(acls);
        let mirrors = self.mirrors.changes_since(&Mirrors::default()).into_iter().map(Into::into);
        let groups = self.group_configs.iter();
        let groups = groups
            .map(|(group, &config)| GroupConfigChanged { group: group.clone(), config }.into());
        let end = std::iter::once(SnapshotEnded { offset: self.offset }.into());
        let members =
            level.into_iter().chain(producer_ids.map(Into::into)).chain(retired).chain(voters);
        let cluster =
            members.chain(brokers).chain(settings).chain(topics).chain(partitions).chain(offline);
        cluster
            .chain(draining)
            .chain(requests)
            .chain(access)
            .chain(groups)
            .chain(mirrors)
            .chain(self.remote.changes_since(&Remote::default()).0.into_iter().map(Into::into))
            .chain(self.deleted.values().map(|it| DeletedTopicChanged::from((**it).clone()).into()))
            .chain(self.markers.iter().map(|(&(partition, at), marker)| {
                MarkersChanged::Stored { partition, at, marker: marker.clone() }.into()
            }))
            .chain(self.losses.0.iter().map(|(&partition, losses)| {
                LossesChanged { partition, losses: losses.clone() }.into()
            }))
            .chain(self.history.iter().map(|(&from, &id)| HistoryExtended { from, id }.into()))
            .chain(self.placement.to_records().map(Into::into))
            .chain(end)
            .collect()
    }

    /// Replays records on an empty image.
    ///
    /// # Errors
    /// The first record that does not fit.
    pub fn from_records<'a>(
        records: impl IntoIterator<Item = &'a MetadataRecord>,
    ) -> Result<Self, ReplayError> {
        let mut image = Self::default();
        for record in records {
            image.replay(record)?;
        }
        Ok(image)
    }
}

fn request(id: RequestId, done: &CarriedOut) -> RequestCarriedOut {
    RequestCarriedOut {
        id,
        what: done.what.clone(),
        topic: done.topic,
        added: done.added,
        at_ms: done.at_ms,
        forgotten: Vec::new(),
    }
}

fn setting(resource: ConfigResource, settings: &Settings) -> ConfigChanged {
    let Settings { topics, nodes } = settings.clone();
    ConfigChanged { resource, topics, nodes }
}

pub(crate) fn partition_creation(id: PartitionId, partition: &Partition) -> PartitionCreated {
    PartitionCreated {
        partition: id,
        replicas: partition.replicas.clone(),
        reassignment: partition.reassignment.clone(),
        isr: partition.isr.clone(),
        elr: partition.elr.clone(),
        last_known_elr: partition.last_known_elr.clone(),
        last_leader: partition.last_leader,
        recovering: partition.recovering,
        unclean_epoch: partition.unclean_epoch,
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
    }
}
