//! The offsets of the source's consumer groups and share groups.

use super::{Address, PartitionName, Source, explain, unavailable};
use crate::Result;
use crate::core::queues::{QUEUE_CONFIG, decode_queue};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's code for the group resource.
const GROUP: i8 = 32;

const GROUPS_PER_REQUEST: usize = 200;

/// The first version of OffsetFetch that takes several groups.
const BATCHED_VERSION: i16 = 8;

/// Ottla allows a consumer group and a share group with the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupKey {
    pub(crate) name: String,
    pub(crate) is_share: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SourceGroup {
    /// Only Ottla reports the options and bindings of a queue.
    pub(crate) queue: Option<ottla_proto::v1::DescribeShareGroupResponse>,
    pub(crate) has_members: bool,
    /// With their metadata. Leader epochs are left out: Java's consumer would wait for this cluster
    /// to reach them.
    pub(crate) offsets: BTreeMap<PartitionName, (Offset, String)>,
    /// Why offsets may be missing.
    pub(crate) error: Option<ErrorCode>,
}

impl SourceGroup {
    /// What a queue will lack here.
    pub(crate) fn not_copied(&self, key: &GroupKey) -> Option<String> {
        let lacks = match &self.queue {
            None if key.is_share && !self.offsets.is_empty() => "options and bindings",
            Some(queue) if queue.push.is_some() => "push settings",
            _ => return None,
        };
        Some(format!("the {lacks} of queue {:?} are not copied", key.name))
    }

    fn note(&mut self, code: ErrorCode) {
        self.error =
            self.error.or(Some(code)
                .filter(|code| ![ErrorCode::None, ErrorCode::GroupIdNotFound].contains(code)));
    }

    fn add(&mut self, topic: &str, index: i32, offset: i64, metadata: Option<String>) {
        if let (Ok(index), Ok(offset)) = (index.try_into(), offset.try_into()) {
            self.offsets.insert((topic.to_owned(), index), (offset, metadata.unwrap_or_default()));
        }
    }
}

pub(crate) type Groups = BTreeMap<GroupKey, SourceGroup>;

impl Source {
    /// Reads the selected groups from their coordinators. With `is_stable`, offsets in an open
    /// transaction are an error of their group.
    pub(crate) async fn groups(
        &mut self,
        is_selected: impl Fn(&str) -> bool,
        is_stable: bool,
    ) -> Result<Groups> {
        let mut all = Groups::new();
        for address in self.topology(Some(&BTreeSet::new())).await?.brokers.into_values() {
            let listed = self.call(&address, &ListGroupsRequest::default()).await?;
            if listed.error_code != ErrorCode::None {
                let cause = explain(listed.error_code);
                return Err(unavailable(format!("{address} cannot list its groups: {cause}")));
            }
            let (mut consumers, mut shares) = (Vec::new(), Vec::new());
            for group in listed.groups.into_iter().filter(|group| is_selected(&group.group_id)) {
                let is_share = group.protocol_type == "share";
                let has_members = !matches!(group.group_state.as_str(), "" | "Empty" | "Dead");
                let key = GroupKey { name: group.group_id.clone(), is_share };
                all.insert(key, SourceGroup { has_members, ..Default::default() });
                if is_share { &mut shares } else { &mut consumers }.push(group.group_id);
            }
            let version =
                self.connections.get(&address).and_then(|it| it.version::<OffsetFetchRequest>());
            let chunk = if version >= Some(BATCHED_VERSION) { GROUPS_PER_REQUEST } else { 1 };
            for names in consumers.chunks(chunk) {
                self.add_commits(&address, names, is_stable, &mut all).await?;
            }
            for names in shares.chunks(GROUPS_PER_REQUEST) {
                self.add_share_offsets(&address, names, &mut all).await?;
                self.add_queues(&address, names, &mut all).await?;
            }
        }
        Ok(all)
    }

    /// Reads a group that no broker has listed. That alone does not prove that it was deleted: it may be
    /// hidden, or its coordinator may be moving.
    pub(crate) async fn add_unlisted(&mut self, key: &GroupKey, all: &mut Groups) -> Result<()> {
        let (group, names) = (all.entry(key.clone()).or_default(), std::slice::from_ref(&key.name));
        match self.coordinator(&key.name).await? {
            Ok(address) if key.is_share => self.add_share_offsets(&address, names, all).await?,
            Ok(address) => self.add_commits(&address, names, false, all).await?,
            Err(code) => group.error = Some(code),
        }
        Ok(())
    }

