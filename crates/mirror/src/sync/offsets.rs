//! Copies group offsets, never ahead of the data.
//!
//! Offsets are read first, then the ends of *all* mirrored partitions, and are stored once the copy
//! has reached those ends. So whatever a group produced from the records below its offsets is here:
//! after a disaster, a pipeline may repeat work but skips none.

use crate::Result;
use crate::link::{Cluster, Link};
use crate::source::{GroupKey, PartitionName, Source, SourceGroup, explain};
use crate::status::Status;
use futures::stream::{self, StreamExt as _};
use ottla_metadata::image::Image;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{Offset, PartitionId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const CONCURRENT_COMMITS: usize = 16;

/// With metadata of 4 KiB each, these fit into one of the coordinator's batches.
const OFFSETS_PER_COMMIT: usize = 200;

/// Unchanged offsets are stored again after this long, so that they do not expire here.
const REFRESH_INTERVAL: Duration = Duration::from_secs(120);

pub(super) type Groups = BTreeMap<GroupKey, SourceGroup>;

/// Reads the selected groups, and returns them with the time before.
pub(super) async fn read(
    link: &Link,
    source: &mut Source,
    is_stable: bool,
) -> Result<(Groups, Instant)> {
    let read_at = Instant::now();
    Ok((source.groups(|name| link.selection.has_group(name), is_stable).await?, read_at))
}

/// Offsets of mirrored partitions, and the ends that the copy must reach first.
pub(super) struct Snapshot {
    pub(super) offsets: BTreeMap<GroupKey, Vec<internal::MirroredOffset>>,
    pub(super) ends: BTreeMap<PartitionId, Offset>,
    /// Groups whose offsets could not be read, a sentence each.
    unreadable: Vec<String>,
    pub(super) read_at: Instant,
    /// The number of planned promotions before it was read.
    pub(super) promotions: u64,
}

impl Snapshot {
    pub(super) fn new(
        link: &Link,
        (groups, read_at): (Groups, Instant),
        ends: &BTreeMap<PartitionName, Offset>,
        promotions: u64,
    ) -> Self {
        let image = link.node.metadata.image();
        let id = |(topic, index): &PartitionName| {
            Some(PartitionId { topic: *image.topic_ids.get(topic)?, index: *index })
        };
        let (mut offsets, mut unreadable) = (BTreeMap::new(), Vec::new());
        for (key, group) in groups {
            if let Some(code) = group.error {
                unreadable.push(not_copied(&key, &explain(code)));
                continue;
            }
            let mirrored = group.offsets.into_iter().filter(|(name, _)| ends.contains_key(name));
            let mirrored = mirrored.filter_map(|(name, (offset, metadata))| {
                let topic_id = id(&name)?.topic.to_wire().into();
                Some(internal::MirroredOffset { topic_id, partition: name.1, offset, metadata })
            });
            offsets.insert(key, mirrored.collect::<Vec<_>>());
        }
        offsets.retain(|_, offsets| !offsets.is_empty());
        let ends = ends.iter().filter_map(|(name, end)| Some((id(name)?, *end))).collect();
        Self { offsets, ends, unreadable, read_at, promotions }
    }

    /// A partition whose copy has not reached its end. Promoted and deleted topics do not count.
    pub(super) fn first_missing(&self, image: &Image, status: &Status) -> Option<PartitionId> {
        let required =
            self.ends.iter().filter(|(id, _)| image.mirrors.following(id.topic).is_some());
        let has = |id, end| {
            status.partitions.get(id).is_some_and(|it| !it.is_stopped && it.end_offset >= end)
        };
        required.filter(|(id, end)| !has(id, **end)).map(|(id, _)| *id).next()
    }
}

/// The offsets that this controller has stored.
pub(super) struct Published {
    term: u64,
    offsets: BTreeMap<GroupKey, Vec<internal::MirroredOffset>>,
    /// When all were last stored, and after how many planned promotions.
    refreshed: (Instant, u64),
    /// The groups that were left out, a sentence each.
    pub(super) problems: Vec<String>,
}

impl Published {
    pub(super) fn new(term: u64) -> Self {
        Self {
            term,
            offsets: BTreeMap::new(),
            refreshed: (Instant::now(), 0),
            problems: Vec::new(),
        }
    }

    /// Stores the offsets that changed.
    pub(super) async fn publish(
        &mut self,
        cluster: &dyn Cluster,
        snapshot: &Snapshot,
        promotions: u64,
    ) {
        if self.refreshed.0.elapsed() >= REFRESH_INTERVAL || self.refreshed.1 != promotions {
            (self.offsets, self.refreshed) = (BTreeMap::new(), (Instant::now(), promotions));
        }
        let mut commits = Vec::new();
        for (key, offsets) in &snapshot.offsets {
            if self.offsets.get(key) != Some(offsets) {
                commits.push(commit(cluster, key, offsets, self.term));
            }
        }
        let results: Vec<_> = stream::iter(commits).buffered(CONCURRENT_COMMITS).collect().await;
        self.offsets.clone_from(&snapshot.offsets);
        self.problems.clone_from(&snapshot.unreadable);
        for (key, cause) in results.into_iter().flatten() {
            self.offsets.remove(key);
            self.problems.push(not_copied(key, &cause));
        }
    }
}

/// Returns the group with the cause if it fails.
async fn commit<'a>(
    cluster: &dyn Cluster,
    key: &'a GroupKey,
    offsets: &[internal::MirroredOffset],
    term: u64,
) -> Option<(&'a GroupKey, String)> {
    for offsets in offsets.chunks(OFFSETS_PER_COMMIT) {
        let (group, is_share_group, offsets) = (key.name.clone(), key.is_share, offsets.to_vec());
        match cluster
            .commit(internal::MirroredOffsets {
                is_restore: false,
                group,
                is_share_group,
                offsets,
                term,
            })
            .await
        {
            Ok(()) => {}
            Err(error) if error.reason == ErrorReason::GroupNotEmpty => {
                return Some((key, "it has members here; stop them, or exclude the group".into()));
            }
            Err(error) => return Some((key, error.message)),
        }
    }
    None
}

fn not_copied(key: &GroupKey, cause: &str) -> String {
    format!("the offsets of group {:?} are not copied: {cause}", key.name)
}
