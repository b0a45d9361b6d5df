//! Copies the offsets of groups and the definitions of queues, and follows their deletion.

use super::LocalGroups;
use crate::Result;
use crate::core::acls::hash;
use crate::link::{Cluster, Link};
use crate::source::{GroupKey, Groups, PartitionName, Source, explain};
use futures::stream::{self, StreamExt as _};
use ottla_metadata::controller::MirrorAction;
use ottla_metadata::records::{FeatureLevel, MirroredGroups};
use ottla_proto::internal::v1::{MirroredOffset, MirroredOffsets};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{Offset, PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const CONCURRENT_COMMITS: usize = 16;

/// With metadata of 4 KiB each, these are within the coordinator's limit.
const OFFSETS_PER_COMMIT: usize = 64;

/// Unchanged offsets are stored again after this long, so that they do not expire here.
const REFRESH_INTERVAL: Duration = Duration::from_secs(120);

/// A coordinator that is starting or moving is no problem to report. The first commit creates them all.
const COORDINATOR_WAIT: Duration = Duration::from_secs(5);

/// The stuck partitions that are named.
const MAX_NAMED: usize = 20;

/// The selected groups on both sides.
#[derive(Clone)]
pub(super) struct GroupReading {
    pub(super) source: Groups,
    /// Without the queues that were created here.
    pub(super) local: LocalGroups,
    read_at: Instant,
}

pub(super) async fn read(
    link: &Link,
    cluster: &dyn Cluster,
    source: &mut Source,
    is_stable: bool,
) -> Result<GroupReading> {
    let image = link.node.metadata.image();
    let (mut local, read_at) =
        (LocalGroups::read(cluster, &image, &link.name).await, Instant::now());
    let queues = &image.mirrors.link(&link.name)?.groups.queues;
    local.groups.retain(|key, _| {
        link.selection.has_group(&key.name)
            && (!key.is_share || queues.contains(&hash(key.name.as_bytes())))
    });
    let mut groups = source.groups(|name| link.selection.has_group(name), is_stable).await?;
    for (key, offsets) in &local.groups {
        if !groups.contains_key(key) && offsets.iter().any(|it| !it.is_local) {
            source.add_unlisted(key, &mut groups).await?;
        }
    }
    Ok(GroupReading { source: groups, local, read_at })
}

fn id_of(offset: &MirroredOffset) -> Option<PartitionId> {
    Some(PartitionId { topic: TopicId::from_wire(&offset.topic_id)?, index: offset.partition })
}

/// The changes to each group, and the ends that the copy must reach first.
pub(super) struct Snapshot {
    pub(super) groups: BTreeMap<GroupKey, MirroredOffsets>,
    /// `None` while the source has no leader for the partition.
    pub(super) ends: BTreeMap<PartitionId, Option<Offset>>,
    /// Groups whose offsets could not be read, a sentence each.
    unreadable: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The fingerprints of the copied queues that exist here, if all are known.
    queues: Option<BTreeSet<u64>>,
    pub(super) read_at: Instant,
    /// The number of planned promotions before it was read.
    pub(super) promotions: u64,
}

impl Snapshot {
    pub(super) fn new(
        link: &Link,
        reading: GroupReading,
        ends: &BTreeMap<PartitionName, Result<Offset>>,
        promotions: u64,
    ) -> Self {
        let (image, GroupReading { source, mut local, read_at }) =
            (link.node.metadata.image(), reading);
        let id = |(topic, index): &PartitionName| {
            Some(PartitionId { topic: *image.topic_ids.get(topic)?, index: *index })
        };
        let ends = BTreeMap::from_iter(
            ends.iter().filter_map(|(name, end)| Some((id(name)?, end.clone().ok()))),
        );
        let queues = local.is_complete.then(|| fingerprints(local.groups.keys()).collect());
        let (mut groups, mut unreadable, mut warnings) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (key, group) in source {
            if let Some(code) = group.error {
                unreadable.push(not_copied(&key, &explain(code)));
                continue;
            }
            let lacks = group.not_copied(&key);
            let offsets = Vec::from_iter(group.offsets.into_iter().filter_map(
                |(name, (offset, metadata))| {
                    let topic_id =
                        id(&name).filter(|id| ends.contains_key(id))?.topic.to_wire().into();
                    Some(MirroredOffset {
                        topic_id,
                        partition: name.1,
                        offset,
                        metadata,
                        is_local: false,
                    })
                },
            ));
            // A queue has whole topics.
            let unit = |it: &MirroredOffset| {
                (it.topic_id.clone(), (!key.is_share).then_some(it.partition))
            };
            let (kept, mut deleted) = (
                BTreeSet::from_iter(offsets.iter().map(unit)),
                local.groups.remove(&key).unwrap_or_default(),
            );
            if deleted.iter().any(|it| it.is_local && kept.contains(&unit(it))) {
                warnings.push(format!(
                    "group {:?} has committed offsets here, which are kept instead of the source's",
                    key.name
                ));
            }
            deleted.retain(|it| {
                !it.is_local
                    && !kept.contains(&unit(it))
                    && id_of(it).is_some_and(|id| ends.contains_key(&id))
            });
            if !offsets.is_empty() || !deleted.is_empty() {
                warnings.extend(lacks);
                let queue = group.queue.map(|it| v1::RestoreShareGroupRequest {
                    options: it.options,
                    bindings: it.bindings,
                    ..Default::default()
                });
                let (group, is_share_group) = (key.name.clone(), key.is_share);
                groups.insert(
                    key,
                    MirroredOffsets {
                        group,
                        is_share_group,
                        offsets,
                        deleted,
                        queue,
                        ..Default::default()
                    },
                );
            }
        }
        Self { groups, ends, unreadable, warnings, queues, read_at, promotions }
    }

    /// Keeps the offsets in stuck partitions within their copies, and stores what a forced promotion
    /// must report. `stuck` is `None` if the snapshot has only some of the topics.
    pub(super) async fn prepare(
        &mut self,
        link: &Link,
        stuck: Option<&BTreeMap<PartitionId, Option<Offset>>>,
    ) -> Result<()> {
        let image = link.node.metadata.image();
        let before = &image.mirrors.link(&link.name)?.groups;
        let mut next = MirroredGroups {
            queues: self.queues.take().unwrap_or_else(|| before.queues.clone()),
            ahead_of: before.ahead_of.clone(),
        };
        if image.feature_level >= FeatureLevel::DISASTER_RECOVERY {
            next.queues.extend(fingerprints(self.groups.keys()));
        }
        if let Some(stuck) = stuck {
            for group in self.groups.values_mut() {
                group.offsets.retain_mut(|it| match id_of(it).and_then(|id| stuck.get(&id)) {
                    Some(end) => end.inspect(|end| it.offset = it.offset.min(*end)).is_some(),
                    None => true,
                });
            }
            let names = stuck.keys().filter_map(|id| {
                Some(format!("{}-{}", image.topics.get(&id.topic)?.name, id.index))
            });
            let more = (stuck.len() > MAX_NAMED).then(|| "and others".to_owned());
            next.ahead_of =
                names.take(MAX_NAMED).chain(more).filter(|_| !self.groups.is_empty()).collect();
        }
        if next == *before { Ok(()) } else { link.change(MirrorAction::Groups(next)).await }
    }
}

fn fingerprints<'a>(keys: impl Iterator<Item = &'a GroupKey>) -> impl Iterator<Item = u64> {
    keys.filter(|key| key.is_share).map(|key| hash(key.name.as_bytes()))
}

