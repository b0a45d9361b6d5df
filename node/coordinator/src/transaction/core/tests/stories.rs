//! Transactions in one scenario each.

use super::world::{TIMEOUT_MS, partition};
use crate::transaction::core::{
    End, Init, Initialized, Outcome, Producer, Record, State, TransactionError, TransactionOptions,
    TransactionalId, Transactions,
};
use TransactionError as E;
use std::time::Duration;

/// One transactional id; new producer ids are 100, 101, …
struct Story {
    transactions: Transactions,
    id: TransactionalId,
    now_ms: u64,
    fresh: i64,
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id, epoch }
}

impl Story {
    fn begin() -> Self {
        let transactions = Transactions::new(TransactionOptions::default());
        Self { transactions, id: "orders".into(), now_ms: 1000, fresh: 99 }
    }

    fn write(&mut self, record: Option<Record>) {
        record.into_iter().for_each(|record| self.transactions.replay(record));
    }

    /// `None`: first the open transaction is aborted.
    fn init(&mut self, expected: Option<Producer>) -> Result<Option<Producer>, E> {
        self.fresh += 1;
        let init = Init { timeout_ms: TIMEOUT_MS, expected };
        let begun = self.transactions.init(&self.id, init, Some(self.fresh), self.now_ms)?;
        let (producer, record) = match begun {
            Initialized::As(producer, record) => (Some(producer), record),
            Initialized::After(record) => (None, Some(record)),
        };
        self.write(record);
        Ok(producer)
    }

    fn add(&mut self, producer: Producer) -> Result<(), E> {
        let partitions = [partition(0), partition(1)].into();
        let record = self.transactions.add(&self.id, producer, &partitions, self.now_ms)?;
        self.write(record);
        Ok(())
    }

    fn end(&mut self, producer: Producer, commit: bool, bumps: bool) -> Result<Producer, E> {
        self.fresh += 1;
        let end = End { producer, commit, bumps };
        let (next, record) = self.transactions.end(&self.id, end, Some(self.fresh), self.now_ms)?;
        self.write(record);
        Ok(next)
    }

    /// Writes the markers. Returns in whose name.
    fn complete(&mut self) -> Option<Producer> {
        let marker = self.transactions.prepared().next().map(|(_, prepared)| prepared.marker)?;
        let record = self.transactions.complete(&self.id, marker, self.now_ms);
        self.write(record);
        Some(marker)
    }

    fn pass(&mut self, time: Duration) {
        self.now_ms += time.as_millis() as u64;
        for record in self.transactions.expire(self.now_ms, Some(self.now_ms), 10) {
            self.transactions.replay(record);
        }
    }

    fn state(&self) -> &State {
        &self.transactions.get("orders").expect("it is known").state
    }
}

#[test]
fn each_transaction_has_its_epoch() {
    let mut story = Story::begin();
    let first = story.init(None).expect("begins").expect("nothing is open");
    assert_eq!(first, producer(100, 0));
    story.add(first).expect("begins a transaction");
    let second = story.end(first, true, true).expect("commits");
    assert_eq!(second, producer(100, 1));
    assert_eq!(story.add(second), Err(E::Concurrent), "the first is not complete");
    assert_eq!(story.complete(), Some(second), "a marker fences what comes late");
    assert_eq!(*story.state(), State::Complete(Outcome::Commit));
    story.add(second).expect("begins the next");
    assert_eq!(story.add(first), Err(E::Fenced));
}

/// Clients from before KIP-890 do not learn an epoch when a transaction ends.
#[test]
fn older_clients_keep_their_epoch() {
    let mut story = Story::begin();
    let only = story.init(None).expect("begins").expect("nothing is open");
    for commit in [true, false] {
        story.add(only).expect("begins a transaction");
        assert_eq!(story.end(only, commit, false), Ok(only));
        assert_eq!(story.end(only, commit, false), Ok(only), "its answer was lost");
        assert!(story.end(only, !commit, false).is_err(), "it has ended in the other way");
        assert_eq!(story.complete(), Some(only));
        assert_eq!(story.end(only, commit, false), Ok(only), "it was lost again");
    }
}

