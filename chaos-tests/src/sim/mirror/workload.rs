//! The applications of the writable cluster.

use crate::sim::load::created;
use crate::sim::trace;
use crate::transfers::commit;
use futures::FutureExt as _;
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{
    Client, ClientError, Compression, Producer, ProducerOptions, ProducerRecord, Record,
    TopicChange, TopicProducer, TransactionError,
};
use ottla_host::wall_clock_ms;
use ottla_proto::Offset;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::time::sleep;

pub(in crate::sim) const PLAIN: &str = "plain";
pub(super) const TRANSACTIONAL: &str = "transactional";
pub(in crate::sim) const COMPACTED: &str = "compacted";
pub(in crate::sim) const TOPICS: [&str; 3] = [PLAIN, TRANSACTIONAL, COMPACTED];

/// The initial partitions of the first two.
pub(super) const PARTITIONS: u32 = 2;

/// Reads partition 0 of [`PLAIN`], and writes results to partition 0 of [`TRANSACTIONAL`], where
/// open transactions delay their copy.
const GROUP: &str = "pipeline";

/// The key of a result. Its value is the offset that the group commits next.
pub(super) const RESULT: &str = "result";

const COMPACTED_KEYS: u32 = 4;
const FETCH_BYTES: u32 = 64 * 1024;
const PAUSE: Duration = Duration::from_millis(100);

pub(in crate::sim) async fn create_topics(client: &Client) -> anyhow::Result<()> {
    created(client, PLAIN, PARTITIONS).await?;
    created(client, TRANSACTIONAL, PARTITIONS).await?;
    created(client, COMPACTED, 1).await?;
    let options = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "500"),
        ("min.cleanable.dirty.ratio", "0.1"),
    ];
    let set = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    client.admin().alter_topic(COMPACTED, TopicChange { set, ..TopicChange::default() }).await?;
    Ok(())
}

/// Returns the group's committed offset.
pub(in crate::sim) async fn committed(client: &Client) -> Result<Option<Offset>, ClientError> {
    match client.admin().describe_group(GROUP).await {
        Ok(group) => Ok(group.offsets.first().map(|committed| committed.offset)),
        Err(error) if error.is(ErrorReason::UnknownGroup) => Ok(None),
        Err(error) => Err(error),
    }
}

#[derive(Default)]
pub(in crate::sim) struct Workload {
    is_stopping: Cell<bool>,
    /// The acknowledged records of [`COMPACTED`], of which either cluster may have removed some.
    pub(in crate::sim) compacted: RefCell<Vec<Record>>,
}

impl Workload {
    /// Runs until [`Self::stop`], and leaves no write in flight and no transaction open.
    pub(in crate::sim) async fn run(&self, client: &Client) -> anyhow::Result<()> {
        tokio::try_join!(
            self.write_plain(client).boxed_local(),
            self.write_transactions(client).boxed_local(),
            self.write_compacted(client).boxed_local(),
            self.process(client).boxed_local(),
        )?;
        self.is_stopping.set(false);
        Ok(())
    }

    pub(in crate::sim) fn stop(&self) {
        self.is_stopping.set(true);
    }

    fn numbers(&self) -> impl Iterator<Item = u32> {
        (0..).take_while(move |_| !self.is_stopping.get())
    }

    async fn write_plain(&self, client: &Client) -> anyhow::Result<()> {
        let options = ProducerOptions { compression: Compression::Lz4, ..Default::default() };
        let producer = Producer::new(client, options);
        let topic = producer.topic(PLAIN).await?;
        for number in self.numbers() {
            let record = ProducerRecord::keyed(number.to_string(), "compressible ".repeat(20));
            write(&topic, number % topic.partitions(), record.with_header("of", PLAIN)).await;
            sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn write_transactions(&self, client: &Client) -> anyhow::Result<()> {
        let transactional_id = Some("writer".to_owned());
        // A failback waits for the transactions that a disaster has left open.
        let transaction_timeout = Duration::from_secs(10);
        let options =
            ProducerOptions { transactional_id, transaction_timeout, ..Default::default() };
        let producer = Producer::new(client, options);
        let topic = producer.topic(TRANSACTIONAL).await?;
        for number in self.numbers() {
            sleep(PAUSE).await;
            let mut transaction = match producer.begin().await {
                Ok(transaction) => transaction,
                Err(TransactionError::Aborted(_)) => continue,
                Err(error) => return Err(error.into()),
            };
            for partition in 0..PARTITIONS {
                write(&topic, partition, ProducerRecord::value(number.to_string())).await;
            }
            sleep(PAUSE * 2 * (number % 4)).await;
            if !number.is_multiple_of(3) {
                commit(transaction).await?;
                continue;
            }
            match transaction.abort().await {
                Ok(()) | Err(TransactionError::Aborted(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn write_compacted(&self, client: &Client) -> anyhow::Result<()> {
        let producer = client.producer();
        let topic = producer.topic(COMPACTED).await?;
        for number in self.numbers() {
            let timestamp_ms = wall_clock_ms();
            let record = ProducerRecord {
                key: Some((number % COMPACTED_KEYS).to_string().into()),
                value: (number % 7 != 6).then(|| number.to_string().into()),
                timestamp_ms: Some(timestamp_ms),
                ..ProducerRecord::default()
            };
            if let Some(offset) = write(&topic, 0, record.clone()).await {
                let ProducerRecord { key, value, headers, .. } = record;
                let written = Record { offset, timestamp_ms, key, value, headers };
                self.compacted.borrow_mut().push(written);
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Commits an offset only after the result of the records below it is acknowledged.
    async fn process(&self, client: &Client) -> anyhow::Result<()> {
        let producer = client.producer();
        let results = producer.topic(TRANSACTIONAL).await?;
        let mut position = committed(client).await?.unwrap_or(0);
        while !self.is_stopping.get() {
            sleep(PAUSE).await;
            let fetched = client.fetch(PLAIN, 0, position, FETCH_BYTES, PAUSE).await;
            let Some(batch) = fetched.ok().filter(|batch| !batch.records.is_empty()) else {
                continue;
            };
            let offset = batch.next_offset;
            if write(&results, 0, ProducerRecord::keyed(RESULT, offset.to_string())).await.is_none()
            {
                continue;
            }
            let next = v1::OffsetCommit { topic: PLAIN.to_owned(), offset, ..Default::default() };
            if client.admin().commit_offsets(GROUP, vec![next]).await.is_ok() {
                position = offset;
            }
        }
        Ok(())
    }
}

/// Returns the record's offset if it is acknowledged. A write may fail during faults.
async fn write(topic: &TopicProducer, partition: u32, record: ProducerRecord) -> Option<Offset> {
    let record = ProducerRecord { partition: Some(partition), ..record };
    let result = topic.send_and_wait(record).boxed_local().await;
    result.inspect_err(|error| trace::told(&format!("a write failed: {error}"))).ok()?.offset
}
