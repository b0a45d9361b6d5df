//! Collects the evidence for `core::sweep`, and deletes the objects that it proves obsolete.

use crate::bucket::Bucket;
use crate::core::manifest::entries_from;
use crate::core::names;
use crate::core::sweep::{TopicAction, TopicEvidence, base_index, cutoff_ms, is_obsolete};
use crate::schedule::Schedule;
use crate::{Result, Tier, catalog, owner, positions, prefix};
use futures::{StreamExt as _, stream};
use ottla_metadata::image::{Delta, Image};
use ottla_metadata::records::{BucketClaim, ObjectId, RemoteLog};
use ottla_proto::{Offset, PartitionId, TopicId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const CONCURRENT_PARTITIONS: usize = 4;

/// 1 MiB of topic ids.
const MAX_OBSERVED_DELETIONS: usize = 65_536;

pub(crate) async fn run(tier: &Tier) {
    let mut schedule = Schedule::new(tier, "deleting objects", tier.bucket.options.delete_delay);
    let deletions = &Mutex::default();
    let mut sweeper = Sweeper { tier, deletions, swept: BTreeMap::new(), unknown: BTreeSet::new() };
    let sweeps = async {
        loop {
            let claim = schedule.due().await;
            schedule.done(sweeper.sweep(claim).await);
        }
    };
    tokio::join!(observe_deletions(tier, deletions), sweeps);
}

/// A topic that is created and deleted between two catalogs is in none of them.
async fn observe_deletions(tier: &Tier, deletions: &Mutex<VecDeque<TopicId>>) {
    let mut images = tier.metadata.images();
    let topics_of = |image: &Image| Image { topics: image.topics.clone(), ..Image::default() };
    let mut before = topics_of(&images.borrow_and_update());
    while images.changed().await.is_ok() {
        let after = topics_of(&images.borrow_and_update());
        let (changes, mut deletions) = (Delta::between(&before, &after).topics, deletions.lock());
        deletions.extend(changes.iter().filter(|it| it.after.is_none()).map(|it| it.key));
        let excess = deletions.len().saturating_sub(MAX_OBSERVED_DELETIONS);
        deletions.drain(..excess);
        before = after;
    }
}

struct Sweeper<'a> {
    tier: &'a Tier,
    /// The topics whose deletion this node has observed, oldest first.
    deletions: &'a Mutex<VecDeque<TopicId>>,
    /// The version and start of each partition at its last sweep. An idle one needs no requests.
    swept: BTreeMap<PartitionId, (u64, Offset)>,
    /// The topics in the bucket that are not known to be this cluster's, as last logged.
    unknown: BTreeSet<TopicId>,
}

