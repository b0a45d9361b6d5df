//! Two clusters swap their roles repeatedly.

use super::site::{Logs, Site, committed_records, ensure_equal, pause};
use crate::sim::application::{prepare, retry};
use crate::sim::bucket::Bucket;
use crate::sim::cluster::Cluster;
use crate::sim::mirror::checks::{nothing_is_stopped, offsets_are_equal};
use crate::sim::mirror::migration::{MIRROR, kafka_ports};
use crate::sim::mirror::workload::{COMPACTED, Workload};
use crate::sim::trace;
use anyhow::ensure;
use futures::FutureExt as _;
use ottla_client::{ProducerRecord, Record, v1};

/// A key that is deleted while the primary is down.
const DELETED: &str = "deleted";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disaster {
    PlannedSwap,
    Outage,
    /// It outlasts `delete.retention.ms`.
    LongOutage,
    OlderImage,
}

pub(super) async fn run(mut primary: Site, rounds: usize) -> anyhow::Result<String> {
    primary
        .control
        .run(|cluster| cluster.bucket = cluster.bucket.as_ref().map(|_| Bucket::new(0)))
        .await;
    let mut standby = primary.next().await?;
    let admin = prepare(standby.nodes.clone(), 3).boxed_local().await?.admin();
    let source = Some(kafka_ports(primary.nodes.clone()));
    let request = v1::CreateMirrorRequest { name: MIRROR.to_owned(), source, ..Default::default() };
    retry("creating the mirror", async || Ok(admin.create_mirror(request.clone()).await?)).await?;
    primary.work(&Workload::default()).await?;
    await_equal(&primary, &standby).await?;

    let (mut disasters, mut saved) = (Vec::new(), 0);
    for _ in 0..rounds {
        // The bucket has deleted objects that an older image refers to.
        let all =
            [Disaster::PlannedSwap, Disaster::Outage, Disaster::LongOutage, Disaster::OlderImage];
        let disaster = all[rand::random_range(0..all.len() - usize::from(primary.is_tiered))];
        trace::told(&format!("{disaster:?} of nodes {:?}", primary.nodes));
        disasters.push(disaster);
        match disaster {
            Disaster::PlannedSwap => {
                standby.with_crashes(primary.work(&Workload::default())).await?
            }
            _ => fail_over(&primary, &standby, disaster).boxed_local().await?,
        }
        let before = primary.logs().await?;
        (primary, standby) = (standby, primary);
        standby
            .with_crashes(primary.with_crashes(reverse(&primary, &standby).boxed_local()))
            .await?;
        let result = await_equal(&primary, &standby).await?;
        let moved = nothing_is_lost(&before, &result, &standby).boxed_local().await?;
        ensure!(
            moved == 0 || disaster != Disaster::PlannedSwap,
            "a planned swap left records behind"
        );
        saved += moved;
    }
    Ok(format!("{disasters:?}, {saved} records set aside"))
}

/// Loses the primary, promotes the standby, and lets the primary return.
async fn fail_over(old: &Site, new: &Site, disaster: Disaster) -> anyhow::Result<()> {
    old.client()
        .await?
        .producer()
        .send_and_wait(COMPACTED, ProducerRecord::keyed(DELETED, "v"))
        .await?;
    let mut images = Vec::new();
    old.lose_after(async {
        pause(0..1_500).await;
        images = old.each(|cluster, node| cluster.files(node)).await;
        pause(500..2_500).await;
        if rand::random() {
            new.each(Cluster::kill).await;
            pause(0..2_500).await;
        }
    })
    .await?;
    new.each(Cluster::start).await;
    let client = new.client().await?;
    let request =
        v1::PromoteMirrorRequest { name: MIRROR.to_owned(), force: true, ..Default::default() };
    retry("promoting", async || Ok(client.admin().promote_mirror(request.clone()).await?)).await?;
    if disaster == Disaster::LongOutage {
        delete_key(new).boxed_local().await?;
    } else if rand::random_ratio(3, 4) {
        new.work(&Workload::default()).await?;
    }
    for (node, image) in old.nodes.clone().zip(images).filter(|_| disaster == Disaster::OlderImage)
    {
        old.control.run(move |cluster| cluster.revert(node, &image?)).await?;
    }
    old.each(Cluster::start).await;
    // Without `node mark-restored`, a cluster cannot notice older disks, and reuses schema ids.
    let reverted = Site { schemas: Default::default(), ..old.clone() };
    let old = if disaster == Disaster::OlderImage { &reverted } else { old };
    // Somebody has forgotten to stop the applications there.
    if rand::random() { old.work(&Workload::default()).await } else { Ok(()) }
}

