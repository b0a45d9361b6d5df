//! The active controller: a task on the Raft leader that takes commands, decides them against
//! the applied image, proposes the resulting records as one batch, and answers when they are
//! applied.
//!
//! It decides nothing before everything up to the start of its own term is applied, and
//! nothing after its leadership ended. If it proposed something and did not see it applied, it
//! reports the outcome as unknown, never as refused.
//!
//! Not its job: the rules (`controller`), and the gRPC service (`service`).

use crate::active_controller::{liveness, quiesce};
use crate::context::Context;
use crate::context::local_controller::{Queued, Submitted, unknown_fate};
use crate::controller::{BatchDecision, Command, Controller, ControllerOptions};
use crate::image::Image;
use crate::membership::election;
use crate::quorum::config::millis;
use crate::quorum::proposal::{MAX_RECORD_BYTES, fits, parts};
use crate::quorum::types::{LeaderId, Outcome, Proposal, TypeConfig};
use crate::records::{FeatureLevel, HistoryExtended, MetadataRecord};
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::impls::ProgressResponder;
use ottla_proto::{ApiError, ClusterIdentity, MetadataOffset};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};

/// Most commands decided in one batch, which becomes one Raft entry if it fits.
const BATCH_COMMANDS: usize = 256;

/// How often one batch is decided again because the image had moved on. Only this task
/// proposes in its term, so even a second time would be unexpected.
const MAX_DECISIONS: usize = 8;

/// Interval at which expired broker sessions are looked for: a tenth of the default session
/// timeout.
const SESSION_TICK: Duration = Duration::from_millis(50);

/// Interval at which leaderships return to preferred replicas: Kafka's default
/// (leader.imbalance.check.interval.seconds). Each move makes writers wait a moment and look
/// for the new leader, so it must stay rare.
const BALANCE_TICK: Duration = Duration::from_secs(300);

/// Backoff after a failed proposal. A leader that hands over fails every proposal until it is replaced.
const RESTART_BACKOFF: Duration = Duration::from_millis(250);

/// Runs the controller whenever this node leads the quorum, until the node shuts down.
pub(crate) async fn run(context: Arc<Context>, mut commands: mpsc::Receiver<Queued>) {
    let mut active = context.local_controller.active.clone();
    loop {
        let term = *active.borrow_and_update();
        if let Some(term) = term {
            tracing::info!(%term, "this node is the active controller");
            Active::new(Arc::clone(&context), term).run(&mut commands).await;
            tracing::info!(%term, "this node is no longer the active controller");
        }
        let restart_at = Instant::now() + RESTART_BACKOFF;
        while *active.borrow_and_update() == term && Instant::now() < restart_at {
            tokio::select! {
                () = context.stop.cancelled() => return,
                changed = active.changed() => if changed.is_err() { return },
                command = commands.recv() => match command {
                    Some(command) => command.answer(Err(context.local_controller.not_controller())),
                    None => return,
                },
            }
        }
    }
}

/// Outcome of a proposal.
enum Proposed {
    Applied(MetadataOffset),
    Conflict(MetadataOffset),
    /// It is certainly not in the log.
    Refused,
    /// It may be in the log.
    Unknown,
}

/// The active controller during one term.
struct Active {
    context: Arc<Context>,
    term: LeaderId,
    lost: watch::Receiver<Option<LeaderId>>,
    controller: Controller,
    started: Instant,
    /// When the clock was last read.
    last_read_ms: u64,
    history_id: u64,
}

impl Active {
    fn new(context: Arc<Context>, term: LeaderId) -> Self {
        let image = context.image();
        let timeout = context.options.timings.broker_session_timeout;
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let options = ControllerOptions {
            cluster_id: context.options.cluster_id.clone(),
            session_timeout_ms: timeout_ms,
            levels: context.options.levels,
            new_identity: ClusterIdentity::random(),
        };
        let mut controller = Controller::activate(options, &image, 0);
        if context.broker.borrow().epoch.is_none() {
            controller.note_restart();
        }
        if let Some((leader, silence)) = context.last_leader.take() {
            // Other nodes may have heard from it since, so it gets two heartbeats to reach
            // this node.
            let most = timeout.saturating_sub(2 * context.options.timings.broker_heartbeat);
            let silence = u64::try_from(silence.min(most).as_millis()).unwrap_or(u64::MAX);
            controller.was_silent(leader, silence);
        }
        for broker in image.brokers.values().filter(|broker| !broker.fenced) {
            if broker.node_id != context.options.node_id {
                liveness::start(&context, broker.node_id, broker.epoch);
            }
        }
        let lost = context.local_controller.active.clone();
        Self {
            context,
            term,
            lost,
            controller,
            started: Instant::now(),
            last_read_ms: 0,
            history_id: rand::random(),
        }
    }

