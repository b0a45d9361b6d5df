//! A coordinator, the partitions that it tells of outcomes, and producers that compete.

use crate::EncodedRecord;
use crate::transaction::core::{
    End, Init, Initialized, Prepared, Producer, Record, State, TransactionError,
    TransactionOptions, TransactionalId, Transactions,
};
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const TIMEOUT_MS: u32 = 60_000;

/// One transaction as its producer sees it.
pub(super) type Number = usize;

/// A program that writes in transactions.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) id: TransactionalId,
    /// Whether it takes a new epoch for each transaction.
    pub(super) bumps: bool,
    pub(super) producer: Option<Producer>,
    /// What it was before an error after which it continues.
    pub(super) expected: Option<Producer>,
    pub(super) open: Option<Number>,
    /// What it wished for, without an answer so far.
    pub(super) unanswered: Option<End>,
}

/// What a log does with batches and markers: it fences epochs, and a marker ends what is open.
#[derive(Debug, Default)]
struct Log(BTreeMap<i64, (i16, BTreeSet<Number>)>);

/// What became of transactions.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Those whose producer has ever wished to commit.
    wished: BTreeSet<Number>,
    /// What producers were told: committed or not.
    told: BTreeMap<Number, bool>,
    /// What markers said.
    seen: BTreeMap<Number, BTreeSet<bool>>,
}

pub(super) struct World {
    pub(super) transactions: Transactions,
    pub(super) clients: Vec<Client>,
    pub(super) now_ms: u64,
    pub(super) next_id: i64,
    pub(super) outcomes: Outcomes,
    numbers: Number,
    records: Vec<EncodedRecord>,
    logs: BTreeMap<PartitionId, Log>,
    /// Markers that this coordinator has written.
    written: BTreeSet<(Producer, PartitionId)>,
    /// All markers that were ever written.
    sent: Vec<(Prepared, PartitionId)>,
    /// Wishes that are still somewhere in the network.
    delayed: Vec<(TransactionalId, End)>,
}

pub(super) fn partition(index: u32) -> PartitionId {
    PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("16 bytes"), index }
}

impl World {
    pub(super) fn new(clients: Vec<Client>) -> Self {
        Self {
            transactions: Transactions::new(TransactionOptions::default()),
            clients,
            now_ms: 1_000_000,
            next_id: 100,
            outcomes: Outcomes::default(),
            numbers: 0,
            records: Vec::new(),
            logs: BTreeMap::new(),
            written: BTreeSet::new(),
            sent: Vec::new(),
            delayed: Vec::new(),
        }
    }

    pub(super) fn write(&mut self, record: Option<Record>) {
        if let Some(record) = record {
            self.transactions.check_transition(&record);
            self.records.push(record.encode());
            self.transactions.replay(record);
        }
    }

    /// Another coordinator, which reads what this one has written.
    pub(super) fn take_over(&mut self) {
        let mut other = Transactions::new(TransactionOptions::default());
        for (key, value) in &self.records {
            other.replay(Record::decode(key, value.as_deref()).expect("a record"));
        }
        assert!(other.iter().eq(self.transactions.iter()), "it arrives at another state");
        (self.transactions, self.written) = (other, BTreeSet::new());
    }

    fn fresh(&mut self) -> i64 {
        self.next_id += 1;
        self.next_id
    }

    pub(super) fn init(&mut self, client: usize) -> Result<Producer, TransactionError> {
        let (id, expected) = (self.clients[client].id.clone(), self.clients[client].expected);
        let fresh = self.fresh();
        let asked = Init { timeout_ms: TIMEOUT_MS, expected };
        match self.transactions.init(&id, asked, Some(fresh), self.now_ms)? {
            Initialized::As(producer, record) => {
                self.write(record);
                let mut others = self.clients.iter().enumerate().filter(|(one, _)| *one != client);
                let same = others.find(|(_, other)| other.producer == Some(producer));
                assert!(same.is_none(), "two are {producer:?}");
                let client = &mut self.clients[client];
                (client.producer, client.expected) = (Some(producer), None);
                (client.open, client.unanswered) = (None, None);
                Ok(producer)
            }
            Initialized::After(record) => {
                self.write(Some(record));
                Err(TransactionError::Concurrent)
            }
        }
    }

    /// Writes a batch to a partition. Must have a producer.
    pub(super) fn produce(&mut self, client: usize, index: u32) -> Result<(), TransactionError> {
        let Client { id, producer, .. } = self.clients[client].clone();
        let (producer, partition) = (producer.expect("a producer"), partition(index));
        let added = self.transactions.add(&id, producer, &[partition].into(), self.now_ms)?;
        self.write(added);
        self.transactions.check(&id, producer, partition)?;
        let number = self.clients[client].open.unwrap_or_else(|| {
            self.numbers += 1;
            self.numbers
        });
        self.clients[client].open = Some(number);
        let log = self.logs.entry(partition).or_default();
        let (epoch, open) = log.0.entry(producer.id).or_default();
        assert!(*epoch <= producer.epoch, "the coordinator allows what the log has fenced");
        *epoch = producer.epoch;
        open.insert(number);
        Ok(())
    }

