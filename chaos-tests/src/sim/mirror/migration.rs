//! The operator: creates the mirror, watches it during the faults, and ends it.

use super::checks::{self, Comparison, Ends};
use super::plan::{Ending, Plan};
use super::workload::{self, COMPACTED, PARTITIONS, PLAIN, Workload};
use crate::sim::application::{POLL_INTERVAL, client_of, prepare, retry};
use crate::sim::cluster::name;
use crate::sim::network::KAFKA_PORT;
use crate::sim::shared::Shared;
use crate::sim::trace;
use anyhow::{Context as _, ensure};
use futures::FutureExt as _;
use ottla_client::IsolationLevel::{ReadCommitted, ReadUncommitted};
use ottla_client::{Client, ClientError, v1};
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(in crate::sim) const MIRROR: &str = "east";

/// How long the applications write after a reversal.
const REVERSED_FOR: Duration = Duration::from_millis(1_500);

struct Migration<'a> {
    shared: &'a Shared,
    plan: &'a Plan,
    source: Client,
    target: Client,
    workload: Workload,
}

/// Returns the number of records that were compared.
pub(super) async fn run(shared: &Shared, plan: &Plan) -> anyhow::Result<usize> {
    let (source, target) = tokio::try_join!(
        prepare(plan.source(), 3).boxed_local(),
        prepare(plan.target(), 3).boxed_local(),
    )?;
    workload::create_topics(&source).boxed_local().await?;
    let migration = Migration { shared, plan, source, target, workload: Workload::default() };
    let ((), ends) = tokio::try_join!(
        migration.workload.run(&migration.source).boxed_local(),
        migration.mirror().boxed_local(),
    )?;
    match plan.ending {
        Ending::PlannedPromotion => migration.promote_as_planned().boxed_local().await,
        Ending::ForcedPromotion => migration.compare(ends.as_ref()).boxed_local().await,
        Ending::Reversal => migration.reverse().boxed_local().await,
    }
}

impl Migration<'_> {
    /// Runs beside the applications, and stops them. Returns the ends of a forced promotion.
    async fn mirror(&self) -> anyhow::Result<Option<Ends>> {
        self.create().boxed_local().await?;
        self.shared.begun.store(true, Relaxed);
        let grow = async {
            sleep(self.plan.ends_after / 3).await;
            let grown = self.source.admin().create_partitions(PLAIN, PARTITIONS + 1, false).await;
            grown.context("adding a partition")
        };
        tokio::try_join!(grow.boxed_local(), self.watch().boxed_local())?;
        let ends = match self.plan.ending {
            Ending::ForcedPromotion => Some(self.promote(true).boxed_local().await?),
            Ending::PlannedPromotion | Ending::Reversal => None,
        };
        self.workload.stop();
        Ok(ends)
    }

    /// Creates the mirror once the source has compaction gaps, and waits for its first offsets.
    async fn create(&self) -> anyhow::Result<()> {
        retry("compacting the source", async || {
            let records = checks::read(&self.source, (COMPACTED, 0), ReadCommitted).await?;
            ensure!(records.first().is_some_and(|first| first.offset > 0), "nothing is removed");
            Ok(())
        })
        .await?;
        let (name, source) = (MIRROR.to_owned(), Some(kafka_ports(self.plan.source())));
        let request = v1::CreateMirrorRequest { name, source, ..Default::default() };
        retry("creating the mirror", async || {
            Ok(self.target.admin().create_mirror(request.clone()).await?)
        })
        .await?;
        retry("copying the group's offset", async || {
            workload::committed(&self.target).await?.context("it has none")
        })
        .await?;
        checks::writes_are_rejected(&self.target).await
    }

    /// Checks the target until the ending is due.
    async fn watch(&self) -> anyhow::Result<()> {
        let (until, target) = (Instant::now() + self.plan.ends_after, &self.target);
        while Instant::now() < until {
            let results = tokio::join!(
                checks::nothing_is_stopped(target).boxed_local(),
                checks::offset_is_not_ahead(target).boxed_local(),
                checks::writes_are_rejected(target).boxed_local(),
            );
            for result in [results.0, results.1, results.2] {
                match result {
                    Err(error) if error.is::<ClientError>() => trace::told(&error.to_string()),
                    result => result?,
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn promote(&self, force: bool) -> anyhow::Result<Ends> {
        let name = MIRROR.to_owned();
        let request = v1::PromoteMirrorRequest { name, force, ..Default::default() };
        retry("promoting", async || {
            Ok(self.target.admin().promote_mirror(request.clone()).await?)
        })
        .await?;
        self.restart_producer().boxed_local().await
    }

    async fn restart_producer(&self) -> anyhow::Result<Ends> {
        let client = retry("connecting", async || Ok(client_of(self.plan.target()).await?)).await?;
        checks::a_fresh_producer_works(&client).boxed_local().await
    }

    async fn promote_as_planned(&self) -> anyhow::Result<usize> {
        self.promote(false).boxed_local().await?;
        checks::offsets_are_equal(&self.source, &self.target).await?;
        self.compare(None).boxed_local().await
    }

    /// Compares a promoted target with the source.
    async fn compare(&self, ends: Option<&Ends>) -> anyhow::Result<usize> {
        self.await_last_fault().await;
        checks::offset_is_not_ahead(&self.target).boxed_local().await?;
        let compacted = self.workload.compacted.take();
        let (source, copy, isolation) = (&self.source, &self.target, ReadUncommitted);
        let comparison = Comparison { source, copy, isolation, ends, compacted: &compacted };
        comparison.run().boxed_local().await
    }

    async fn reverse(&self) -> anyhow::Result<usize> {
        let (source, copy) = (&self.target, &self.source);
        let topic_id = async || {
            anyhow::Ok(copy.admin().describe_topic(PLAIN).boxed_local().await?.topic.topic_id)
        };
        let before = topic_id().await?;
        retry("reversing", async || {
            let (admin, other) = (source.admin(), copy.admin());
            let back = kafka_ports(self.plan.target());
            Ok(admin.reverse_mirror(MIRROR, &other, back).boxed_local().await?)
        })
        .await?;
        self.restart_producer().boxed_local().await?;
        self.await_last_fault().await;
        checks::offsets_are_equal(copy, source).await?;
        checks::writes_are_rejected(copy).boxed_local().await?;
        let stop = async {
            sleep(REVERSED_FOR).await;
            self.workload.stop();
            anyhow::Ok(())
        };
        tokio::try_join!(self.workload.run(source).boxed_local(), stop)?;

        let compacted = self.workload.compacted.take();
        let comparison = Comparison {
            source,
            copy,
            isolation: ReadCommitted,
            ends: None,
            compacted: &compacted,
        };
        let compared = retry("copying back", async || {
            checks::nothing_is_stopped(copy).await?;
            checks::offsets_are_equal(source, copy).await?;
            comparison.run().boxed_local().await
        })
        .await?;
        ensure!(topic_id().await? == before, "the former source's topic was copied again");
        Ok(compared)
    }

    async fn await_last_fault(&self) {
        while !self.shared.over.load(Relaxed) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

pub(in crate::sim) fn kafka_ports(nodes: RangeInclusive<u64>) -> v1::MirrorSource {
    let bootstrap_servers = nodes.map(|node| format!("{}:{KAFKA_PORT}", name(node))).collect();
    v1::MirrorSource { bootstrap_servers, ..Default::default() }
}
