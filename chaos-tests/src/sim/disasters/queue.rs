//! A queue works through a topic while some of its objects are missing, and nodes crash.

use super::site::Site;
use crate::sim::cluster::Cluster;
use crate::sim::mirror::workload::PLAIN;
use anyhow::{Context as _, ensure};
use ottla_client::ProducerRecord;
use ottla_tier::MemoryStore;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// Longer than a lease, which a crash can leave to expire.
const JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// New jobs must pass the missing ones, and those must follow once their objects return. Returns the
/// number of the latter.
pub(super) async fn run(site: &Site, store: &MemoryStore) -> anyhow::Result<usize> {
    let (client, mut logs) = (site.client().await?, site.logs().await?);
    logs.retain(|(topic, _), _| *topic == PLAIN);
    let old =
        logs.iter().flat_map(|((_, index), records)| records.iter().map(|it| (*index, it.offset)));
    let is_missing =
        |name: &String, _: &mut _| name.ends_with(".records") && rand::random_ratio(1, 4);
    // The restart empties the caches.
    site.each(Cluster::kill).await;
    let missing = Vec::from_iter(store.objects().extract_if(.., is_missing));
    site.each(Cluster::start).await;
    let (producer, mut new) = (client.producer(), BTreeSet::new());
    for &(_, index) in logs.keys() {
        let record = ProducerRecord { partition: Some(index), ..ProducerRecord::value("new") };
        new.insert((
            index,
            producer.send_and_wait(PLAIN, record).await?.offset.context("no offset")?,
        ));
    }
    let mut jobs = client.work_queue(PLAIN).group("history").open();
    let (mut delivered, mut accepted) = (BTreeSet::new(), BTreeSet::new());
    let mut work = async |mut expected: BTreeSet<(u32, u64)>| {
        expected.retain(|id| !delivered.contains(id));
        let count = expected.len();
        while let Some(first) = expected.first() {
            let job = timeout(JOB_TIMEOUT, jobs.next())
                .await
                .with_context(|| format!("job {first:?} is not delivered"))?;
            let job = job?.context("the queue has ended")?;
            let id = (job.partition.partition, job.offset);
            ensure!(!accepted.contains(&id), "job {id:?} is delivered after its acceptance");
            expected.remove(&id);
            delivered.insert(id);
            accepted.extend(job.accept().await.ok().map(|()| id));
        }
        Ok(count)
    };
    site.with_crashes(work(new)).await?;
    store.objects().extend(missing);
    site.with_crashes(work(old.collect())).await
}