    pub(super) fn end(&mut self, client: usize, commit: bool) -> Result<(), TransactionError> {
        let Client { id, bumps, producer, unanswered, open, .. } = self.clients[client].clone();
        let wish = End { producer: producer.expect("a producer"), commit, bumps };
        let end = unanswered.unwrap_or(wish);
        if end.commit {
            self.outcomes.wished.extend(open);
        }
        let next = self.deliver(&id, end)?;
        if let Some(number) = open {
            self.outcomes.told.insert(number, end.commit);
        }
        let client = &mut self.clients[client];
        (client.open, client.unanswered, client.producer) = (None, None, Some(next));
        Ok(())
    }

    /// The same, but its answer is lost, or it is itself underway for long, and sent again.
    pub(super) fn end_unheard(&mut self, client: usize, commit: bool, arrives: bool) {
        let Client { id, bumps, producer, unanswered, open, .. } = self.clients[client].clone();
        let wish = End { producer: producer.expect("a producer"), commit, bumps };
        let end = unanswered.unwrap_or(wish);
        if end.commit {
            self.outcomes.wished.extend(open);
        }
        self.clients[client].unanswered = Some(end);
        if arrives {
            let _ = self.deliver(&id, end);
        }
        // The other clients rely on that nothing is late.
        if bumps {
            self.delayed.push((id, end));
        }
    }

    pub(super) fn deliver_delayed(&mut self, which: usize) {
        if !self.delayed.is_empty() {
            let (id, end) = self.delayed[which % self.delayed.len()].clone();
            let _ = self.deliver(&id, end);
        }
    }

    fn deliver(&mut self, id: &TransactionalId, end: End) -> Result<Producer, TransactionError> {
        let fresh = self.fresh();
        let (next, record) = self.transactions.end(id, end, Some(fresh), self.now_ms)?;
        self.write(record);
        Ok(next)
    }

    /// Writes the marker that is due first, or at another place.
    pub(super) fn mark(&mut self, which: usize) {
        let due = self.transactions.prepared().flat_map(|(id, prepared)| {
            let to = prepared.partitions.iter();
            to.map(move |partition| (id.clone(), prepared.clone(), *partition))
        });
        let due = due.filter(|(_, prepared, at)| !self.written.contains(&(prepared.marker, *at)));
        let due: Vec<_> = due.collect();
        let Some((id, prepared, at)) = due.get(which % due.len().max(1)).cloned() else { return };
        assert!(self.arrives(&prepared, at), "the log refuses a marker");
        let Prepared { marker, partitions, .. } = prepared.clone();
        self.written.insert((marker, at));
        // Clients that keep their epoch rely on that nothing is late.
        if prepared.epoch < marker.epoch {
            self.sent.push((prepared, at));
        }
        if partitions.iter().all(|at| self.written.contains(&(marker, *at))) {
            let complete = self.transactions.complete(&id, marker, self.now_ms);
            assert!(complete.is_some(), "it was prepared");
            self.write(complete);
            // The next transaction may have the same producer and epoch.
            self.written.retain(|(of, _)| *of != marker);
        }
    }

    /// A marker that was sent twice arrives again.
    pub(super) fn mark_again(&mut self, which: usize) {
        if !self.sent.is_empty() {
            let (prepared, at) = self.sent[which % self.sent.len()].clone();
            self.arrives(&prepared, at);
        }
    }

    /// Whether a log takes a marker.
    fn arrives(&mut self, prepared: &Prepared, at: PartitionId) -> bool {
        let Prepared { outcome, marker, epoch, .. } = prepared;
        let log = self.logs.entry(at).or_default();
        let (known, open) = log.0.entry(marker.id).or_default();
        if *known > marker.epoch || (*known > *epoch && !open.is_empty()) {
            return false;
        }
        *known = marker.epoch;
        for number in std::mem::take(open) {
            self.outcomes.seen.entry(number).or_default().insert(outcome.is_commit());
        }
        true
    }

    pub(super) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        let unconfirmed = self.transactions.expire(u64::MAX / 2, None, usize::MAX);
        assert!(unconfirmed.iter().all(|it| it.transaction.is_some()), "one clock expired an id");
        for record in self.transactions.expire(self.now_ms, Some(self.now_ms), usize::MAX) {
            self.write(Some(record));
        }
    }

    /// No transaction is torn, none is committed that nobody wished to commit, and whoever was
    /// told an outcome was told the truth.
    pub(super) fn check(&self) {
        for (number, seen) in &self.outcomes.seen {
            assert_eq!(seen.len(), 1, "transaction {number} is torn");
            let committed = seen.contains(&true);
            assert!(!committed || self.outcomes.wished.contains(number), "{number} is committed");
            if let Some(told) = self.outcomes.told.get(number) {
                assert_eq!(committed, *told, "transaction {number}");
            }
        }
    }

    /// Everything ends when time passes and markers are written.
    pub(super) fn calm_down(&mut self) {
        self.pass(u64::from(TIMEOUT_MS));
        while self.transactions.prepared().next().is_some() {
            self.mark(0);
        }
        let is_open = |state: &State| matches!(state, State::Ongoing { .. } | State::Prepare(_));
        assert!(!self.transactions.iter().any(|(_, one)| is_open(&one.state)));
        let open = self.logs.values().flat_map(|log| log.0.values()).map(|(_, open)| open.len());
        assert_eq!(open.sum::<usize>(), 0, "readers would wait for ever");
    }
}