#[test]
fn a_new_producer_aborts_what_the_old_one_left() {
    let mut story = Story::begin();
    let old = story.init(None).expect("begins").expect("nothing is open");
    story.add(old).expect("begins a transaction");
    assert_eq!(story.init(None), Ok(None), "first that is aborted");
    assert_eq!(story.init(None), Err(E::Concurrent));
    assert_eq!(story.end(old, true, true), Err(E::Fenced));
    story.complete().expect("markers");
    assert_eq!(story.init(Some(old)), Err(E::Fenced), "it cannot continue");
    assert_eq!(story.init(None), Ok(Some(producer(100, 2))));
}

/// What was underway for long does not end the next transaction.
#[test]
fn a_late_request_ends_nothing() {
    let mut story = Story::begin();
    let first = story.init(None).expect("begins").expect("nothing is open");
    story.add(first).expect("begins a transaction");
    let second = story.end(first, true, true).expect("commits");
    assert_eq!(story.end(first, true, true), Ok(second), "the same answer again");
    assert_eq!(story.end(first, false, true), Err(E::Fenced), "its outcome is decided");
    story.complete().expect("markers");
    story.add(second).expect("begins the next");
    assert_eq!(story.end(first, true, true), Err(E::Fenced));
    assert_eq!(story.init(Some(first)), Err(E::Fenced));
    assert!(matches!(story.state(), State::Ongoing { .. }));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let mut story = Story::begin();
    let slow = story.init(None).expect("begins").expect("nothing is open");
    story.add(slow).expect("begins a transaction");
    story.pass(Duration::from_millis(u64::from(TIMEOUT_MS) - 1));
    assert!(matches!(story.state(), State::Ongoing { .. }));
    story.pass(Duration::from_millis(1));
    assert_eq!(story.end(slow, true, true), Err(E::TimedOut));
    assert_eq!(story.add(slow), Err(E::TimedOut));
    assert_eq!(story.complete(), Some(producer(100, 1)));
    let again = story.init(Some(slow)).expect("continues");
    assert_eq!(again, Some(producer(100, 1)));
    assert_eq!(story.init(Some(slow)), Ok(again), "the answer was lost");
}

/// The epoch after the last one fences, and nobody is given it (KAFKA-20090).
#[test]
fn a_producer_without_epochs_left_gets_another_id() {
    let last = producer(100, i16::MAX - 1);
    for times_out in [false, true] {
        let mut story = Story::begin();
        story.init(None).expect("begins");
        let mut known = story.transactions.get("orders").expect("it is known").clone();
        known.producer = last;
        story.write(Some(known.of(&story.id)));
        story.add(last).expect("begins a transaction");
        let next = if times_out {
            story.pass(Duration::from_millis(TIMEOUT_MS.into()));
            assert_eq!(story.end(last, false, true), Err(E::TimedOut));
            assert_eq!(story.complete(), Some(producer(100, i16::MAX)));
            story.init(Some(last)).expect("continues").expect("nothing is open")
        } else {
            let next = story.end(last, true, true).expect("commits");
            assert_eq!(story.complete(), Some(producer(100, i16::MAX)));
            next
        };
        assert!(next.id > 100 && next.epoch == 0, "{next:?}");
        story.add(next).expect("begins the next");
    }
}

/// Its first batch may be on the way, so this needs an epoch of its own, too.
#[test]
fn a_transaction_without_partitions_can_be_aborted() {
    let mut story = Story::begin();
    let first = story.init(None).expect("begins").expect("nothing is open");
    assert_eq!(story.end(first, true, true), Err(E::NotOngoing(Outcome::Commit)));
    assert_eq!(story.end(first, false, true), Ok(producer(100, 1)));
    assert_eq!(story.complete(), None, "no partition has to know");
    assert_eq!(story.end(first, false, false), Err(E::Fenced));
}

