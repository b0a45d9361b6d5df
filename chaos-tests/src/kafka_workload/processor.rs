//! A consume-transform-produce application. Each transaction copies some input records to every
//! output partition, and commits their offsets with its own name as metadata.

use super::client::{Client, Rejection, Route};
use super::context::Phase;
use super::ledger::{self, Offsets};
use super::member::{Application, Generation};
use super::transaction::{Protocol, TransactionalProducer};
use super::{INPUT, OUTPUT, OUTPUT_PARTITIONS, key, offsets};
use crate::history::{Call, Outcome, Send, Step};
use anyhow::Context as _;
use ottla_kafka::{ErrorCode, Handling};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const GROUP: &str = "kafka-processors";

/// Pause after each [`Phase`], in which an aimed fault can start.
const THINK_TIME: Duration = Duration::from_millis(20);

/// A late request or marker shows only if consecutive transactions end differently, so aborts
/// are frequent.
const ABORT_PROBABILITY: f64 = 0.4;

/// How often a producer is replaced while its transaction is open.
const CRASH_PROBABILITY: f64 = 0.04;

pub(super) struct Processor {
    index: usize,
    producer: TransactionalProducer,
    transactions: u64,
    /// When the previous transaction's EndTxn was first sent. At the coordinator, the current
    /// transaction cannot be older.
    previous_end: Instant,
}

struct Transaction {
    name: String,
    values: Vec<String>,
    offsets: Offsets,
    /// The sends so far, for the history.
    steps: Vec<Step>,
    /// What the client knows so far.
    outcome: Outcome,
}

impl Application for Processor {
    async fn process(&mut self, generation: &Generation) -> anyhow::Result<()> {
        self.producer.ensure_epoch().await?;
        let mut fetchers = Vec::new();
        while !generation.revoked.is_cancelled() {
            let client = &mut self.producer.client;
            if fetchers.is_empty() {
                fetchers = offsets::resume(client, GROUP, &generation.partitions).await?;
            }
            let name = format!("{}#{}", client.name, self.transactions);
            let (mut values, mut offsets) = (Vec::new(), Offsets::new());
            for fetcher in &mut fetchers {
                let records = fetcher.poll(client).await?;
                values.extend(records.iter().map(|(_, input)| ledger::result(input, &name)));
                offsets.insert(fetcher.partition, fetcher.position);
            }
            if values.is_empty() {
                continue;
            }
            self.transactions += 1;
            let (steps, outcome) = (Vec::new(), Outcome::Fail);
            let transaction = Transaction { name, values, offsets, steps, outcome };
            // An abort needs a rewind. After a commit, a rewind only checks the offsets. It also
            // waits for the markers, so half of the transactions skip it and race them.
            if self.run(generation, transaction).await? != Outcome::Ok || rand::random() {
                fetchers.clear();
            }
        }
        Ok(())
    }
}

impl Processor {
    pub(super) fn new(client: Client, index: usize, protocol: Protocol, timeout: Duration) -> Self {
        let producer = TransactionalProducer::new(client, protocol, timeout);
        Self { index, producer, transactions: 0, previous_end: Instant::now() }
    }

    /// Runs a transaction to its end, and records it.
    async fn run(
        &mut self,
        generation: &Generation,
        mut transaction: Transaction,
    ) -> anyhow::Result<Outcome> {
        let started = self.producer.client.context.now();
        if let Err(error) = self.attempt(generation, &mut transaction).await {
            let recovered = self.recover(generation, error.downcast()?).await;
            recovered.with_context(|| transaction.name.clone())?;
        }
        let Transaction { name, offsets, steps, outcome, .. } = transaction;
        let client = &self.producer.client;
        client.log(&format!("transaction {name} with offsets {offsets:?}: {outcome:?}"));
        client.record(started, Call::Txn(steps), outcome);
        let mut ledger = client.context.ledger.lock();
        if outcome == Outcome::Ok {
            ledger.committed(GROUP, &offsets);
        }
        ledger.ended(name, outcome)?;
        Ok(outcome)
    }

    async fn attempt(
        &mut self,
        generation: &Generation,
        transaction: &mut Transaction,
    ) -> anyhow::Result<()> {
        let Transaction { name, values, offsets, steps, outcome } = transaction;
        for partition in 0..OUTPUT_PARTITIONS {
            let base = self.producer.send(partition, values).await;
            steps.extend(values.iter().zip(0..).map(|(value, index)| {
                let offset = base.as_ref().ok().map(|base| base + index);
                Step::Send(Send { key: key(OUTPUT, partition), value: value.clone(), offset })
            }));
            base?;
            if partition == 0 {
                self.reach(Phase::HalfWritten).await;
            }
        }
        let has_offsets =
            self.producer.send_offsets((GROUP, generation), (INPUT, offsets), name).await?;
        self.reach(Phase::OffsetsSent).await;
        let has_faults = !self.producer.client.context.healed.is_cancelled();
        let end = Instant::now();
        if has_faults && rand::random_bool(CRASH_PROBABILITY) {
            self.producer.client.log("the producer is replaced");
            self.producer.restart().await?;
        } else if !has_offsets {
            self.producer.end(false).await?;
            // The abandoned offsets show only if the next transaction commits other partitions.
            let other = (OUTPUT, &Offsets::from([(0, 0)]));
            let is_sent = self.producer.send_offsets((GROUP, generation), other, "").await?;
            self.producer.end(is_sent).await?;
        } else if has_faults && rand::random_bool(ABORT_PROBABILITY) {
            self.producer.end(false).await?;
        } else {
            *outcome = Outcome::Info;
            self.producer.end(true).await?;
            *outcome = Outcome::Ok;
        }
        self.previous_end = end;
        self.reach(Phase::Ended).await;
        Ok(())
    }

    /// Aborts after an abortable error. A fatal error fails the run, unless the transaction may
    /// have timed out and the code is one with which Kafka, too, then ends the producer.
    async fn recover(
        &mut self,
        generation: &Generation,
        mut rejection: Rejection,
    ) -> anyhow::Result<()> {
        let end = Instant::now();
        generation.ends_with(&self.producer.client, rejection)?;
        // Fatal only for librdkafka, which does not speak the new protocol.
        let is_abortable_expiry = self.producer.protocol == Protocol::V2
            && (rejection.api, rejection.code) == ("Produce", ErrorCode::InvalidProducerEpoch)
            && self.may_have_expired();
        if rejection.handling == Handling::Recover || is_abortable_expiry {
            let Err(error) = self.producer.end(false).await else {
                self.previous_end = end;
                return Ok(());
            };
            rejection = error.downcast()?;
        }
        let reports_expiry = rejection.handling == Handling::Fatal
            && matches!(
                rejection.code,
                ErrorCode::ProducerFenced
                    | ErrorCode::InvalidProducerEpoch
                    | ErrorCode::InvalidTxnState
            );
        anyhow::ensure!(reports_expiry && self.may_have_expired(), rejection);
        self.previous_end = end;
        self.producer.restart().await
    }

    fn may_have_expired(&self) -> bool {
        self.previous_end.elapsed() >= self.producer.timeout
            || self.producer.client.context.environment.clock_jumps
    }

    async fn reach(&mut self, phase: Phase) {
        let client = &self.producer.client;
        client.context.progress.send_modify(|all| {
            let progress = &mut all[self.index];
            progress.counts[phase as usize] += 1;
            progress.transaction_coordinator = client.node(Route::TransactionCoordinator);
            progress.group_coordinator = client.node(Route::GroupCoordinator(GROUP));
        });
        sleep(THINK_TIME).await;
    }
}
