//! The producer, the workers and the operator of two queues.

use super::ledger::{self, ALL, EVEN, JobId, Kind, Ledger, QUEUES};
use super::{Cleanup, Plan, isolation};
use crate::sim::application::{POLL_INTERVAL, prepare, retry};
use crate::sim::load::{created, created_with};
use crate::sim::shared::Shared;
use crate::sim::trace;
use crate::tiering;
use crate::transfers::commit;
use anyhow::{Context as _, ensure};
use futures::FutureExt as _;
use futures::future::{OptionFuture, try_join, try_join_all};
use ottla_client::processing::{Failure, redrive, replayed_for};
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{
    Client, Compression, Job, Producer, ProducerOptions, ProducerRecord, Record, StartPosition,
    TopicChange, TransactionError,
};
use ottla_proto::headers::DELIVER_AT;
use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const JOBS: &str = "jobs";

/// Is deleted and created again during the faults.
const RECREATED: &str = "recreated";

/// The numbers of its jobs start here.
const RECREATED_NUMBERS: u64 = 9_000_000;

const KEYS: u64 = 5;
const PAUSE: Duration = Duration::from_millis(100);

/// Retention and compaction learn of a new queue within this time.
const HOLD_DELAY: Duration = Duration::from_secs(11);

/// What a batch and the headers add to a value, at most.
const OVERHEAD_BYTES: usize = 200;

struct Workload<'a> {
    shared: &'a Shared,
    plan: Plan,
    client: Client,
    ledger: RefCell<Ledger>,
    rng: RefCell<StdRng>,
}

pub(super) async fn run(shared: &Shared, plan: Plan, rng: StdRng) -> anyhow::Result<String> {
    let client = prepare(1..=plan.nodes, plan.replicas).boxed_local().await?;
    let run = Workload { shared, plan, client, ledger: RefCell::default(), rng: rng.into() };
    run.create().boxed_local().await?;
    let mut isolation = None;
    if plan.checks_isolation {
        isolation::create(&run.client, plan).boxed_local().await?;
        isolation = Some(isolation::run(shared, &run.client, plan).boxed_local());
    }
    let isolation = OptionFuture::from(isolation).map(Option::transpose);
    shared.begun.store(true, Relaxed);
    let queues = || QUEUES.into_iter().chain(QUEUES);
    let workers = try_join_all(queues().map(|queue| run.work(queue).boxed_local()));
    let redrives = try_join_all(queues().map(|queue| run.redrive(queue).boxed_local()));
    let operator = async {
        let declarations = super::declarations::run(run.client.admin()).boxed_local();
        tokio::try_join!(
            run.produce().boxed_local(),
            run.change_topics().boxed_local(),
            declarations
        )?;
        // Letters that no longer fit were skipped, and return now.
        retry("raising the limit", async || {
            run.configure(&[("max.message.bytes", "100000")]).await
        })
        .await?;
        if plan.is_tiered {
            tiering::until_evicted(&run.client, &dead_letters(ALL), 1).boxed_local().await;
        }
        retry("finishing the jobs", async || run.check().boxed_local().await).await
    };
    tokio::select! {
        biased;
        failed = workers => failed.and(Err(anyhow::anyhow!("the workers ended"))),
        failed = redrives => failed.and(Err(anyhow::anyhow!("the redrives ended"))),
        ended = try_join(operator.boxed_local(), isolation) => Ok(ended?.0),
    }
}

fn dead_letters(queue: &str) -> String {
    format!("{queue}-dead")
}

fn number(record: &Record) -> anyhow::Result<u64> {
    Ok(str::from_utf8(record.value.as_deref().context("no value")?)?.trim().parse()?)
}