#[test]
fn wrong_requests_change_nothing() {
    let mut story = Story::begin();
    let stranger = producer(7, 0);
    assert_eq!(story.add(stranger), Err(E::UnknownProducer));
    assert_eq!(story.end(stranger, true, true), Err(E::UnknownProducer));
    let only = story.init(None).expect("begins").expect("nothing is open");
    story.add(only).expect("begins a transaction");
    let before = story.transactions.get("orders").cloned();
    for other in [stranger, producer(100, 1), producer(100, -1)] {
        assert!(story.add(other).is_err() && story.end(other, true, true).is_err());
        assert!(story.init(Some(other)).is_err());
    }
    let init = |id: &str, timeout_ms| {
        let init = Init { timeout_ms, expected: None };
        story.transactions.init(&id.into(), init, Some(1), 0)
    };
    let long = "x".repeat(1_000_000);
    for (id, timeout_ms) in [("", 1), (&*long, 1), ("a", 0), ("a", 15 * 60_000 + 1)] {
        let error = init(id, timeout_ms).expect_err("wrong").to_string();
        assert!(error.contains("expected 1 to") && error.len() < 100, "{error}");
    }
    assert_eq!(story.transactions.check("orders", only, partition(1)), Ok(()));
    assert_eq!(story.transactions.check("orders", only, partition(2)), Err(E::NotAdded));
    assert_eq!(story.transactions.get("orders").cloned(), before);
}

#[test]
fn an_id_that_nobody_uses_is_forgotten() {
    let mut story = Story::begin();
    let old = story.init(None).expect("begins").expect("nothing is open");
    story.pass(Duration::from_secs(7 * 24 * 3600));
    assert_eq!(story.transactions.get("orders"), None);
    assert_eq!(story.add(old), Err(E::UnknownProducer));
    assert_eq!(story.init(Some(old)), Ok(Some(producer(101, 0))));
}

#[test]
fn a_transaction_that_started_in_the_future_is_aborted() {
    let mut story = Story { now_ms: 86_400_000, ..Story::begin() };
    let producer = story.init(None).expect("starts").expect("nothing is open");
    story.add(producer).expect("starts a transaction");
    story.now_ms = 0;
    story.pass(Duration::ZERO);
    assert_eq!(story.end(producer, true, true), Err(E::TimedOut));
}

#[test]
fn a_loss_aborts_only_the_transactions_that_it_may_have_hit() {
    for (lost, lost_at_ms, aborts) in [(1, 1000, true), (1, 999, false), (2, 1000, false)] {
        let mut story = Story::begin();
        let writer = story.init(None).expect("begins").expect("nothing is open");
        story.add(writer).expect("begins a transaction");
        let loss = |id| (id == partition(lost)).then_some(lost_at_ms);
        story.write(story.transactions.abort_after_losses(loss, 2000).pop());
        assert_eq!(story.end(writer, true, true).err(), aborts.then_some(E::TimedOut));
    }
}

#[test]
fn after_a_loss_of_coordinator_state_no_producer_id_is_used_again() {
    // Without an epoch of its own, a commit marker could end a later transaction that was lost.
    for (bumps, outcome) in
        [(None, Outcome::Timeout), (Some(false), Outcome::Timeout), (Some(true), Outcome::Commit)]
    {
        let mut story = Story::begin();
        let old = story.init(None).expect("begins").expect("nothing is open");
        story.add(old).expect("begins a transaction");
        let old = bumps.map_or(old, |bumps| story.end(old, true, bumps).expect("commits"));
        assert_eq!(story.transactions.retire_producers(999, 2000), [], "it is newer than the loss");

        story.now_ms = 2000;
        story.write(story.transactions.retire_producers(1000, 2000).pop());
        assert_eq!(story.transactions.retire_producers(1000, 2000), [], "it is retired once");
        assert_eq!(story.complete().map(|marker| marker.id), Some(old.id));
        assert_eq!(*story.state(), State::Complete(outcome));
        story.add(old).expect_err("it is fenced");
        assert_ne!(story.init(Some(old)).expect("continues").expect("nothing is open").id, old.id);
    }
}
