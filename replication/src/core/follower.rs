//! The role of a follower: a sequence of sessions with the leader.
//!
//! A session begins when all earlier log operations are done, so that the follower reports the
//! true state of its log. A new epoch, a new connection, a divergence or a refusal ends the
//! session and starts another one.

use super::events::{Effect, Event};
use super::local::Local;
use super::types::{Durability, EpochEnd, FollowRefusal, Millis, SessionRef};
use ottla_proto::{LeaderEpoch, NodeId, Offset};

#[derive(Clone, Debug, Hash)]
enum Phase {
    /// Waiting for earlier log operations.
    Settling,
    /// Waiting for a truncation, which may have to wait for a repair.
    Truncating { to: Offset },
    /// The leader was asked to serve this session.
    Following {
        of: SessionRef,
        /// The end of the log once all ordered appends are done.
        next: Offset,
    },
    /// The leader refused; the follower will ask again.
    Waiting { retry_at: Millis },
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Follower {
    leader: NodeId,
    phase: Phase,
    /// The leader's high watermark. The local one follows as the log grows.
    leader_high_watermark: Offset,
    /// The leader's log start.
    leader_start: Offset,
    /// The log start that the last ordered deletion leads to.
    raised_to: Offset,
}

impl Follower {
    pub(super) fn new(leader: NodeId, local: &Local) -> Self {
        let (leader_high_watermark, start) = (local.watermark, local.log.start);
        Self {
            leader,
            phase: Phase::Settling,
            leader_high_watermark,
            leader_start: start,
            raised_to: start,
        }
    }

    pub(super) fn leader(&self) -> NodeId {
        self.leader
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        match self.phase {
            Phase::Waiting { retry_at } => Some(retry_at),
            Phase::Settling | Phase::Truncating { .. } | Phase::Following { .. } => None,
        }
    }

    pub(super) fn on_settled(&mut self, local: &mut Local, out: &mut Vec<Effect>) {
        // The leader's watermark may refer to records that were truncated.
        self.leader_high_watermark = local.watermark;
        (self.leader_start, self.raised_to) = (local.log.start, local.log.start);
        let of = local.next_session();
        self.phase = Phase::Following { of, next: local.log.end };
        out.push(Effect::Follow { leader: self.leader, of, log: local.log });
    }

    pub(super) fn on_synced(&mut self, local: &Local, out: &mut Vec<Effect>) {
        if local.view.durability == Durability::Disk {
            self.acknowledge(local, out);
        }
    }

    pub(super) fn on_event(
        &mut self,
        local: &mut Local,
        event: Event,
        now: Millis,
        out: &mut Vec<Effect>,
    ) {
        match event {
            Event::LinkOpened { leader } if leader == self.leader => self.begin_again(local, out),
            Event::Tick if self.next_deadline().is_some_and(|retry_at| retry_at <= now) => {
                self.begin_again(local, out);
            }
            Event::Data { of, base, end, watermark, log_start } if self.belongs(of) => {
                if self.accepts(base, end) {
                    out.push(Effect::Copy { stage: local.stage });
                    self.advance_high_watermark(local, watermark);
                    self.hear_start(local, log_start, out);
                } else {
                    self.pause(local, now, out);
                }
            }
            Event::Watermark { of, watermark, log_start } if self.belongs(of) => {
                self.advance_high_watermark(local, watermark);
                self.hear_start(local, log_start, out);
            }
            Event::Diverging { of, epoch, end, local: known } if self.belongs(of) => {
                self.on_diverging(local, epoch, end, known, now, out);
            }
            Event::EpochMismatch { leader_epoch, offset } if leader_epoch == local.epoch() => {
                // Outside a truncation, the leader may have accepted the log, whose epochs are then wrong.
                if let Phase::Truncating { to } = self.phase
                    && (local.protected().max(local.log.start)..to).contains(&offset)
                {
                    self.truncate(local, offset, out);
                }
            }
            Event::FollowRefused { of, refusal } if self.is_session(of.session) => {
                match refusal {
                    // Only the leader of the current epoch may cause a reset of the log.
                    FollowRefusal::OutOfRange { log_start } if self.belongs(of) => {
                        if self.rejects_truncation(local, log_start, now, out) {
                            return;
                        }
                        self.phase = Phase::Settling;
                        out.push(Effect::Reset { stage: local.next_stage(), start: log_start });
                    }
                    _ => self.wait(local, now),
                }
            }
            Event::Copied { stage, end } if stage == local.stage => {
                self.on_copied(local, end, out);
            }
            Event::Obsolete { stage } if stage == local.stage => {
                // The next session learns where the leader's log starts.
                self.phase = Phase::Settling;
                out.push(Effect::Reset { stage: local.next_stage(), start: 0 });
            }
            Event::CopyRejected { stage } if stage == local.stage => self.pause(local, now, out),
            _ => {}
        }
    }

