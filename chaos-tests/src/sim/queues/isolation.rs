//! Healthy jobs keep flowing past bad jobs, workers and receivers, and no job vanishes.

use super::Plan;
use super::accounts::{self, CYCLE, Kind};
use super::participants::{LEASE, Participants};
use crate::sim::application::{POLL_INTERVAL, retry};
use crate::sim::cluster::{CLIENT, RECEIVER_PORT};
use crate::sim::load::created_with;
use crate::sim::shared::Shared;
use anyhow::{Context as _, bail, ensure};
use futures::FutureExt as _;
use futures::future::select_all;
use ottla_client::{Client, ProducerRecord, StartPosition, v1};
use ottla_proto::headers::{EXPIRES_AT, REPLAYED_FOR};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TOPIC: &str = "mixed";
const PULLED: &str = "pulled";
const PUSHED: &str = "pushed";

/// Without faults, a healthy job waits for the lease of the stalled worker, and then for the slow one.
const FLOWS_WITHIN: Duration = LEASE.saturating_mul(4);

pub(super) async fn create(client: &Client, plan: Plan) -> anyhow::Result<()> {
    let admin = client.admin();
    created_with(client, TOPIC, 1, plan.replicas).await?;
    for queue in [PULLED, PUSHED] {
        let options = v1::ShareGroupOptions {
            lease_ms: Some(LEASE.as_millis() as u32),
            longest_pause_ms: Some(2_000),
            max_deliveries: Some(1_000),
            repeat_window_ms: Some(3_600_000),
            dead_letter_topic: Some(format!("{queue}-dead")),
            ..Default::default()
        };
        admin.alter_share_group(queue, options, false).await?;
        let add = vec![v1::RecordFilter { key: Some("job".to_owned()), ..Default::default() }];
        let (group, topic) = (queue.to_owned(), TOPIC.to_owned());
        admin
            .bind_share_group(v1::BindShareGroupRequest { group, topic, add, ..Default::default() })
            .await?;
    }
    let url = Some(format!("http://{}:{RECEIVER_PORT}", turmoil::lookup(CLIENT)));
    let secrets = vec![format!("whsec_{}", "A".repeat(32))];
    // Few enough for the hanging jobs to occupy them all.
    let max_concurrency = rand::random::<bool>().then_some(2);
    Ok(admin
        .alter_push(PUSHED, Some(v1::Push { url, secrets, max_concurrency, ..Default::default() }))
        .await?)
}

pub(super) async fn run(shared: &Shared, client: &Client, plan: Plan) -> anyhow::Result<()> {
    let queues = [PULLED, PUSHED].map(Participants::new);
    let [pulled, pushed] = &queues;
    let participants = select_all([
        pulled.work(client, 16, Duration::ZERO).boxed_local(),
        pulled.work(client, 1, LEASE + POLL_INTERVAL).boxed_local(),
        pulled.work_over_rest(plan.nodes).boxed_local(),
        pulled.stall(plan.nodes).boxed_local(),
        pushed.receive().boxed_local(),
    ]);
    let checks = async {
        check_flow(shared, client, &queues).boxed_local().await?;
        queues.iter().for_each(|queue| queue.is_repaired.set(true));
        for queue in &queues {
            retry("accounting for all jobs", async || check_accounts(client, queue).await).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        (ended, ..) = participants => bail!("a participant ended: {ended:?}"),
        result = checks => result,
    }
}

fn record(number: u64) -> ProducerRecord {
    let record = ProducerRecord::keyed("job", number.to_string());
    match Kind::of(number) {
        Kind::Healthy | Kind::Failing | Kind::Hanging => record,
        Kind::Expired => record.with_header(EXPIRES_AT, "1000000000000"),
        Kind::Duplicate => record.job_id("same"),
        Kind::Unbound => record.routing_key("other"),
        Kind::RedrivenForOthers => record.with_header(REPLAYED_FOR, "other"),
        Kind::Scheduled => record.deliver_after(Duration::from_secs(86_400)),
    }
}

async fn check_flow(
    shared: &Shared,
    client: &Client,
    queues: &[Participants],
) -> anyhow::Result<()> {
    let (producer, mut next) = (client.producer(), 0);
    while !shared.over.load(Relaxed) {
        // The log shows later whether it was written.
        let _unknown = producer.send_and_wait(TOPIC, record(next)).await;
        next += 1;
        sleep(POLL_INTERVAL).await;
    }
    let mut send_cycle = async || {
        let first = next.next_multiple_of(CYCLE);
        next = first + CYCLE;
        let (topic, mut sent) = (producer.topic(TOPIC).await?, Vec::new());
        for number in first..next {
            sent.push(topic.send(record(number)).await?);
        }
        futures::future::try_join_all(sent).await?;
        Ok(first..next)
    };
    let most_deliveries = async |numbers: Range<u64>| {
        let mut most = 0;
        for number in numbers.filter(|number| Kind::of(*number) == Kind::Healthy) {
            for Participants { queue, processed, .. } in queues {
                let deliveries = processed.borrow().get(&number).copied();
                most = most
                    .max(deliveries.with_context(|| format!("job {number} waits in `{queue}`"))?);
            }
        }
        Ok(most)
    };
    let numbers = retry("writing after the faults", &mut send_cycle).await?;
    retry("recovering from the faults", async || most_deliveries(numbers.clone()).await).await?;
    let numbers = retry("writing", &mut send_cycle).await?;
    let sent = Instant::now();
    let deliveries = retry("healthy jobs", async || most_deliveries(numbers.clone()).await).await?;
    ensure!(sent.elapsed() <= FLOWS_WITHIN, "healthy jobs took {:?}", sent.elapsed());
    ensure!(deliveries <= 2, "a healthy job needed {deliveries} deliveries");
    Ok(())
}

async fn check_accounts(
    client: &Client,
    Participants { queue, processed, .. }: &Participants,
) -> anyhow::Result<()> {
    let (admin, records) = (client.admin(), numbers(client, TOPIC).await?);
    let state = admin.describe_share_group(queue).await?.group.unwrap_or_default();
    let scheduled =
        records.iter().filter(|number| Kind::of(**number) == Kind::Scheduled).count() as u64;
    let is_drained = state.ready + state.unread + state.leased + state.dead == 0;
    ensure!(is_drained && state.later + state.cancelled == scheduled, "{state:?}");
    if state.later > 0 {
        admin.cancel_jobs(queue, TOPIC, None).await?;
        bail!("the scheduled jobs are being purged");
    }
    let letters = numbers(client, &format!("{queue}-dead")).await?;
    accounts::check(&records, &processed.borrow(), &letters, &state)
}

async fn numbers(client: &Client, topic: &str) -> anyhow::Result<Vec<u64>> {
    let (mut numbers, mut offset) = (Vec::new(), 0);
    let end = client.offset_of(topic, 0, StartPosition::End).await?;
    while offset < end {
        let batch = client.fetch(topic, 0, offset, 1 << 20, POLL_INTERVAL).await?;
        for record in &batch.records {
            numbers.push(record.value_str().parse()?);
        }
        offset = batch.next_offset;
    }
    Ok(numbers)
}
