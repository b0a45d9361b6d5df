//! Money is moved between accounts in transactions, whatever happens to the nodes. For a reader of
//! committed records each transfer is there once and as a whole, or not at all, so that the total
//! never changes.
//!
//! What clients do and see is a history, of which each transfer is one operation: it writes to
//! several accounts, and reads one before it ends. The checker judges it.
//!
//! Not its job: the faults.

use crate::checker::check;
use crate::history::{Call, Entry, Outcome, Recorder, Records, Run, Send, Step};
use anyhow::Context as _;
use ottla_client::{
    Client, IsolationLevel, PartitionReader, Producer, ProducerOptions, ProducerRecord, ReadBatch,
    ReaderOptions, StartPosition, TopicProducer, Transaction, TransactionError,
};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};

/// The topic of the accounts, for the caller to create.
pub const TOPIC: &str = "accounts";

/// Its partitions, one for each account.
pub const ACCOUNTS: u32 = 4;

/// The account that each transfer reads, too.
const WATCHED: u32 = 0;

/// What a transfer adds to an account and its neighbours.
const AMOUNTS: [i64; 3] = [-7, -3, 10];

/// One transfer in so many is aborted by its teller.
const ABORTED_ONE_IN: u32 = 5;

/// Every nth transfer has a record that its partition rejects, so it must not commit.
const REJECTED_ONE_IN: u32 = 11;

/// The year 2200: beyond `message.timestamp.after.max.ms`.
const FAR_FUTURE_MS: i64 = 7_258_118_400_000;

/// Pause between two transfers of a teller.
const PAUSE: Duration = Duration::from_millis(20);

/// How long a transfer waits for what it reads.
const GLANCE: Duration = Duration::from_millis(5);

/// How often the end of open transactions is looked for.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The accounts, and the clients that move money between them and look at them.
pub struct Bank {
    client: Client,
    book: Book,
    closes: watch::Sender<bool>,
    tellers: JoinSet<anyhow::Result<()>>,
    auditors: JoinSet<anyhow::Result<()>>,
}

/// What happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figures {
    /// Transfers that count.
    pub committed: usize,
    /// Transfers that do not.
    pub aborted: usize,
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} transfers committed, {} aborted", self.committed, self.aborted)
    }
}

impl Bank {
    /// Opens with a teller for each of these clients. `client` looks at the accounts.
    ///
    /// # Errors
    /// The topic cannot be looked up.
    pub async fn open(
        client: Client,
        tellers: impl IntoIterator<Item = Client>,
    ) -> anyhow::Result<Self> {
        let (book, closes) = (Book::new(), watch::Sender::new(false));
        let (mut working, mut auditors) = (JoinSet::new(), JoinSet::new());
        for account in 0..ACCOUNTS {
            auditors.spawn(audit(client.clone(), account, book.clone()));
        }
        for (client, number) in tellers.into_iter().zip(1..) {
            let name = format!("teller-{number}");
            let teller = Teller::new(&client, name, book.clone(), closes.subscribe()).await?;
            working.spawn(teller.work());
        }
        Ok(Self { client, book, closes, tellers: working, auditors })
    }

    /// How many transfers were committed.
    #[must_use]
    pub fn committed(&self) -> usize {
        figures(&self.book.recorder.entries()).committed
    }

    /// To be called after the last fault: waits until each teller has committed once more, and
    /// judges.
    ///
    /// # Errors
    /// That does not happen in time, or money is lost or made.
    pub async fn close(mut self, deadline: Instant) -> anyhow::Result<Figures> {
        self.closes.send_replace(true);
        let ended = async {
            while let Some(ended) = self.tellers.join_next().await {
                ended.context("a teller panicked")??;
            }
            self.auditors.abort_all();
            while let Some(ended) = self.auditors.join_next().await {
                match ended {
                    Err(error) if error.is_cancelled() => {}
                    ended => ended.context("an auditor panicked")??,
                }
            }
            self.book.recorder.begin_final(self.book.now());
            for account in 0..ACCOUNTS {
                let committed = IsolationLevel::ReadCommitted;
                let there = values(&self.client, TOPIC, account, committed).await?;
                self.book.note("the final reader", Call::Assign(vec![key(account)]));
                self.book.reads("the final reader", account, there.into_iter().collect());
            }
            anyhow::Ok(())
        };
        timeout_at(deadline, ended).await.context("money stands still")??;
        judge(&self.book.recorder.entries())
    }
}

/// What all of them did and saw. Clones share it.
#[derive(Clone)]
struct Book {
    recorder: Recorder,
    begun: Instant,
}

