//! The task that owns the transactions of one partition of `__transaction_state` while this node
//! leads it.
//!
//! As the one for groups it decides the requests that wait, writes all results in one batch, and
//! answers when that is committed. What needs no write is answered once it is sure that no other
//! node has taken over.
//!
//! A request that comes before the last transaction of its id is complete waits here until it is:
//! mostly for the markers, a few milliseconds. So does the end of a transaction while a backup has
//! paused commits.

use crate::log::{Led, wall_ms};
use crate::markers::{MarkerWriter, Marking};
use crate::open::{Open, Share};
use crate::records::FactRecord;
use crate::refusal::not_coordinator;
use crate::shards::{self, until_led};
use crate::transactions::{
    End, Fact, Init, Initialized, Prepared, Producer, State, Transaction, TransactionError,
    TransactionOptions, TransactionalId, Transactions,
};
use futures::FutureExt as _;
use ottla_proto::v1::{CommitProgress, ErrorReason as R};
use ottla_proto::{ApiError, LeaderEpoch, MAX_BATCH_BYTES, PartitionId, TRANSACTIONS_TOPIC};
use ottla_replication::{LocalPartition, Replicas};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};

/// Requests decided in one turn: as many as arrive during a disk sync at some 100,000 a second.
const REQUESTS_PER_TURN: usize = 512;

/// Bytes of facts after which a turn decides nothing more. The largest fact still fits on top: one
/// of a transaction in every partition that a cluster can have.
const TURN_BYTES: usize = MAX_BATCH_BYTES / 8;

/// Transactions that end, and ids that are forgotten, in one turn, because of their age.
const EXPIRED_PER_TURN: usize = 512;

/// How often transactions that take too long are looked for.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Pause before transactions are read again after a failed read or write.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A request about a transactional id.
#[derive(Clone, Debug)]
pub enum TransactionRequest {
    /// A producer begins, or continues. With a producer id that nobody has, in case it needs one.
    Init(Init, Option<i64>),
    /// Partitions are written to, from now on.
    Add(Producer, BTreeSet<PartitionId>),
    /// Whether partitions were added.
    Check(Producer, BTreeSet<PartitionId>),
    /// The producer ends its transaction. With a producer id, as above.
    End(End, Option<i64>),
    /// An operator aborts it.
    Abort,
    /// Describe it.
    Get,
}

/// What a coordinator answers about transactions.
#[derive(Clone, Debug)]
pub enum TransactionAnswer {
    /// What the producer is from now on.
    Producer(Producer),
    /// The partitions belong to the transaction. Whether it had to wait for the one before.
    Added { waited: bool, coordinator_epoch: LeaderEpoch },
    /// The change was made, and there is no more to say.
    Done,
    /// The one that was asked for.
    Transaction(Box<Transaction>),
    /// All that this node coordinates in a partition.
    Transactions(Vec<(TransactionalId, Transaction)>),
    /// The state of a partition's commits when they were paused or resumed.
    Paused(CommitProgress),
}

/// Why a request about a transaction was not carried out.
#[derive(Debug)]
pub enum TransactionRefusal {
    /// The transaction refuses it, and nothing was changed.
    Transaction(TransactionError),
    /// This node cannot answer now. The error says where to ask, and whether the request may have
    /// been carried out.
    Node(ApiError),
}

impl From<ApiError> for TransactionRefusal {
    fn from(error: ApiError) -> Self {
        Self::Node(error)
    }
}

type Caller = shards::Caller<TransactionAnswer, TransactionRefusal>;

pub(crate) enum Operation {
    Request(TransactionalId, TransactionRequest),
    List,
    PauseUntil(Instant),
}

pub(crate) struct Asked {
    pub(crate) of: Operation,
    pub(crate) has_waited: bool,
    pub(crate) reply: Caller,
}