/// The offsets that this controller has stored.
pub(super) struct Published {
    term: u64,
    groups: BTreeMap<GroupKey, MirroredOffsets>,
    /// When all were last stored, and after how many planned promotions.
    refreshed: (Instant, u64),
    /// The groups that were left out, a sentence each.
    pub(super) problems: Vec<String>,
}

impl Published {
    pub(super) fn new(term: u64) -> Self {
        Self { term, groups: BTreeMap::new(), refreshed: (Instant::now(), 0), problems: Vec::new() }
    }

    /// Stores the offsets that changed.
    pub(super) async fn publish(
        &mut self,
        cluster: &dyn Cluster,
        snapshot: &Snapshot,
        promotions: u64,
    ) {
        if self.refreshed.0.elapsed() >= REFRESH_INTERVAL || self.refreshed.1 != promotions {
            (self.groups, self.refreshed) = (BTreeMap::new(), (Instant::now(), promotions));
        }
        let (mut commits, retry_until) = (Vec::new(), Instant::now() + COORDINATOR_WAIT);
        for (key, group) in &snapshot.groups {
            if self.groups.get(key) != Some(group) {
                commits.push(commit(
                    cluster,
                    key,
                    MirroredOffsets { term: self.term, ..group.clone() },
                    retry_until,
                ));
            }
        }
        let results: Vec<_> = stream::iter(commits).buffered(CONCURRENT_COMMITS).collect().await;
        self.groups.clone_from(&snapshot.groups);
        self.problems.clone_from(&snapshot.unreadable);
        for (key, cause) in results.into_iter().flatten() {
            self.groups.remove(key);
            self.problems.push(not_copied(key, &cause));
        }
    }
}

/// Returns the group with the cause if it fails.
async fn commit<'a>(
    cluster: &dyn Cluster,
    key: &'a GroupKey,
    mut group: MirroredOffsets,
    retry_until: Instant,
) -> Option<(&'a GroupKey, String)> {
    let mut rest = [&mut group.offsets, &mut group.deleted].map(std::mem::take);
    while rest.iter().any(|it| !it.is_empty()) {
        let [offsets, deleted] =
            rest.each_mut().map(|it| it.split_off(it.len().saturating_sub(OFFSETS_PER_COMMIT)));
        match commit_part(
            cluster,
            MirroredOffsets { offsets, deleted, ..group.clone() },
            retry_until,
        )
        .await
        {
            Ok(()) => {}
            // An earlier part has deleted the queue.
            Err(error) if error.reason == ErrorReason::UnknownGroup => {}
            Err(error) if error.reason == ErrorReason::GroupNotEmpty => {
                return Some((key, "it has members here; stop them, or exclude the group".into()));
            }
            Err(error) => return Some((key, error.message)),
        }
    }
    None
}

async fn commit_part(
    cluster: &dyn Cluster,
    part: MirroredOffsets,
    retry_until: Instant,
) -> Result<()> {
    use ErrorReason::{CoordinatorNotAvailable, LeadershipLost, NotCoordinator};
    loop {
        let result = cluster.commit(part.clone()).await;
        match result.as_ref().map_err(|error| error.reason) {
            Err(CoordinatorNotAvailable | LeadershipLost | NotCoordinator)
                if Instant::now() < retry_until =>
            {
                tokio::time::sleep(COORDINATOR_WAIT / 50).await
            }
            _ => return result,
        }
    }
}

fn not_copied(key: &GroupKey, cause: &str) -> String {
    format!("the offsets of group {:?} are not copied: {cause}", key.name)
}
