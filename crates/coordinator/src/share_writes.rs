//! Turns of share groups that are decided and still being written. The next one is decided
//! meanwhile, and may rest on them, so callers are answered in the order of the turns.

use crate::groups::GroupId;
use crate::log::Led;
use crate::records::FactRecord;
use crate::refusal::not_coordinator;
use crate::shards;
use crate::share_request::{ShareAnswer, Taken};
use crate::shares::{Fact, Handed, What};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use ottla_replication::ProduceTicket;
use std::collections::VecDeque;
use tokio_util::task::AbortOnDropHandle;

/// Turns that are written at the same time.
const AT_ONCE: usize = 2;

/// With so many answers in a turn the next one waits for it, and has more in it: under load fewer
/// writes are worth more than early ones.
const MANY_ANSWERS: usize = 16;

/// Target size of a batch of facts, well below the largest batch that the log accepts.
const BATCH_BYTES: usize = 1024 * 1024;

/// The facts of a turn, in batches of a bounded size.
#[derive(Default)]
pub(crate) struct Batches {
    full: Vec<Vec<FactRecord>>,
    last: Vec<FactRecord>,
    last_bytes: usize,
}

impl Batches {
    /// Adds one or more facts that must be written atomically.
    pub(crate) fn add(&mut self, group: &GroupId, facts: impl IntoIterator<Item = What>) {
        if self.last_bytes >= BATCH_BYTES {
            self.full.push(std::mem::take(&mut self.last));
            self.last_bytes = 0;
        }
        for what in facts {
            let (key, value) = Fact { group: group.clone(), what }.encode();
            self.last_bytes += key.len() + value.as_ref().map_or(0, Vec::len);
            self.last.push((key, value));
        }
    }

    /// Each batch is committed before the next is appended, so a failure leaves a prefix.
    async fn append(self, led: &Led) -> Result<ProduceTicket, ApiError> {
        for batch in self.full {
            led.write(batch).await?;
        }
        led.append(self.last).await
    }
}

pub(crate) type Caller = shards::Caller<ShareAnswer, ApiError>;

/// Jobs for a worker.
pub(crate) struct Handing {
    pub(crate) reply: Caller,
    pub(crate) group: GroupId,
    pub(crate) taken: Vec<Taken>,
    pub(crate) wish: Wish,
    pub(crate) lease_ms: u32,
}

/// What a worker that asks for jobs does if there are none.
#[derive(Debug)]
pub(crate) enum Wish {
    Waits,
    /// It is told what became of the jobs that it has settled: for each whether it had it.
    Settled(Vec<bool>),
}

impl Wish {
    pub(crate) fn answer(self, taken: Vec<Taken>, lease_ms: u32) -> ShareAnswer {
        match self {
            Self::Waits => ShareAnswer::Taken(taken, lease_ms),
            Self::Settled(held) => ShareAnswer::Settled { held, taken, lease_ms },
        }
    }
}

/// Who is answered once a turn is written.
#[derive(Default)]
pub(crate) struct Answers {
    pub(crate) replies: Vec<(Caller, Result<ShareAnswer, ApiError>)>,
    pub(crate) handed: Vec<Handing>,
}

impl Answers {
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn len(&self) -> usize {
        self.replies.len() + self.handed.len()
    }

    /// Answers all, first those that get jobs. Returns jobs whose workers have stopped waiting for them.
    fn give(self, written: &Result<(), ApiError>) -> Vec<(GroupId, Handed)> {
        let mut returned = Vec::new();
        for Handing { reply, group, taken, wish, lease_ms } in self.handed {
            let answer = written.clone().map(|()| wish.answer(taken, lease_ms));
            let unheard = reply.send(answer).err().and_then(Result::ok);
            if let Some(ShareAnswer::Taken(taken, _) | ShareAnswer::Settled { taken, .. }) = unheard
            {
                returned.extend(taken.into_iter().map(|(handed, _)| (group.clone(), handed)));
            }
        }
        for (reply, answer) in self.replies {
            // Fails when the caller has stopped waiting.
            let _ = reply.send(written.clone().and(answer));
        }
        returned
    }
}

struct Turn {
    written: AbortOnDropHandle<Result<(), ApiError>>,
    answers: Answers,
    /// Whether it has changed anything. Otherwise its answers only need this node to lead still.
    has_changes: bool,
}

pub(crate) struct Writes {
    led: Led,
    turns: VecDeque<Turn>,
    /// A turn was not written: what rests on it does not hold.
    is_lost: bool,
}

/// What was decided may not be written: the groups have to be read again.
pub(crate) struct Lost;

impl Writes {
    pub(crate) fn new(led: Led) -> Self {
        Self { led, turns: VecDeque::new(), is_lost: false }
    }

    /// Whether the next turn has to wait.
    pub(crate) fn are_many(&self) -> bool {
        let is_large = |turn: &Turn| turn.answers.len() >= MANY_ANSWERS;
        self.turns.len() >= AT_ONCE || self.turns.back().is_some_and(is_large)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Writes a turn's facts behind those of the turns before it.
    pub(crate) async fn add(&mut self, facts: Batches, answers: Answers) -> Result<(), Lost> {
        let has_changes = !facts.last.is_empty();
        let written = if has_changes {
            match facts.append(&self.led).await {
                Ok(ticket) => tokio::spawn(async move { ticket.wait().await.map(drop) }),
                Err(error) => {
                    answers.give(&Err(self.told(error)));
                    self.is_lost = true;
                    return Err(Lost);
                }
            }
        } else if answers.is_empty() {
            return Ok(());
        } else {
            let Led { replicas, id, epoch, .. } = self.led.clone();
            tokio::spawn(async move { replicas.still_leads(id, epoch).await })
        };
        let written = AbortOnDropHandle::new(written);
        self.turns.push_back(Turn { written, answers, has_changes });
        Ok(())
    }

    /// Waits for the first turn and answers its callers. Returns jobs whose workers have stopped
    /// waiting for them. May be dropped before it is done.
    pub(crate) async fn next(&mut self) -> Result<Vec<(GroupId, Handed)>, Lost> {
        let Some(first) = self.turns.front_mut() else { return std::future::pending().await };
        let written = (&mut first.written).await.expect("waiting does not panic");
        let written = written.map_err(|error| self.told(error));
        let Some(Turn { answers, has_changes, .. }) = self.turns.pop_front() else {
            return Ok(Vec::new());
        };
        let returned = answers.give(&written);
        self.is_lost = written.is_err() && has_changes;
        if self.is_lost { Err(Lost) } else { Ok(returned) }
    }

    /// Answers everybody, at the end of the leadership. A turn that is written holds whatever
    /// became of others: those before it are written, too.
    pub(crate) async fn finish(mut self) {
        while let Some(Turn { written, answers, has_changes }) = self.turns.pop_front() {
            let mut written = written.await.expect("waiting does not panic");
            if self.is_lost && !has_changes {
                written = Err(ApiError::new(R::NotLeader, "what this rests on was not written"));
            }
            self.is_lost |= written.is_err();
            answers.give(&written.map_err(|error| self.told(error)));
        }
    }

    fn told(&self, error: ApiError) -> ApiError {
        tracing::warn!(partition = %self.led.id, %error, "share groups are not decided");
        match error.reason {
            R::NotLeader => not_coordinator(&self.led.replicas, self.led.id),
            _ => error,
        }
    }
}