    async fn coordinator(
        &mut self,
        group: &str,
    ) -> Result<std::result::Result<Address, ErrorCode>> {
        let request = FindCoordinatorRequest {
            key: group.to_owned(),
            key_type: 0,
            coordinator_keys: vec![group.to_owned()],
        };
        let mut found = self.call_any(&request).await?;
        let batched = found.coordinators.pop().map(|it| (it.error_code, it.host, it.port));
        let (code, host, port) = batched.unwrap_or((found.error_code, found.host, found.port));
        Ok(if code == ErrorCode::None {
            Ok(Address { host, port: port as u16 })
        } else {
            Err(code)
        })
    }

    /// Commits one offset of a group that has no members at the source.
    pub(crate) async fn commit(
        &mut self,
        group: &str,
        topic: &str,
        partition: OffsetCommitPartition,
    ) -> Result<()> {
        let failed = |code| {
            unavailable(match code {
                ErrorCode::UnknownMemberId => {
                    format!("group {group:?} has members at the source: stop them")
                }
                ErrorCode::GroupAuthorizationFailed => {
                    format!("the source denies access: a rollback needs Read on group {group:?}")
                }
                code => format!("group {group:?}: {}", explain(code)),
            })
        };
        let topics = vec![OffsetCommitTopic {
            name: topic.to_owned(),
            partitions: vec![partition],
            ..Default::default()
        }];
        let request =
            OffsetCommitRequest { group_id: group.to_owned(), topics, ..Default::default() };
        loop {
            let code = match self.coordinator(group).await? {
                Ok(address) => {
                    let response = self.call(&address, &request).await?;
                    let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
                    results.next().map_or(ErrorCode::UnknownServerError, |it| it.error_code)
                }
                Err(code) => code,
            };
            match code {
                ErrorCode::None => return Ok(()),
                // The caller has a deadline.
                ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotCoordinator => {
                    tokio::time::sleep(std::time::Duration::from_millis(200)).await
                }
                code => return Err(failed(code)),
            }
        }
    }

    async fn add_queues(
        &mut self,
        address: &Address,
        names: &[String],
        all: &mut Groups,
    ) -> Result<()> {
        let resource = |name: &String| DescribedResource {
            resource_type: GROUP,
            resource_name: name.clone(),
            configuration_keys: Some(vec![QUEUE_CONFIG.to_owned()]),
        };
        let request = DescribeConfigsRequest {
            resources: names.iter().map(resource).collect(),
            ..Default::default()
        };
        for found in self.call(address, &request).await?.results {
            let Some(group) = all.get_mut(&GroupKey { name: found.resource_name, is_share: true })
            else {
                continue;
            };
            group.queue = decode_queue(&found.configs);
            // Kafka and older releases require a further permission, and have no such option.
            if ![ErrorCode::GroupAuthorizationFailed, ErrorCode::InvalidRequest]
                .contains(&found.error_code)
            {
                group.note(found.error_code);
            }
        }
        Ok(())
    }

    async fn add_commits(
        &mut self,
        address: &Address,
        names: &[String],
        require_stable: bool,
        all: &mut Groups,
    ) -> Result<()> {
        let group =
            |name: &String| OffsetFetchGroup { group_id: name.clone(), ..Default::default() };
        let (group_id, groups) = (names[0].clone(), names.iter().map(group).collect());
        let request = OffsetFetchRequest { group_id, topics: None, groups, require_stable };
        let OffsetFetchResponse { topics, error_code, mut groups, .. } =
            self.call(address, &request).await?;
        if groups.is_empty() {
            groups.push(FetchedOffsetsGroup { group_id: request.group_id, topics, error_code });
        }
        for FetchedOffsetsGroup { group_id: name, topics, error_code } in groups {
            let Some(group) = all.get_mut(&GroupKey { name, is_share: false }) else { continue };
            group.note(error_code);
            for FetchedOffsetsTopic { name, partitions, .. } in topics {
                for partition in partitions {
                    group.note(partition.error_code);
                    group.add(
                        &name,
                        partition.index,
                        partition.committed_offset,
                        partition.metadata,
                    );
                }
            }
        }
        Ok(())
    }

    async fn add_share_offsets(
        &mut self,
        address: &Address,
        names: &[String],
        all: &mut Groups,
    ) -> Result<()> {
        let group =
            |name: &String| ShareGroupOffsetsWanted { group_id: name.clone(), topics: None };
        let request =
            DescribeShareGroupOffsetsRequest { groups: names.iter().map(group).collect() };
        for found in self.call(address, &request).await?.groups {
            let key = GroupKey { name: found.group_id, is_share: true };
            let Some(group) = all.get_mut(&key) else { continue };
            group.note(found.error_code);
            for topic in found.topics {
                for partition in topic.partitions {
                    group.note(partition.error_code);
                    let (index, offset) = (partition.partition_index, partition.start_offset);
                    group.add(&topic.topic_name, index, offset, None);
                }
            }
        }
        Ok(())
    }
}