/// Serves whenever this node leads the partition. Ends when the node does not host it any more.
pub(crate) async fn run(
    replicas: Replicas,
    id: PartitionId,
    options: TransactionOptions,
    markers: Arc<dyn MarkerWriter>,
    open: Open,
    mut mailbox: mpsc::Receiver<Asked>,
) {
    // Fails when the caller has stopped waiting.
    let refuse = |asked: Asked, error: ApiError| drop(asked.reply.send(Err(error.into())));
    while let Some(mut state) = replicas.watch(id) {
        let led = until_led(&replicas, id, &mut state, &mut mailbox, refuse).await;
        let Some(epoch) = led else { return };
        let led = Led { replicas: replicas.clone(), topic: TRANSACTIONS_TOPIC, id, epoch };
        let mut transactions = Transactions::new(options);
        let replay = |key: &[u8], value: Option<&[u8]>| {
            transactions.replay(Fact::decode(key, value)?);
            Ok(())
        };
        match led.read(&mut state, replay).await {
            Ok(()) => {
                let Some(status) = led.status(&state) else { continue };
                let mut marking = Marking::new(Arc::clone(&markers), epoch);
                for (id, prepared) in transactions.prepared() {
                    marking.begin(Arc::clone(id), prepared.clone());
                }
                let mut expiry = interval(EXPIRY_INTERVAL);
                expiry.set_missed_tick_behavior(MissedTickBehavior::Delay);
                let (open, waiting) = (open.share(id), Vec::new());
                let shard = Shard {
                    led,
                    transactions,
                    marking,
                    state,
                    expiry,
                    open,
                    waiting,
                    paused_until: None,
                    commit_version: status.log_end,
                };
                if shard.serve(&mut mailbox).await {
                    return;
                }
            }
            Err(error) => {
                if led.status(&state).is_some() {
                    tracing::warn!(partition = %id, %error, "transactions cannot be read");
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// One leadership of the partition.
struct Shard {
    led: Led,
    transactions: Transactions,
    marking: Marking,
    state: watch::Receiver<LocalPartition>,
    expiry: Interval,
    open: Share,
    /// Until the transaction before is complete. As many as wait for an answer anywhere.
    waiting: Vec<Asked>,
    /// Cleared only in a turn that decides all waiting requests, so that an end is never still
    /// waiting after its retry was decided.
    paused_until: Option<Instant>,
    /// The log end offset at loading, plus the commits since. Each commit writes a record, so this
    /// never decreases, even across coordinators.
    commit_version: u64,
}

/// What one turn has decided, not yet written.
#[derive(Default)]
struct Turn {
    records: Vec<FactRecord>,
    /// Bytes of all records.
    bytes: usize,
    /// Outcomes that are decided, and are to be told once that is written.
    prepared: Vec<(TransactionalId, Prepared)>,
    replies: Vec<(Caller, Result<TransactionAnswer, TransactionRefusal>)>,
}

/// What there is to do in a turn.
#[derive(Default)]
struct Work {
    asked: Vec<Asked>,
    /// Transactions whose partitions have all been told, and in whose name.
    told: Vec<(TransactionalId, Producer)>,
    expires: bool,
}

impl Shard {
    /// Runs until the leadership is over or a write failed. True: the node stops.
    async fn serve(mut self, mailbox: &mut mpsc::Receiver<Asked>) -> bool {
        loop {
            let mut work = match self.wait(mailbox).await {
                Ok(work) => work,
                Err(for_good) => {
                    let error = not_coordinator(&self.led.replicas, self.led.id);
                    for Asked { reply, .. } in self.waiting {
                        let _ = reply.send(Err(error.clone().into()));
                    }
                    return for_good;
                }
            };
            let mut turn = Turn::default();
            let resumed = self.paused_until.take_if(|until| *until <= Instant::now()).is_some();
            if resumed || !work.told.is_empty() {
                // In arrival order: an earlier Init must not fence the producer of a later one.
                work.asked.splice(..0, self.waiting.drain(..));
            }
            for (id, marker) in work.told {
                let complete = self.transactions.complete(&id, marker, wall_ms());
                self.decide(&mut turn, complete);
            }
            if work.expires {
                let expired = self.transactions.expire(wall_ms(), EXPIRED_PER_TURN);
                if expired.len() == EXPIRED_PER_TURN {
                    self.expiry.reset_immediately();
                }
                expired.into_iter().for_each(|fact| self.decide(&mut turn, Some(fact)));
                self.open.set(self.transactions.open());
            }
            // Whoever has stopped waiting wants no answer, and may have asked again.
            for asked in work.asked.into_iter().filter(|asked| !asked.reply.is_closed()) {
                self.answer(&mut turn, asked);
            }
            if !self.end(turn).await {
                return false;
            }
        }
    }

    /// All that there is to do, once there is anything. An error: the leadership is over, and
    /// whether that is for good.
    async fn wait(&mut self, mailbox: &mut mpsc::Receiver<Asked>) -> Result<Work, bool> {
        let epoch = self.led.epoch;
        let ended =
            |now: &LocalPartition| now.leading().is_none_or(|status| status.leader_epoch != epoch);
        let mut work = Work::default();
        let paused_until = self.paused_until;
        let resume = async {
            sleep_until(paused_until?).await;
            Some(())
        };
        tokio::select! {
            biased;
            _ = self.state.wait_for(ended) => return Err(false),
            told = self.marking.next() => work.told.push(told),
            _ = self.expiry.tick() => work.expires = true,
            Some(()) = resume => {}
            count = mailbox.recv_many(&mut work.asked, REQUESTS_PER_TURN) => if count == 0 {
                return Err(true);
            },
        }
        work.told.extend(std::iter::from_fn(|| self.marking.next().now_or_never()));
        let more = REQUESTS_PER_TURN.saturating_sub(work.asked.len());
        work.asked.extend(std::iter::from_fn(|| mailbox.try_recv().ok()).take(more));
        Ok(work)
    }

    /// Applies a fact, and adds it to what this turn writes.
    fn decide(&mut self, turn: &mut Turn, fact: Option<Fact>) {
        let Some(fact) = fact else { return };
        if let Some(Transaction { state: State::Prepare(prepared), .. }) = &fact.transaction {
            self.commit_version += u64::from(prepared.outcome.is_commit());
            turn.prepared.push((Arc::clone(&fact.id), prepared.clone()));
        }
        let (key, value) = fact.encode();
        turn.bytes += key.len() + value.as_ref().map_or(0, Vec::len);
        turn.records.push((key, value));
        self.transactions.replay(fact);
    }

    /// Answers a request, or keeps it until the transaction before is complete.
    fn answer(&mut self, turn: &mut Turn, asked: Asked) {
        let answer = match &asked.of {
            _ if turn.bytes > TURN_BYTES => {
                let message = "too much is being decided at this moment";
                Err(TransactionRefusal::Node(ApiError::new(R::Overloaded, message)))
            }
            Operation::PauseUntil(until) => {
                self.paused_until = Some(*until);
                Ok(TransactionAnswer::Paused(CommitProgress {
                    partition: self.led.id.index,
                    commit_version: self.commit_version,
                    completing: self
                        .transactions
                        .prepared()
                        .any(|(_, one)| one.outcome.is_commit()),
                }))
            }
            Operation::List => {
                let all = self.transactions.iter();
                let all = all.map(|(id, transaction)| (Arc::clone(id), transaction.clone()));
                Ok(TransactionAnswer::Transactions(all.collect()))
            }
            Operation::Request(id, request) => {
                let (id, request) = (Arc::clone(id), request.clone());
                match self.answer_about(turn, &id, request) {
                    Err(TransactionError::Concurrent) => {
                        return self.waiting.push(Asked { has_waited: true, ..asked });
                    }
                    Ok(TransactionAnswer::Added { coordinator_epoch, .. }) => {
                        Ok(TransactionAnswer::Added { waited: asked.has_waited, coordinator_epoch })
                    }
                    answer => answer.map_err(TransactionRefusal::Transaction),
                }
            }
        };
        turn.replies.push((asked.reply, answer));
    }

    fn answer_about(
        &mut self,
        turn: &mut Turn,
        id: &TransactionalId,
        request: TransactionRequest,
    ) -> Result<TransactionAnswer, TransactionError> {
        let now_ms = wall_ms();
        match request {
            TransactionRequest::Init(init, fresh) => {
                match self.transactions.init(id, init, fresh, now_ms)? {
                    Initialized::As(producer, fact) => {
                        self.decide(turn, fact);
                        Ok(TransactionAnswer::Producer(producer))
                    }
                    Initialized::After(aborted) => {
                        self.decide(turn, Some(aborted));
                        Err(TransactionError::Concurrent)
                    }
                }
            }
            TransactionRequest::Add(producer, partitions) => {
                let added = self.transactions.add(id, producer, &partitions, now_ms)?;
                self.decide(turn, added);
                Ok(TransactionAnswer::Added { waited: false, coordinator_epoch: self.led.epoch })
            }
            TransactionRequest::Check(producer, partitions) => {
                let check = |id_of| self.transactions.check(id, producer, id_of);
                partitions.into_iter().try_for_each(check)?;
                Ok(TransactionAnswer::Added { waited: false, coordinator_epoch: self.led.epoch })
            }
            TransactionRequest::End(end, fresh) => {
                let (producer, fact) = self.transactions.end(id, end, fresh, now_ms)?;
                if fact.is_some() && self.paused_until.is_some() {
                    return Err(TransactionError::Concurrent);
                }
                self.decide(turn, fact);
                Ok(TransactionAnswer::Producer(producer))
            }
            TransactionRequest::Abort => {
                let aborted = self.transactions.abort(id, now_ms)?;
                self.decide(turn, aborted);
                Ok(TransactionAnswer::Done)
            }
            TransactionRequest::Get => {
                let found = self.transactions.get(id).ok_or(TransactionError::UnknownId)?;
                Ok(TransactionAnswer::Transaction(Box::new(found.clone())))
            }
        }
    }

    /// Writes the turn's facts, then answers, and has outcomes told. False: the transactions have
    /// to be read again.
    async fn end(&mut self, turn: Turn) -> bool {
        let decided_nothing = turn.records.is_empty();
        let written = if !decided_nothing {
            self.led.write(turn.records).await
        } else if !turn.replies.is_empty() {
            self.led.replicas.still_leads(self.led.id, self.led.epoch).await
        } else {
            Ok(())
        };
        let written = written.map_err(|error| match error.reason {
            R::NotLeader => not_coordinator(&self.led.replicas, self.led.id),
            _ => error,
        });
        for (reply, answer) in turn.replies {
            // Fails when the caller has stopped waiting.
            let _ = reply.send(written.clone().map_err(TransactionRefusal::Node).and(answer));
        }
        match &written {
            Ok(()) => turn.prepared.into_iter().for_each(|(id, told)| self.marking.begin(id, told)),
            Err(error) => {
                tracing::warn!(partition = %self.led.id, %error, "transactions are not decided");
            }
        }
        written.is_ok() || decided_nothing
    }
}