    /// Reads the clock, and extends the sessions up to that time. The clock is read at every tick,
    /// so after a missed tick this task was stalled: by a lack of CPU, or by a slow proposal.
    fn advance_clock(&mut self) -> u64 {
        let now_ms = millis(self.started.elapsed());
        let gap_ms = now_ms - std::mem::replace(&mut self.last_read_ms, now_ms);
        let tick_ms = millis(SESSION_TICK);
        let stalled_ms = if gap_ms >= 2 * tick_ms { gap_ms - tick_ms } else { 0 };
        let graces = &self.context.graces;
        self.controller.extend_sessions(stalled_ms, |node| millis(graces.for_node(node)));
        now_ms
    }

    /// Completes when this term is over.
    async fn over(lost: &mut watch::Receiver<Option<LeaderId>>, term: LeaderId) {
        // An error means that the node is shutting down.
        let _ = lost.wait_for(|active| *active != Some(term)).await;
    }

    async fn run(mut self, commands: &mut mpsc::Receiver<Queued>) {
        let mut sessions = ticker(SESSION_TICK);
        let mut balance = ticker(BALANCE_TICK);
        let (mut lost, term) = (self.lost.clone(), self.term);
        // The previous controller may have died in the middle of a change.
        if !self.decide(unattended(vec![Command::FinishLeftOver])).await {
            return;
        }
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                () = self.context.stop.cancelled() => return,
                () = Self::over(&mut lost, term) => return,
                received = commands.recv_many(&mut batch, BATCH_COMMANDS) => {
                    if received == 0 {
                        return;
                    }
                }
                _ = sessions.tick() => {
                    // A waiting command may be a heartbeat: decide it before any session
                    // expires.
                    while batch.len() < BATCH_COMMANDS && let Ok(queued) = commands.try_recv() {
                        batch.push(queued);
                    }
                    if !self.decide(batch).await {
                        return;
                    }
                    let now_ms = self.advance_clock();
                    batch = unattended(self.due(now_ms));
                }
                _ = balance.tick() => self.balance(),
            }
            if !self.decide(batch).await {
                return;
            }
        }
    }

    /// The commands that are due. No session expires while most voters are silent too.
    fn due(&mut self, now_ms: u64) -> Vec<Command> {
        let context = &self.context;
        let margin_ms = millis(2 * context.options.timings.broker_heartbeat);
        let mut due = self.controller.tick(&context.image(), now_ms);
        due.retain(|command| {
            let Command::SessionExpired { node_id, .. } = command else { return true };
            let roster = context.roster();
            context.arbiter.lock().confirms_silence(&roster, *node_id, margin_ms)
        });
        due
    }

    /// Returns leaderships to preferred replicas, after their current leaders have drained
    /// their writes.
    fn balance(&self) {
        let context = Arc::clone(&self.context);
        self.context.tasks.spawn(async move {
            let work = async {
                quiesce::prepare(&context, &Command::BalanceLeaders).await;
                context.local_controller.notify(Command::BalanceLeaders);
            };
            context.stop.run_until_cancelled(work).await;
        });
    }

    /// Decides all of `batch`, in as few proposals as possible. Returns false when the term is
    /// over.
    async fn decide(&mut self, mut batch: Vec<Queued>) -> bool {
        let mut decisions = 0;
        while !batch.is_empty() {
            if *self.lost.borrow() != Some(self.term) {
                refuse(batch, &self.context.local_controller.not_controller());
                return false;
            }
            let image = self.context.image();
            let (taken, decision) = self.plan(&image, &batch);
            let Some(decision) = decision else {
                let error = too_large(self.context.options.limits.proposal_bytes);
                refuse(batch.drain(..taken).collect(), &error);
                continue;
            };
            let outcome = match decision.records.is_empty() {
                true => Proposed::Applied(image.offset),
                false => self.propose_all(decision.expected_offset, decision.records).await,
            };
            match outcome {
                Proposed::Applied(offset) => {
                    decisions = 0;
                    for (queued, answer) in batch.drain(..taken).zip(decision.replies) {
                        queued.answer(answer.map(|reply| Submitted { reply, offset }));
                    }
                }
                Proposed::Conflict(offset) => {
                    decisions += 1;
                    tracing::warn!(%offset, decided_on = %image.offset, "deciding again");
                    // Part of a split decision may already be written.
                    batch.splice(0..0, unattended(vec![Command::FinishLeftOver]));
                    if decisions == MAX_DECISIONS {
                        refuse(batch, &self.context.local_controller.not_controller());
                        return true;
                    }
                }
                Proposed::Refused => {
                    refuse(batch, &self.context.local_controller.not_controller());
                    return false;
                }
                Proposed::Unknown => {
                    let undecided = batch.split_off(taken);
                    refuse(batch, &unknown_fate());
                    refuse(undecided, &self.context.local_controller.not_controller());
                    return false;
                }
            }
        }
        true
    }

    /// Decides as many commands from the front of `batch` as fit into one entry, and returns
    /// their number. A first command that is too large alone gets several entries if it can be
    /// split, and no decision otherwise.
    fn plan(&mut self, image: &Image, batch: &[Queued]) -> (usize, Option<BatchDecision>) {
        let now = self.advance_clock();
        let bytes = self.context.options.limits.proposal_bytes;
        let mut taken = batch.len();
        loop {
            let commands = batch[..taken].iter().map(|queued| queued.command.clone()).collect();
            let decision = self.controller.decide_batch(image, commands, now);
            // Saves measuring the size of most batches.
            if decision.records.len() <= bytes / MAX_RECORD_BYTES || fits(&decision.records, bytes)
            {
                return (taken, Some(decision));
            }
            if taken == 1 {
                let decision = Some(decision).filter(|_| batch[0].command.may_be_split());
                return (taken, decision);
            }
            taken /= 2;
        }
    }

    /// Proposes all records, in as many entries as needed.
    async fn propose_all(
        &mut self,
        mut decided_on: MetadataOffset,
        records: Vec<MetadataRecord>,
    ) -> Proposed {
        let parts = parts(records, self.context.options.limits.proposal_bytes);
        for (nth, part) in parts.into_iter().enumerate() {
            match self.propose(decided_on, part).await {
                Proposed::Applied(offset) => decided_on = offset,
                // The parts before it are in the log.
                Proposed::Refused if nth > 0 => return Proposed::Unknown,
                other => return other,
            }
        }
        Proposed::Applied(decided_on)
    }

    /// Proposes one batch and waits for the outcome, at most until the term is over.
    async fn propose(
        &mut self,
        decided_on: MetadataOffset,
        mut records: Vec<MetadataRecord>,
    ) -> Proposed {
        let Some(raft) = self.context.raft.get() else { return Proposed::Refused };
        let image = self.context.image();
        let position = image.position();
        if image.feature_level >= FeatureLevel::LOSS_TRACKING
            && position.id != Some(self.history_id)
        {
            // Last, because a registration's broker epoch is the offset of its record.
            records.push(HistoryExtended { from: decided_on, id: self.history_id }.into());
        }
        let history_id = position.id.filter(|_| position.offset == decided_on);
        let proposal = Proposal { history_id, ..Proposal::new(decided_on, records) };
        let outcome = async {
            loop {
                // A leader that is cut off must not append entries that might commit much later.
                while !election::holds_lease(&self.context) {
                    tokio::time::sleep(self.context.options.timings.raft_heartbeat).await;
                }
                let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
                let write = raft.write(proposal.clone()).with_leader(self.term);
                if write.responder(responder).await.is_err() {
                    return Proposed::Unknown;
                }
                match result.await {
                    Ok(Ok(response)) => {
                        return match response.data {
                            Outcome::Applied(offset) => Proposed::Applied(offset),
                            Outcome::Conflict(offset) => Proposed::Conflict(offset),
                        };
                    }
                    // Followers are slow. Giving up would restart all sessions, so that a
                    // silent broker might never be fenced.
                    Ok(Err(ClientWriteError::ForwardToLeader(forward)))
                        if forward.reason == ForwardReason::LeaseExpired =>
                    {
                        tokio::time::sleep(self.context.options.timings.raft_heartbeat).await;
                    }
                    Ok(Err(ClientWriteError::ForwardToLeader(_))) => return Proposed::Refused,
                    Ok(Err(_)) | Err(_) => return Proposed::Unknown,
                }
            }
        };
        let mut lost = self.lost.clone();
        tokio::select! {
            outcome = outcome => outcome,
            () = Self::over(&mut lost, self.term) => Proposed::Unknown,
            () = self.context.stop.cancelled() => Proposed::Unknown,
        }
    }
}

fn ticker(every: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + every, every);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

fn unattended(commands: Vec<Command>) -> Vec<Queued> {
    commands.into_iter().map(|command| Queued { command, answer: None }).collect()
}

fn too_large(bytes: usize) -> ApiError {
    let what = format!(
        "the change exceeds the limit of {bytes} bytes for one metadata log entry; split it into \
         several requests with fewer partitions each"
    );
    ApiError::invalid(what)
}

fn refuse(batch: Vec<Queued>, error: &ApiError) {
    for queued in batch {
        queued.answer(Err(error.clone()));
    }
}
