//! One producer's records, one after the other, and what becomes of each.
//!
//! ```text
//! Pace ─▶ Writer ─▶ TopicProducer::send        due, delivery
//!           └────────────────────────────▶ one collector per partition ─▶ Ledger
//! ```

use super::ledger::{Ledger, Ledgers};
use super::pace::Pace;
use super::{Job, Sums};
use crate::chain::{Author, Chain, HEAD_BYTES};
use anyhow::Context as _;
use bytes::Bytes;
use futures::FutureExt as _;
use ottla_client::{Delivery, Producer, ProducerRecord, TopicProducer, Transaction};
use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Records of one partition whose fate is not yet noted, at most. It is more than the
/// producer's buffer can hold, unless records are tiny.
const MAX_UNNOTED: usize = 64 * 1024;

/// Different values that are sent in turn if records form no chain: enough that a batch
/// compresses no better than a single value.
const VALUES: usize = 512;

/// Size of the buffer that values are cut from.
const FILLER_BYTES: usize = 1 << 20;

/// A record without an answer yet.
struct Sent {
    due: Instant,
    delivery: Delivery,
}

pub(super) struct Writer {
    pub(super) topic: TopicProducer,
    pub(super) index: u32,
    pub(super) ledgers: Ledgers,
    pub(super) values: Values,
    pub(super) pace: Pace,
    pub(super) transactions: Option<Transactions>,
    /// Records that go to one partition before the next has its turn.
    pub(super) turn: u64,
    /// Unacknowledged records, at most.
    pub(super) in_flight: Option<u32>,
    /// Records in all; `None`: as many as the time allows.
    pub(super) records: Option<u64>,
}

impl Writer {
    /// Writes until the time is over and every record's fate is known.
    pub(super) async fn run(mut self) -> anyhow::Result<Sums> {
        let (mut sums, mut collectors) = (Sums::default(), Collectors::default());
        let room = self.in_flight.map(|records| Arc::new(Semaphore::new(records as usize)));
        while self.records.is_none_or(|records| sums.sent < records) {
            if let Some(room) = &room {
                room.acquire().await.context("it is never closed")?.forget();
            }
            let Some(due) = self.pace.next().await else { break };
            if let Some(transactions) = &mut self.transactions {
                transactions.turn().await?;
            }
            let turn = sums.sent / self.turn + u64::from(self.index);
            let partition = (turn % u64::from(self.topic.partitions())) as u32;
            let value = self.values.next(partition, due);
            let record =
                ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value) };
            self.ledgers.get(self.index).sent(due, Instant::now());
            let delivery = self.topic.send(record).await?;
            sums.sent += 1;
            let to = collectors.of(partition, &self.ledgers, self.index, room.as_ref());
            to.send(Sent { due, delivery })
                .await
                .ok()
                .context("the acknowledgement collector stopped unexpectedly")?;
        }
        if let Some(transactions) = &mut self.transactions {
            transactions.commit().await?;
        }
        collectors.end().await?;
        sums.not_sent = self.pace.left();
        sums.chains = self.values.chains();
        Ok(sums)
    }
}

/// Commits one transaction after the other.
pub(super) struct Transactions {
    producer: Producer,
    lasts: Duration,
    open: Option<(Transaction, Instant)>,
}

impl Transactions {
    pub(super) fn new(producer: &Producer, lasts: Duration) -> Self {
        Self { producer: producer.clone(), lasts, open: None }
    }

    /// Begins the next one, if it is time.
    async fn turn(&mut self) -> anyhow::Result<()> {
        if self.open.as_ref().is_some_and(|(_, since)| since.elapsed() < self.lasts) {
            return Ok(());
        }
        self.commit().await?;
        self.open = Some((self.producer.begin().await?, Instant::now()));
        Ok(())
    }

    async fn commit(&mut self) -> anyhow::Result<()> {
        match self.open.take() {
            Some((mut open, _)) => Ok(open.commit().await?),
            None => Ok(()),
        }
    }
}

/// Tasks that wait for deliveries: one for each partition, where they complete in order.
#[derive(Default)]
struct Collectors {
    by_partition: BTreeMap<u32, mpsc::Sender<Sent>>,
    tasks: JoinSet<()>,
}