/// Returns when even the tombstone is gone.
async fn delete_key(site: &Site) -> anyhow::Result<()> {
    let (client, key) = (site.client().await?, Some(DELETED.into()));
    site.set(COMPACTED, "delete.retention.ms", "1").await?;
    client
        .producer()
        .send_and_wait(COMPACTED, ProducerRecord { key: key.clone(), ..Default::default() })
        .await?;
    retry("removing the tombstone", async || {
        site.work(&Workload::default()).await?;
        ensure!(committed_records(&client, (COMPACTED, 0)).await?.iter().all(|it| it.key != key));
        Ok(())
    })
    .await?;
    site.set(COMPACTED, "delete.retention.ms", "86400000").await
}

async fn reverse(new: &Site, old: &Site) -> anyhow::Result<()> {
    let (admin, other) = (new.client().await?.admin(), old.client().await?.admin());
    retry("reversing", async || {
        Ok(admin.reverse_mirror(MIRROR, &other, kafka_ports(new.nodes.clone())).await?)
    })
    .await?;
    if rand::random() { new.work(&Workload::default()).await } else { Ok(()) }
}

async fn await_equal(primary: &Site, standby: &Site) -> anyhow::Result<Logs> {
    let (source, copy) = (primary.client().await?, standby.client().await?);
    retry("copying", async || {
        nothing_is_stopped(&copy).await?;
        let mirror = copy.admin().describe_mirrors(MIRROR, true).await?;
        ensure!(
            mirror.iter().all(|it| it.lag.is_some_and(|lag| lag.records == Some(0))),
            "{mirror:?}"
        );
        offsets_are_equal(&source, &copy).await?;
        ensure!(primary.registry().await? == standby.registry().await?, "the registries differ");
        let logs = primary.logs().await?;
        ensure_equal(&logs, &standby.logs().await?)?;
        for &(topic, index) in logs.keys() {
            let found = copy.admin().verify_mirror(MIRROR, topic, index).await?;
            ensure!(found.differences.is_empty(), "equal logs of {topic}-{index} fail: {found:?}");
        }
        Ok(logs)
    })
    .await
}

/// Every record of the former primary is in the result, or in a topic that a warning names. Returns
/// the number of the latter.
async fn nothing_is_lost(before: &Logs, result: &Logs, old: &Site) -> anyhow::Result<usize> {
    let (client, mut moved) = (old.client().await?, 0);
    let warnings = client.admin().describe_mirrors(MIRROR, false).await?.remove(0).warnings;
    for (id @ (topic, index), records) in before {
        let said = warnings.iter().filter(|it| it.contains(&format!("{topic}-{index}")));
        let mut saved = Vec::new();
        for name in said.flat_map(|it| it.split('`')).filter(|it| it.starts_with("__unreplicated."))
        {
            saved.extend(committed_records(&client, (name, *index)).await?);
        }
        for record in records.iter().filter(|it| !result[id].contains(it)) {
            let replaces = |it: &Record| it.key == record.key && it.offset > record.offset;
            let is_compacted = *topic == COMPACTED
                && (result[id].iter().chain(&saved).any(replaces)
                    || result[id].iter().all(|it| it.key != record.key));
            ensure!(
                is_compacted || saved.contains(record),
                "{id:?} has lost {record:?}: {warnings:?}"
            );
            moved += usize::from(!is_compacted);
        }
    }
    Ok(moved)
}
