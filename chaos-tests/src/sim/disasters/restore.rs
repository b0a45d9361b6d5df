//! Each cluster is restored from the bucket of the one before it.

use super::site::{Logs, Site, ensure_equal, pause};
use crate::sim::application::retry;
use crate::sim::cluster::Cluster;
use crate::sim::mirror::checks::compare;
use crate::sim::mirror::workload::{COMPACTED, PLAIN, Workload, committed};
use crate::sim::trace;
use anyhow::{Context as _, ensure};
use futures::FutureExt as _;
use ottla_client::{Admin, Client, StartPosition, v1};
use ottla_tier::MemoryStore;
use rand::seq::IteratorRandom as _;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disaster {
    Shutdown,
    /// The restore returns to a flush, after which there were more writes.
    EarlierTime,
    /// The bucket is a replica that lacks some of the latest objects.
    LaggingBucket,
    DamagedBucket,
}

/// What a lost cluster had.
struct Source {
    logs: Logs,
    registry: String,
    offset: Option<u64>,
    as_of_ms: Option<i64>,
}

pub(super) async fn run(mut site: Site, rounds: usize) -> anyhow::Result<String> {
    let store = site
        .control
        .run(|cluster| Some(Arc::clone(&cluster.bucket.as_ref()?.store)))
        .await
        .context("no bucket")?;
    let (workload, mut disasters, mut losses) = (Workload::default(), Vec::new(), 0);
    for _ in 0..rounds {
        let all = [
            Disaster::Shutdown,
            Disaster::EarlierTime,
            Disaster::LaggingBucket,
            Disaster::DamagedBucket,
        ];
        let disaster = all[rand::random_range(0..all.len())];
        trace::told(&format!("{disaster:?} of nodes {:?}", site.nodes));
        disasters.push(disaster);
        let source = lose(&site, &workload, &store, disaster).boxed_local().await?;
        site = site.next().await?;
        let client = site.client().await?;
        let point =
            retry("reading the status", async || Ok(client.admin().recovery_point().await?))
                .await?;
        let mut said = site.with_crashes(restore(&client.admin(), source.as_of_ms)).await?;
        said.extend(discard_damage(&client, &source.logs).boxed_local().await?);
        trace::told(&format!("not restored: {said:?}"));
        said.retain(|it| {
            disaster != Disaster::EarlierTime || !it.starts_with("later topics and records")
        });
        losses += said.len();
        let (logs, offset) = (site.logs().await?, committed(&client).await?);
        if matches!(disaster, Disaster::Shutdown | Disaster::EarlierTime) {
            ensure!(
                said.is_empty() && offset == source.offset,
                "{offset:?}, not {:?}: {said:?}",
                source.offset
            );
            ensure_equal(&source.logs, &logs)?;
            ensure!(site.registry().await? == source.registry, "the registries differ");
            continue;
        }
        for (id @ (topic, index), mut expected) in source.logs {
            let status = point
                .partitions
                .iter()
                .find(|it| (&*it.topic, it.partition) == id)
                .context("no status")?;
            let name = format!("{topic}-{index}");
            let lost = Vec::from_iter(
                said.iter().filter(|it| it.contains(&name)).filter_map(|it| offsets(it)),
            );
            let start = client.offset_of(topic, index, StartPosition::Start).await?;
            expected.retain(|it| {
                (start..status.end_offset).contains(&it.offset)
                    && !lost.iter().any(|lost| lost.contains(&it.offset))
            });
            compare(
                &expected,
                &logs[&id],
                (topic == COMPACTED).then_some(&workload.compacted.borrow()),
            )
            .with_context(|| format!("{name}: {said:?}"))?;
            if id == (PLAIN, 0) {
                let end = client.offset_of(topic, index, StartPosition::End).await?;
                let announced = status.group_offsets.values().next().map(|it| end.min(*it));
                ensure!(
                    offset == announced && offset <= source.offset,
                    "the group is at {offset:?}: {status:?}"
                );
                ensure!(
                    offset.is_some() || said.iter().any(|it| it.contains("positions")),
                    "the group is lost"
                );
            }
        }
    }
    site.work(&workload).await?;
    flush(&site.client().await?.admin()).await?;
    let delayed = super::queue::run(&site, &store).boxed_local().await?;
    Ok(format!("{disasters:?}, {losses} losses reported, {delayed} jobs delayed"))
}