impl Sweeper<'_> {
    async fn sweep(&mut self, claim: BucketClaim) -> Result<()> {
        let (tier, bucket) = (self.tier, &self.tier.bucket);
        // A restore may have taken the bucket over since the last check.
        let is_owner = owner::read(tier).await?.is_some_and(|(_, owner)| owner.claim == claim);
        let delay_ms = i64::try_from(bucket.options.delete_delay.as_millis()).unwrap_or(i64::MAX);
        let Some(cutoff_ms) = cutoff_ms(is_owner, tier.metadata.clock().confirmed_ms(), delay_ms)
        else {
            return Ok(());
        };
        let mut catalogs = catalog::list_own(tier, claim).await?;
        let times_ms = Vec::from_iter(catalogs.iter().map(|name| names::catalog_time(name)));
        let Some(position) = base_index(&times_ms, cutoff_ms) else { return Ok(()) };
        let base = catalog::read(bucket, &catalogs[position]).await?;
        let dirs = bucket.list(names::TOPICS).await?.dirs;
        // After the listing, so that it has every listed topic that still exists.
        let current = tier.current_image().await?;
        catalog::check_history(bucket, claim, &base, &current).await?;
        catalogs.truncate(position);
        let mut others = prefix::other_clusters(bucket, Some(claim.incarnation)).await?;
        others.retain(|it| it.is_superseded && !it.catalogs.is_empty());
        let predecessors = Vec::from_iter(others.iter().map(|it| it.incarnation));
        positions::sweep(bucket, claim.incarnation, base.time_ms, &predecessors).await?;
        catalogs.extend(others.into_iter().flat_map(|it| it.catalogs));
        let deletions = BTreeSet::from_iter(self.deletions.lock().iter().copied());
        let topics =
            BTreeMap::from_iter(dirs.iter().filter_map(|dir| names::topic_of(dir)).map(|id| {
                (
                    id,
                    TopicEvidence {
                        is_in_base: base.image.topics.contains_key(&id),
                        is_retained: current.retains(id),
                        was_own: deletions.contains(&id),
                    },
                )
            }));
        // The catalogs are the evidence for the topics, so they are deleted afterwards.
        self.sweep_topics(topics, &catalogs).await?;
        bucket.delete(catalogs, "newer catalogs exist").await?;
        self.sweep_partitions(&base.image, &current).await
    }

    /// Deletes the objects of those absent topics that the cluster is known to have had.
    async fn sweep_topics(
        &mut self,
        mut topics: BTreeMap<TopicId, TopicEvidence>,
        catalogs: &[String],
    ) -> Result<()> {
        let bucket = &self.tier.bucket;
        let mut partitions = BTreeMap::<TopicId, Vec<String>>::new();
        topics.retain(|_, evidence| evidence.action() != TopicAction::Keep);
        for &id in topics.keys() {
            for dir in bucket.list(&names::topic_dir(id)).await?.dirs {
                // A file system keeps the empty directories of topics that were swept.
                if !bucket.list(&dir).await?.objects.is_empty() {
                    partitions.entry(id).or_default().push(dir);
                }
            }
        }
        topics.retain(|id, _| partitions.contains_key(id));
        for name in catalogs {
            if topics.values().any(|it| it.action() == TopicAction::KeepUnknown)
                && let Some(catalog) = catalog::read_if_intact(bucket, name).await?
            {
                for (id, evidence) in &mut topics {
                    evidence.was_own |=
                        catalog.image.topics.contains_key(id) || catalog.deleted.contains(id);
                }
            }
        }
        let kept = partitions.extract_if(.., |id, _| topics[id].action() != TopicAction::Delete);
        let unknown = BTreeSet::from_iter(kept.map(|(id, _)| id));
        for id in unknown.difference(&self.unknown) {
            let dir = names::topic_dir(*id);
            tracing::warn!(dir, "tiered storage: keeping the objects of an unknown topic");
        }
        self.unknown = unknown;
        for dir in partitions.into_values().flatten() {
            let mut names = bucket.list(&dir).await?.objects;
            names.retain(|name| names::object_id(name).is_some());
            bucket.delete(names, "their topic was deleted").await?;
        }
        Ok(())
    }

    /// A partition that fails does not stop the others.
    async fn sweep_partitions(&mut self, base: &Image, current: &Image) -> Result<()> {
        let (bucket, logs) = (&*self.tier.bucket, &base.remote.logs);
        self.swept.retain(|id, version| {
            logs.get(id).is_some_and(|log| (log.version, log.start) == *version)
        });
        let changed = logs.iter().filter(|(id, _)| !self.swept.contains_key(id));
        let sweeps = changed.map(|(id, log)| (*id, Arc::clone(log), current.remote.log(*id)));
        let mut sweeps = stream::iter(sweeps.collect::<Vec<_>>())
            .map(|(id, log, current)| async move {
                sweep_partition(bucket, id, &log, &current)
                    .await
                    .map(|()| (id, (log.version, log.start)))
            })
            .buffer_unordered(CONCURRENT_PARTITIONS);
        let mut result = Ok(());
        while let Some(swept) = sweeps.next().await {
            match swept {
                Ok((id, version)) => drop(self.swept.insert(id, version)),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

/// Keeps the objects of `current` too, so that even an undetected divergence loses no live records.
pub(crate) async fn sweep_partition(
    bucket: &Bucket,
    id: PartitionId,
    base: &RemoteLog,
    current: &RemoteLog,
) -> Result<()> {
    let mut live = BTreeSet::<ObjectId>::new();
    let mut logs = [base, current];
    // Shared manifests and pages are read once, for the log that needs more of them.
    logs.sort_by_key(|log| log.start);
    for log in logs {
        let Some(summary) = log.manifest.filter(|it| live.insert(it.id)) else { continue };
        let manifest = bucket.load_manifest(id, summary).await?;
        for page in entries_from(&manifest.pages, log.start) {
            if live.insert(page.id) {
                let entries = bucket.load_page(id, *page).await?;
                live.extend(entries_from(&entries, log.start).iter().map(|entry| entry.id));
            }
        }
        live.extend(entries_from(&manifest.tail, log.start).iter().map(|entry| entry.id));
    }
    let mut names = bucket.list(&names::partition_dir(id)).await?.objects;
    let is_dead = |it: ObjectId| is_obsolete(it.version, base.version, live.contains(&it));
    names.retain(|name| names::object_id(name).is_some_and(is_dead));
    bucket.delete(names, "no manifest lists them").await
}