impl Workload<'_> {
    fn is_over(&self) -> bool {
        self.shared.over.load(Relaxed)
    }

    async fn pause(&self, max: Duration) {
        let time = self.rng.borrow_mut().random_range(Duration::ZERO..max);
        sleep(time).await;
    }

    async fn configure(&self, options: &[(&str, &str)]) -> anyhow::Result<()> {
        let set =
            options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        self.client
            .admin()
            .alter_topic(JOBS, TopicChange { set, ..TopicChange::default() })
            .await?;
        Ok(())
    }

    async fn create(&self) -> anyhow::Result<()> {
        let admin = self.client.admin();
        if self.plan.is_tiered {
            tiering::enable(&self.client).await?;
        }
        created(&self.client, SHARES_TOPIC, 1).await?;
        for topic in [JOBS, RECREATED] {
            created_with(&self.client, topic, 1, self.plan.replicas).await?;
        }
        for topic in [GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC] {
            retry("adding replicas to an internal topic", async || {
                let topic = admin.describe_topic(topic).await?.topic;
                ensure!(topic.partitions[0].isr.len() == self.plan.replicas as usize, "{topic:?}");
                Ok(())
            })
            .await?;
        }
        for queue in QUEUES {
            let options = v1::ShareGroupOptions {
                ordered: Some(self.plan.is_ordered),
                lease_ms: Some(2_000),
                first_pause_ms: Some(50),
                longest_pause_ms: Some(200),
                max_deliveries: Some(1_000),
                dead_letter_topic: Some(dead_letters(queue)),
                ..Default::default()
            };
            admin.alter_share_group(queue, options, false).await?;
        }
        admin.subscribe_share_group(ALL, [JOBS, RECREATED]).await?;
        for topic in [JOBS, RECREATED] {
            let add = vec![v1::RecordFilter {
                headers: r#"{"parity": ["0"]}"#.to_owned(),
                ..Default::default()
            }];
            let (group, topic) = (EVEN.to_owned(), topic.to_owned());
            admin
                .bind_share_group(v1::BindShareGroupRequest {
                    group,
                    topic,
                    add,
                    ..Default::default()
                })
                .await?;
        }
        self.configure(&[
            ("max.message.bytes", &self.plan.max_message_bytes.to_string()),
            ("segment.ms", "500"),
        ])
        .await?;
        let cleanup: &[_] = match self.plan.cleanup {
            Cleanup::Never => return Ok(()),
            Cleanup::Compaction => {
                &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.1")]
            }
            Cleanup::Retention => &[("retention.ms", "1")],
        };
        sleep(HOLD_DELAY).await;
        self.configure(cleanup).await
    }

    fn record(&self, number: u64) -> ProducerRecord {
        let mut rng = self.rng.borrow_mut();
        let width = if rng.random() { self.plan.max_message_bytes - OVERHEAD_BYTES } else { 0 };
        let record = ProducerRecord::keyed((number % KEYS).to_string(), format!("{number:width$}"))
            .with_header("parity", (number % 2).to_string());
        match Kind::of(number) {
            Kind::Delayed => {
                record.deliver_after(Duration::from_millis(rng.random_range(0..3_000)))
            }
            Kind::Malformed => record.with_header(DELIVER_AT, "soon"),
            _ => record,
        }
    }

    async fn send(&self, producer: &Producer, topic: &str, number: u64) -> bool {
        let result = producer.send_and_wait(topic, self.record(number)).boxed_local().await;
        result.inspect_err(|error| trace::told(&format!("a write failed: {error}"))).is_ok()
    }

    async fn produce(&self) -> anyhow::Result<()> {
        let compression =
            if self.plan.is_compressed { Compression::Zstd } else { Compression::None };
        let options = ProducerOptions { compression, ..Default::default() };
        let plain = Producer::new(&self.client, options.clone());
        let transactional_id = Some("writer".to_owned());
        let transactional =
            Producer::new(&self.client, ProducerOptions { transactional_id, ..options });
        for number in (0..).take_while(|number| *number < 20 || !self.is_over()) {
            self.pause(PAUSE).await;
            let kind = Kind::of(number);
            let is_sent = if matches!(kind, Kind::Committed | Kind::Aborted) {
                let mut transaction = match transactional.begin().await {
                    Err(TransactionError::Aborted(_)) => continue,
                    transaction => transaction?,
                };
                if self.send(&transactional, JOBS, number).await && kind == Kind::Committed {
                    commit(transaction).await?
                } else {
                    match transaction.abort().await {
                        Ok(()) | Err(TransactionError::Aborted(_)) => false,
                        Err(error) => return Err(error.into()),
                    }
                }
            } else {
                self.send(&plain, JOBS, number).await
            };
            if is_sent {
                self.ledger.borrow_mut().send(number);
            }
        }
        Ok(())
    }

    async fn change_topics(&self) -> anyhow::Result<()> {
        let admin = self.client.admin();
        // Plain jobs, of which the first three are deleted with their topic.
        let mut numbers = (RECREATED_NUMBERS..).step_by(9);
        for number in numbers.by_ref().take(3) {
            self.send(&self.client.producer(), RECREATED, number).await;
        }
        self.pause(Duration::from_secs(4)).await;
        retry("adding partitions", async || {
            if admin.describe_topic(JOBS).await?.topic.partitions.len() < 3 {
                admin.with_consent().create_partitions(JOBS, 3, false).await?;
            }
            Ok(())
        })
        .await?;
        retry("deleting the topic", async || match admin.delete_topic(RECREATED).await {
            Err(error) if !error.is(ErrorReason::UnknownTopic) => Err(error.into()),
            _ => Ok(()),
        })
        .await?;
        created_with(&self.client, RECREATED, 2, self.plan.replicas).await?;
        for number in numbers.take(6) {
            if self.send(&self.client.producer(), RECREATED, number).await {
                self.ledger.borrow_mut().send(number);
            }
        }
        Ok(())
    }

    /// Never ends. The worker disconnects from time to time.
    async fn work(&self, queue: &'static str) -> anyhow::Result<()> {
        while self.plan.has_backlog && !self.is_over() {
            sleep(POLL_INTERVAL).await;
        }
        loop {
            let mut jobs = self.client.queue(queue).at_once(4).open();
            let working = async {
                loop {
                    self.process(queue, jobs.next().await?.context("the jobs ended")?).await?;
                }
            };
            tokio::select! {
                biased;
                failed = working => return failed,
                () = self.pause(Duration::from_secs(8)) => {}
            }
        }
    }

    async fn process(&self, queue: &'static str, job: Job) -> anyhow::Result<()> {
        let (id, position) = ((queue, number(&job)?), (job.partition.partition, job.offset));
        let copy_for = replayed_for(&job);
        ensure!(
            copy_for.as_ref().is_none_or(|name| name == queue),
            "{id:?} was redriven for {copy_for:?}"
        );
        let is_copy = copy_for.is_some();
        let is_first = self.ledger.borrow_mut().deliver(id, is_copy, position, job.deliveries)?;
        let settled = match Kind::of(id.1) {
            Kind::Postponed if is_first => return job.postpone(PAUSE).await.or(Ok(())),
            Kind::Rejected if !is_copy => job.reject(&ledger::cause(id.1)).await,
            _ => job.accept().await,
        };
        if settled.is_ok() {
            self.ledger.borrow_mut().settle(id, is_copy, job.deliveries);
        }
        Ok(())
    }

    /// Never ends. Two run for each queue, and some of their calls are interrupted.
    async fn redrive(&self, queue: &str) -> anyhow::Result<()> {
        let (producer, topic) = (self.client.producer(), dead_letters(queue));
        loop {
            self.pause(Duration::from_secs(2)).await;
            let limit = Duration::from_millis(1 << self.rng.borrow_mut().random_range(2..14));
            let call = redrive(&self.client, &producer, queue, &topic, "rejected").boxed_local();
            if let Ok(Err(error)) = timeout(limit, call).await {
                trace::told(&format!("a redrive failed: {error}"));
            }
        }
    }

    async fn check(&self) -> anyhow::Result<String> {
        let mut letters: Vec<(JobId, String)> = Vec::new();
        for queue in QUEUES {
            let state =
                self.client.admin().describe_share_group(queue).await?.group.unwrap_or_default();
            let unfinished = state.ready + state.unread + state.leased + state.later + state.dead;
            ensure!(unfinished + state.lost == 0, "{state:?}");
            let topic = dead_letters(queue);
            let (mut offset, end) =
                (0, self.client.offset_of(&topic, 0, StartPosition::End).await?);
            while offset < end {
                let batch = self.client.fetch(&topic, 0, offset, 1 << 20, PAUSE).await?;
                for record in &batch.records {
                    let cause =
                        Failure::of(record).context("a letter has no failure headers")?.cause;
                    letters.push(((queue, number(record)?), cause));
                }
                offset = batch.next_offset;
            }
        }
        self.ledger.borrow().check(&letters)
    }
}