async fn flush(admin: &Admin) -> anyhow::Result<i64> {
    retry("flushing", async || {
        let incomplete = admin.flush_bucket().await?;
        ensure!(incomplete.is_empty(), "{incomplete:?}");
        Ok(admin.recovery_point().await?.catalog_time_ms)
    })
    .await
}

async fn lose(
    site: &Site,
    workload: &Workload,
    store: &MemoryStore,
    disaster: Disaster,
) -> anyhow::Result<Source> {
    let client = site.client().await?;
    site.with_crashes(site.work(workload)).await?;
    flush(&client.admin()).await?;
    let replicated = store.objects().clone();
    site.work(workload).await?;
    // The markers of the last transaction follow its commit.
    pause(300..600).await;
    let mut source = Source {
        logs: site.logs().await?,
        registry: site.registry().await?,
        offset: committed(&client).await?,
        as_of_ms: None,
    };
    match disaster {
        Disaster::Shutdown => {
            site.each(Cluster::stop_in_order).await;
            while site.each(|cluster, node| cluster.nodes[&node].running).await.contains(&true) {
                pause(100..200).await;
            }
        }
        Disaster::EarlierTime => {
            source.as_of_ms = Some(flush(&client.admin()).await?);
            site.lose_after(pause(500..1_500)).await?;
        }
        Disaster::LaggingBucket => {
            site.each(Cluster::kill).await;
            store.objects().retain(|_, _| rand::random_ratio(2, 3));
            store.objects().extend(replicated);
        }
        Disaster::DamagedBucket => {
            site.each(Cluster::kill).await;
            for kind in ["catalogs/", "positions/", ".manifest", ".records", ".records"] {
                let mut objects = store.objects();
                let candidates = objects.iter_mut().rev().filter(|(name, _)| name.contains(kind));
                if let Some((name, bytes)) = candidates.choose(&mut rand::rng()) {
                    trace::told(&format!("{name} is truncated"));
                    bytes.truncate(rand::random_range(0..=bytes.len() / 2));
                }
            }
        }
    }
    Ok(source)
}

async fn restore(admin: &Admin, as_of_ms: Option<i64>) -> anyhow::Result<Vec<String>> {
    let request = v1::RestoreClusterRequest {
        force: true,
        as_of_ms,
        skip_pending: true,
        validate_only: true,
    };
    let planned =
        retry("planning the restore", async || Ok(admin.restore_cluster(request).await?)).await?;
    retry("restoring", async || {
        match admin
            .restore_cluster(v1::RestoreClusterRequest { validate_only: false, ..request })
            .await
        {
            // A crash has lost the response.
            Err(error) if error.to_string().contains("already belongs") => {
                Ok(planned.not_restored.clone())
            }
            result => Ok(result?.not_restored),
        }
    })
    .await
}

/// Parses "offsets A to B".
fn offsets(problem: &str) -> Option<std::ops::RangeInclusive<u64>> {
    let mut numbers = problem
        .split_once("offsets ")?
        .1
        .split(|it: char| !it.is_ascii_digit())
        .flat_map(str::parse);
    Some(numbers.next()?..=numbers.next()?)
}

/// Verifies the bucket as the command does, follows the runbook, and returns the problems.
async fn discard_damage(client: &Client, logs: &Logs) -> anyhow::Result<Vec<String>> {
    let (admin, mut problems) = (client.admin(), Vec::new());
    let has_registry =
        admin.list_topics().await?.iter().any(|it| it.name == ottla_proto::SCHEMAS_TOPIC);
    for (topic, partition) in
        logs.keys().copied().chain(has_registry.then_some((ottla_proto::SCHEMAS_TOPIC, 0)))
    {
        let request =
            v1::VerifyBucketRequest { topic: topic.to_owned(), partition, ..Default::default() };
        retry("discarding damaged objects", async || {
            for problem in admin.verify_bucket(request.clone()).await?.problems {
                admin
                    .delete_records(topic, partition, offsets(&problem).map(|it| it.end() + 1))
                    .await?;
                problems.push(format!("{topic}-{partition}, {problem}"));
            }
            let logs = admin.describe_logs(&[topic.to_owned()], None).await?.found;
            let log = logs.iter().find(|it| it.partition == partition).context("no leader")?;
            ensure!(
                log.tiering.as_ref().is_some_and(|it| it.remote_end_offset <= log.high_watermark),
                "{log:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(problems)
}