impl Book {
    fn new() -> Self {
        let run = Run { name: "transfers".to_owned(), all_kept: true, ..Run::default() };
        Self { recorder: Recorder::new(run), begun: Instant::now() }
    }

    /// Time since the beginning.
    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn note(&self, who: &str, call: Call) {
        let now = self.now();
        self.recorder.operation(who, (now, now), call, Outcome::Ok, None);
    }

    fn reads(&self, who: &str, account: u32, records: Records) {
        self.note(who, Call::Poll([(key(account), records)].into()));
    }
}

/// An account's name in the history.
fn key(account: u32) -> String {
    format!("{TOPIC}-{account}")
}

struct Teller {
    name: String,
    producer: Producer,
    accounts: TopicProducer,
    watched: PartitionReader,
    book: Book,
    closes: watch::Receiver<bool>,
}

impl Teller {
    /// Its name is its transactional id.
    async fn new(
        client: &Client,
        name: String,
        book: Book,
        closes: watch::Receiver<bool>,
    ) -> anyhow::Result<Self> {
        let transactional_id = Some(name.clone());
        let options = ProducerOptions { transactional_id, ..ProducerOptions::default() };
        let producer = Producer::new(client, options);
        let accounts = producer.topic(TOPIC).await?;
        let committed = IsolationLevel::ReadCommitted;
        let watched = open(client, (TOPIC, WATCHED), StartPosition::Start, committed).await?;
        Ok(Self { name, producer, accounts, watched, book, closes })
    }