impl Collectors {
    fn of(
        &mut self,
        partition: u32,
        ledgers: &Ledgers,
        index: u32,
        room: Option<&Arc<Semaphore>>,
    ) -> &mpsc::Sender<Sent> {
        self.by_partition.entry(partition).or_insert_with(|| {
            let (sender, sent) = mpsc::channel(MAX_UNNOTED);
            let (ledgers, room) = (ledgers.clone(), room.cloned());
            self.tasks.spawn(async move { collect(sent, ledgers.get(index), room).await });
            sender
        })
    }

    async fn end(mut self) -> anyhow::Result<()> {
        self.by_partition.clear();
        while let Some(ended) = self.tasks.join_next().await {
            ended.context("an acknowledgement collector failed")?;
        }
        Ok(())
    }
}

/// Waits for the first unanswered record; the others of its batch are known with it.
async fn collect(mut sent: mpsc::Receiver<Sent>, ledger: &Ledger, room: Option<Arc<Semaphore>>) {
    let mut waiting = None;
    let mut known = Vec::new();
    loop {
        let Some(Sent { due, delivery }) = (match waiting.take() {
            Some(first) => Some(first),
            None => sent.recv().await,
        }) else {
            return;
        };
        known.push((due, outcome(delivery.await)));
        let now = Instant::now();
        while let Ok(mut next) = sent.try_recv() {
            match (&mut next.delivery).now_or_never() {
                Some(delivered) => known.push((next.due, outcome(delivered))),
                None => {
                    waiting = Some(next);
                    break;
                }
            }
        }
        if let Some(room) = &room {
            room.add_permits(known.len());
        }
        ledger.came(now, known.drain(..));
    }
}

fn outcome<T>(delivered: Result<T, ottla_client::ClientError>) -> Result<(), &'static str> {
    delivered.map(drop).map_err(|error| error.reason_name())
}

/// The values to write: random hexadecimal digits, in a chain or not.
pub(super) enum Values {
    /// The same values again and again, which costs nothing.
    Plain { values: Vec<Bytes>, next: usize },
    /// Each record with its place in the chain of its partition.
    Chained {
        author: Author,
        start: Instant,
        size: usize,
        filler: Bytes,
        chains: BTreeMap<u32, Chain>,
    },
}

impl Values {
    pub(super) fn new(filler: Bytes, size: usize, job: Job, writer: u32) -> Self {
        if job.chained {
            let (author, start) = (Author { run: job.run, writer }, job.start);
            let size = size - HEAD_BYTES;
            return Self::Chained { author, start, size, filler, chains: BTreeMap::new() };
        }
        let step = (filler.len() - size) / VALUES;
        let value = |index| filler.slice(index * step..index * step + size);
        Self::Plain { values: (0..VALUES).map(value).collect(), next: 0 }
    }

    fn next(&mut self, partition: u32, due: Instant) -> Bytes {
        match self {
            Self::Plain { values, next } => {
                *next = (*next + 1) % values.len();
                values[*next].clone()
            }
            Self::Chained { author, start, size, filler, chains } => {
                let chain = chains.entry(partition).or_insert_with(|| Chain::new(*author));
                // A different slice for each, so that a batch compresses no better than a
                // record.
                let at = chain.len() as usize * 1009 % (filler.len() - *size);
                let due = due.saturating_duration_since(*start).as_nanos();
                let due = u64::try_from(due).unwrap_or(u64::MAX);
                chain.next(due, &filler[at..at + *size])
            }
        }
    }

    fn chains(self) -> Vec<(Author, u32, u64)> {
        match self {
            Self::Plain { .. } => Vec::new(),
            Self::Chained { author, chains, .. } => {
                chains.iter().map(|(partition, chain)| (author, *partition, chain.len())).collect()
            }
        }
    }
}

/// A buffer that values of this size are cut from.
pub(super) fn filler(size: usize) -> Bytes {
    digits(FILLER_BYTES.max(2 * size))
}

/// Random enough not to compress; the standard library has such a source.
fn digits(len: usize) -> Bytes {
    let state = RandomState::new();
    let word = |index: usize| {
        let mut hasher = state.build_hasher();
        hasher.write_usize(index);
        format!("{:016x}", hasher.finish())
    };
    let mut digits: Vec<u8> =
        (0..len.div_ceil(16)).flat_map(|index| word(index).into_bytes()).collect();
    digits.truncate(len);
    digits.into()
}
