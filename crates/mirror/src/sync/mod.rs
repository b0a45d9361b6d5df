//! Follows the source's topics, options, group offsets and ACLs. Runs on the node with the active
//! controller, so that one node writes group offsets.

mod acls;
mod offsets;
mod promote;
mod topics;

pub(crate) use promote::{forced, planned};

use crate::Result;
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
            published: Published::new(term),
        };
        tokio::select! {
            biased;
            _ = quorum.wait_for(|quorum| !quorum.active_here || quorum.term != term) => {}
            () = Box::pin(syncer.run()) => {}
        }
        link.state.progress.lock().problems.clear();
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
            None => Some(offsets::read(link, &mut self.source, false).await),
        };
        let topology = topics::sync(link, &mut self.source, problems).await?;
        if link.settings.options.acls {
            acls::sync(link, &mut self.source, problems).await;
        }
        if let Some(groups) = groups.transpose()? {
            let ends = self.source.ends(&topology, false).await?;
            self.waiting = Some(Snapshot::new(link, groups, &ends, promotions));
        }
        let image = link.node.metadata.image();
        let status = Status::gather(cluster, &image, &link.name).await;
        let promotions = link.state.promotions.lock().await;
        self.waiting.take_if(|snapshot| snapshot.promotions != *promotions);
        if let Some(snapshot) =
            self.waiting.take_if(|it| it.first_missing(&image, &status).is_none())
        {
            self.published.publish(cluster, &snapshot, *promotions).await;
            link.state.progress.lock().offsets_read_at = Some(snapshot.read_at);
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