    /// Moves money until a transfer is committed that began after the last fault.
    async fn work(mut self) -> anyhow::Result<()> {
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 0_u32.. {
            ticks.tick().await;
            let (is_last, begun) = (*self.closes.borrow(), self.book.now());
            let mut steps = Vec::new();
            let committed = self.transfer(number, &mut steps).await;
            let committed = committed.with_context(|| format!("{}-{number}", self.name))?;
            let outcome = if committed { Outcome::Ok } else { Outcome::Fail };
            let (times, call) = ((begun, self.book.now()), Call::Txn(steps));
            self.book.recorder.operation(&self.name, times, call, outcome, None);
            if is_last && committed {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether it was committed.
    async fn transfer(&mut self, number: u32, steps: &mut Vec<Step>) -> anyhow::Result<bool> {
        let mut transaction = match self.producer.begin().await {
            Ok(transaction) => transaction,
            Err(TransactionError::Aborted(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let mut sent = Vec::new();
        for (account, amount) in (number..).zip(AMOUNTS) {
            let account = account % ACCOUNTS;
            let value = format!("{}-{number} {amount}", self.name);
            let is_rejected = number % REJECTED_ONE_IN == 1 && sent.is_empty();
            let record = ProducerRecord {
                partition: Some(account),
                timestamp_ms: is_rejected.then_some(FAR_FUTURE_MS),
                ..ProducerRecord::value(value.clone())
            };
            sent.push((key(account), value, self.accounts.send(record).await));
        }
        for (key, value, delivery) in sent {
            // What becomes of it, the transaction tells.
            let offset = match delivery {
                Ok(delivery) => delivery.await.ok().and_then(|delivered| delivered.offset),
                Err(_) => None,
            };
            steps.push(Step::Send(Send { key, value, offset }));
        }
        // All that is committed, and none of what this one has just written.
        if let Ok(Ok(Some(batch))) = timeout(GLANCE, self.watched.next_batch()).await {
            steps.push(Step::Poll([(key(WATCHED), records(batch)?)].into()));
        }
        if !number.is_multiple_of(ABORTED_ONE_IN) {
            return commit(transaction).await;
        }
        match transaction.abort().await {
            Ok(()) | Err(TransactionError::Aborted(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// Commits, however often it has to ask. Returns whether the transaction counts.
pub(crate) async fn commit(mut transaction: Transaction) -> anyhow::Result<bool> {
    loop {
        match transaction.commit().await {
            Ok(()) => return Ok(true),
            Err(TransactionError::Aborted(_)) => return Ok(false),
            Err(TransactionError::Unknown(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

async fn open(
    client: &Client,
    (topic, partition): (&str, u32),
    from: StartPosition,
    isolation: IsolationLevel,
) -> anyhow::Result<PartitionReader> {
    let options = ReaderOptions { isolation, ..ReaderOptions::default() };
    Ok(PartitionReader::open(client, topic, partition, from, options).await?)
}

fn records(batch: ReadBatch) -> anyhow::Result<Records> {
    let value = |record: ottla_client::Record| {
        let value = record.value.context("a value")?;
        Ok((record.offset, String::from_utf8(value.to_vec())?))
    };
    batch.records.into_iter().map(value).collect()
}

/// Reads what is committed to an account, as long as it may.
async fn audit(client: Client, account: u32, book: Book) -> anyhow::Result<()> {
    let (name, mut position) = (format!("auditor of {}", key(account)), 0);
    loop {
        let from = StartPosition::Offset(position);
        let opened = open(&client, (TOPIC, account), from, IsolationLevel::ReadCommitted).await;
        let Ok(mut reader) = opened else { continue };
        while let Ok(Some(batch)) = reader.next_batch().await {
            book.reads(&name, account, records(batch)?);
            position = reader.position();
        }
    }
}

/// All values of a partition by their offsets, once no transaction is open in it.
///
/// # Errors
/// It cannot be read.
pub async fn values(
    client: &Client,
    topic: &str,
    partition: u32,
    isolation: IsolationLevel,
) -> anyhow::Result<BTreeMap<u64, String>> {
    let mut looks = interval(LOOK_AGAIN);
    // A commit is answered when it is decided; the partitions are told a moment later.
    let end = loop {
        looks.tick().await;
        let (end, committed) = (StartPosition::End, IsolationLevel::ReadCommitted);
        let stable = client.offset_seen(topic, partition, end, committed).await?;
        let end = client.offset_of(topic, partition, end).await?;
        if stable == end {
            break end;
        }
    };
    let reader = open(client, (topic, partition), StartPosition::Start, isolation).await?;
    let (mut reader, mut values) = (reader.read_until(end), BTreeMap::new());
    while let Some(batch) = reader.next_batch().await? {
        values.extend(records(batch)?);
    }
    Ok(values)
}

fn figures(history: &[Entry]) -> Figures {
    let count = |wanted| {
        let is_it = |entry: &&Entry| matches!(entry, Entry::Op(op) if matches!(op.call, Call::Txn(_)) && op.outcome == wanted);
        history.iter().filter(is_it).count()
    };
    Figures { committed: count(Outcome::Ok), aborted: count(Outcome::Fail) }
}

/// Nothing is wrong with the history, and what the final reader sees adds up to nothing.
fn judge(history: &[Entry]) -> anyhow::Result<Figures> {
    let verdict = check(history)?;
    anyhow::ensure!(verdict.good, "{verdict}");
    let last = history.iter().skip_while(|entry| !matches!(entry, Entry::Final(_)));
    let mut total = 0;
    for entry in last {
        let Entry::Op(operation) = entry else { continue };
        for (_, value) in operation.polls().flat_map(|(_, records)| records) {
            let (_, amount) = value.split_once(' ').context("a transfer and its amount")?;
            total += amount.parse::<i64>()?;
        }
    }
    anyhow::ensure!(total == 0, "{total} more than there was");
    Ok(figures(history))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One transfer, committed or not, and what is there in the end.
    fn judged(outcome: Outcome, sent: &[i64], there: &[i64]) -> Result<Figures, String> {
        let (book, value) = (Book::new(), |amount: &i64| format!("teller-1-1 {amount}"));
        let send = |amount| Step::Send(Send { key: key(0), value: value(amount), offset: None });
        let call = Call::Txn(sent.iter().map(send).collect());
        book.recorder.operation("teller-1", Default::default(), call, outcome, None);
        book.recorder.begin_final(Duration::ZERO);
        book.note("the final reader", Call::Assign(vec![key(0)]));
        book.reads("the final reader", 0, (0..).zip(there.iter().map(value)).collect());
        judge(&book.recorder.entries()).map_err(|wrong| wrong.to_string())
    }

    #[test]
    fn a_transfer_is_there_as_a_whole_or_not_at_all() {
        let figures = |committed, aborted| Ok(Figures { committed, aborted });
        assert_eq!(judged(Outcome::Ok, &AMOUNTS, &AMOUNTS), figures(1, 0));
        assert_eq!(judged(Outcome::Fail, &AMOUNTS, &[]), figures(0, 1));
        for (outcome, sent, there, wrong) in [
            (Outcome::Ok, &AMOUNTS[..], &AMOUNTS[1..], "missing"),
            (Outcome::Fail, &AMOUNTS, &AMOUNTS, "aborted-read"),
            (Outcome::Ok, &AMOUNTS[1..], &AMOUNTS[1..], "7 more than there was"),
        ] {
            let said = judged(outcome, sent, there).expect_err(wrong);
            assert!(said.contains(wrong), "{said}");
        }
    }
}