    /// Whether an answer belongs to the current session and epoch (KAFKA-13207).
    fn belongs(&self, answer: SessionRef) -> bool {
        matches!(self.phase, Phase::Following { of, .. } if of == answer)
    }

    /// Whether a refusal belongs to the current session. It names the leader's epoch, which
    /// may differ.
    fn is_session(&self, session: u64) -> bool {
        matches!(self.phase, Phase::Following { of, .. } if of.session == session)
    }

    fn begin_again(&mut self, local: &mut Local, out: &mut Vec<Effect>) {
        // A truncation under way starts a new session by itself.
        if !matches!(self.phase, Phase::Settling | Phase::Truncating { .. }) {
            self.phase = Phase::Settling;
            out.push(Effect::Inspect { stage: local.next_stage() });
        }
    }

    fn wait(&mut self, local: &mut Local, now: Millis) {
        local.next_stage();
        self.phase = Phase::Waiting { retry_at: now + local.config.retry_backoff };
    }

    /// Pauses, and tells the leader to end the session.
    fn pause(&mut self, local: &mut Local, now: Millis, out: &mut Vec<Effect>) {
        self.wait(local, now);
        out.push(Effect::Unfollow { leader: self.leader });
    }

    /// Whether records fit the end of the log. They count at once, before they are appended,
    /// because the next ones follow them.
    fn accepts(&mut self, base: Offset, end: Offset) -> bool {
        match &mut self.phase {
            Phase::Following { next, .. } if *next == base && base < end => {
                *next = end;
                true
            }
            _ => false,
        }
    }

    fn on_copied(&mut self, local: &mut Local, end: Offset, out: &mut Vec<Effect>) {
        local.appended_to(end);
        self.advance_high_watermark(local, self.leader_high_watermark);
        self.hear_start(local, self.leader_start, out);
        match local.view.durability {
            Durability::Disk => out.push(Effect::Sync),
            Durability::Memory => self.acknowledge(local, out),
        }
    }

    /// Reports the state of the log to the leader.
    pub(super) fn acknowledge(&self, local: &Local, out: &mut Vec<Effect>) {
        if let Phase::Following { of, .. } = self.phase {
            let (leader, start) = (self.leader, local.log.start);
            let (end, synced) = (local.log.end, local.log.synced.min(local.log.end));
            out.push(Effect::Acknowledge { leader, of, end, synced, start });
        }
    }

    /// Updates the high watermark. The session began without a divergence, so the log equals
    /// the leader's up to its end, and what is committed there is committed here.
    fn advance_high_watermark(&mut self, local: &mut Local, watermark: Offset) {
        self.leader_high_watermark = self.leader_high_watermark.max(watermark);
        local.watermark = local.watermark.max(self.leader_high_watermark.min(local.log.end));
        local.confirm_watermark();
    }

    /// Deletes what the leader has deleted from the start of the log, as far as this log
    /// reaches.
    fn hear_start(&mut self, local: &Local, log_start: Offset, out: &mut Vec<Effect>) {
        self.leader_start = self.leader_start.max(log_start);
        let to = self.leader_start.min(local.log.end);
        if to > local.log.start && to > self.raised_to {
            self.raised_to = to;
            out.push(Effect::RaiseStart { stage: local.stage, to });
        }
    }

    /// A leader that lacks committed records after a clean election has lost data. This replica may
    /// have the last copy, so it keeps them and retries.
    fn rejects_truncation(
        &mut self,
        local: &mut Local,
        to: Offset,
        now: Millis,
        out: &mut Vec<Effect>,
    ) -> bool {
        let loses_committed = to.max(local.log.start) < local.protected();
        local.rejected_truncation = loses_committed.then_some(to);
        if loses_committed {
            self.pause(local, now, out);
        }
        loses_committed
    }

    /// Truncates the log to the end of the newest common epoch, in whichever log it ends
    /// earlier. If the leader's epoch is unknown here, the next session asks with an older one
    /// (KIP-279). Epochs are truncated even if no record is.
    fn on_diverging(
        &mut self,
        local: &mut Local,
        epoch: Option<LeaderEpoch>,
        end: Offset,
        known: Option<EpochEnd>,
        now: Millis,
        out: &mut Vec<Effect>,
    ) {
        let own = match (epoch, known) {
            (Some(_), Some(known)) => known.end,
            // All epochs here are newer than the leader's.
            (Some(_), None) => local.log.start,
            (None, _) => local.log.end,
        };
        let to = own.min(end).min(local.log.end);
        if !self.rejects_truncation(local, to, now, out) {
            self.truncate(local, to, out);
        }
    }

    fn truncate(&mut self, local: &mut Local, to: Offset, out: &mut Vec<Effect>) {
        let stage = local.next_stage();
        self.phase = Phase::Truncating { to };
        out.push(if to < local.log.start {
            Effect::Reset { stage, start: to }
        } else {
            Effect::Truncate { stage, to }
        });
    }
}
