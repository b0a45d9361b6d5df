//! Follows the source's topics, options, group offsets and ACLs. Runs on the node with the active
//! controller, so that one node writes group offsets.

mod acls;
mod local;
mod offsets;
mod promote;
mod topics;

pub(crate) use local::LocalGroups;
pub(crate) use promote::{forced, planned};

use crate::Result;
use crate::core::barrier::{Barrier, PartitionState};
use crate::link::{Cluster, Link};
use crate::source::Source;
use crate::status::Status;
use offsets::{Published, Snapshot};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between cycles. Slow cycles lengthen it, which bounds the load on the source.
const PAUSE: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30);
const PAUSE_FACTOR: u32 = 4;

const MAX_PROBLEMS: usize = 100;

struct Syncer {
    link: Arc<Link>,
    cluster: Arc<dyn Cluster>,
    source: Source,
    /// Offsets that wait for the copy to reach them.
    waiting: Option<Snapshot>,
    published: Published,
    barrier: Barrier,
    started: Instant,
}

/// Runs until it is dropped.
pub(crate) async fn run(link: Arc<Link>, cluster: Arc<dyn Cluster>) {
    let mut quorum = link.node.metadata.quorum_changes();
    while let Ok(term) = quorum.wait_for(|quorum| quorum.active_here).await.map(|it| it.term) {
        let mut syncer = Syncer {
            link: Arc::clone(&link),
            cluster: Arc::clone(&cluster),
            source: link.source(),
            waiting: None,
            barrier: Barrier::default(),
            started: Instant::now(),
            published: Published::new(term),
        };
        tokio::select! {
            biased;
            _ = quorum.wait_for(|quorum| !quorum.active_here || quorum.term != term) => {}
            () = Box::pin(syncer.run()) => {}
        }
        let mut progress = link.state.progress.lock();
        (progress.problems, progress.warnings) = Default::default();
    }
}

impl Syncer {
    async fn run(&mut self) {
        let mut previous = Duration::ZERO;
        loop {
            let (started, mut problems) = (Instant::now(), Vec::new());
            let result = self.cycle(&mut problems).await;
            let has_failed = result.map_err(|error| problems.push(error.message)).is_err();
            self.report(problems);
            // A timeout says nothing about the cost of a cycle.
            let took = if has_failed { Duration::ZERO } else { started.elapsed() };
            let usual = std::mem::replace(&mut previous, took).min(took);
            sleep((usual * PAUSE_FACTOR).clamp(*PAUSE.start(), *PAUSE.end())).await;
        }
    }

    async fn cycle(&mut self, problems: &mut Vec<String>) -> Result<()> {
        let (link, cluster) = (&*self.link, &*self.cluster);
        let promotions = *link.state.promotions.lock().await;
        // Before the topics: whatever a group's work has produced must be among them.
        let groups = match &self.waiting {
            Some(_) => None,
            None => Some(offsets::read(link, cluster, &mut self.source, false).await),
        };
        let topology = topics::sync(link, &mut self.source, problems).await?;
        if link.settings.options.acls {
            acls::sync(link, &mut self.source, problems).await;
        }
        if let Some(groups) = groups.transpose()? {
            let ends = self.source.ends(&topology, false).await;
            self.waiting = Some(Snapshot::new(link, groups, &ends, promotions));
        }
        let image = link.node.metadata.image();
        if let Some(Snapshot { ends, .. }) = &mut self.waiting {
            // A topic that was promoted or deleted never reaches its end.
            ends.retain(|id, _| {
                image.topics.get(&id.topic).is_some_and(|it| topology.topics.contains_key(&it.name))
            });
            if ends.values().any(Option::is_none) {
                let later = self.source.ends(&topology, false).await;
                for (id, end) in ends {
                    *end = end.or_else(|| {
                        later.get(&(image.topics[&id.topic].name.clone(), id.index))?.clone().ok()
                    });
                }
            }
        }
        let status = Status::gather(cluster, &image, &link.name).await;
        let promotions = link.state.promotions.lock().await;
        self.waiting.take_if(|snapshot| snapshot.promotions != *promotions);
        let states = self.waiting.iter().flat_map(|it| &it.ends).map(|(&id, &source_end)| {
            let checkpoint = image.mirrors.checkpoint(id);
            let known = status.partitions.get(&id).filter(|_| !checkpoint.needs_comparison());
            let is_blocked = known.is_some_and(|it| it.is_held_back || !it.error.is_empty());
            (
                id,
                PartitionState {
                    source_end,
                    copied: known.map(|it| it.end_offset),
                    is_blocked,
                    is_stopped: checkpoint.stopped.is_some(),
                },
            )
        });
        let stuck = self.barrier.check(states, self.started.elapsed().as_millis() as u64);
        if let Some(mut snapshot) = self.waiting.take_if(|_| stuck.is_some()) {
            snapshot.prepare(link, stuck.as_ref()).await?;
            self.published.publish(cluster, &snapshot, *promotions).await;
            let mut progress = link.state.progress.lock();
            progress.warnings = snapshot.warnings;
            if self.published.problems.is_empty() {
                progress.offsets_read_at = Some(snapshot.read_at);
            }
        }
        problems.extend(self.published.problems.iter().cloned());
        Ok(())
    }

    fn report(&self, mut problems: Vec<String>) {
        if let Some(more @ 1..) = problems.len().checked_sub(MAX_PROBLEMS) {
            problems.truncate(MAX_PROBLEMS);
            problems.push(format!("there are {more} more problems"));
        }
        let mut progress = self.link.state.progress.lock();
        for problem in problems.iter().filter(|problem| !progress.problems.contains(problem)) {
            tracing::warn!(mirror = self.link.name, "{problem}");
        }
        progress.problems = problems;
    }
}
