//! Carries out the effects of the replica's state machine.

use crate::core::{Effect, FollowRefusal, SessionRef};
use crate::local::actor::Actor;
use crate::local::actor::ops::{CopiedBatches, Op, Writes};
use crate::local::follow;
use crate::local::state::partition::Message;
use bytes::Bytes;
use ottla_metadata::controller::IsrProposal;
use ottla_proto::Offset;

/// Data that came with the current event.
pub(super) enum Payload {
    Write(Writes),
    Copy(CopiedBatches),
    /// The state that a reset log starts with.
    Producers(Bytes),
}

impl Actor {
    pub(super) fn apply(&mut self, effects: Vec<Effect>, mut payload: Option<Payload>) {
        let mut answering = false;
        for effect in effects {
            let answers = matches!(effect, Effect::Answer { .. } | Effect::AnswerDeletion { .. });
            // Publish before answering: a client that knows its record is committed must be
            // able to read it. Between two consecutive answers nothing changes.
            if answers && !answering {
                self.publish();
            }
            answering = answers;
            self.carry_out(effect, &mut payload);
        }
    }

    fn carry_out(&mut self, effect: Effect, payload: &mut Option<Payload>) {
        let id = self.partition.id;
        match effect {
            Effect::Sync => self.sync_wanted = true,
            Effect::Answer { id: request, result } => {
                self.requests.answer(&self.context, id, request, result);
            }
            Effect::AlterPartition { leader_epoch, partition_epoch, isr } => {
                tracing::info!(partition = %id, %leader_epoch, ?isr, "ISR proposed");
                let (partition, new_isr) = (id, isr);
                self.context.proposals.add(IsrProposal {
                    partition,
                    leader_epoch,
                    partition_epoch,
                    new_isr,
                    // This leader proposes nothing before its leadership has started.
                    recovered: true,
                });
            }
            Effect::Serve { peer, of, from } => self.serve(peer.stream, of, from),
            Effect::Diverge { peer, of, epoch, end } => {
                if let Some(session) = self.context.sessions.get(peer.stream) {
                    session.diverge(id, of, epoch, end);
                }
            }
            Effect::Refuse { peer, of, refusal: FollowRefusal::OutOfRange { .. } } => {
                self.prepare_reset(peer, of);
            }
            Effect::Refuse { peer, of, refusal } => {
                if let Some(session) = self.context.sessions.get(peer.stream) {
                    session.refuse(id, of, refusal);
                }
            }
            Effect::Reconsider(follow) => self.on_message(Message::Follow(follow)),
            Effect::Follow { leader, of, log } => {
                follow::outbox(&self.context, (leader, self.directory())).follow(id, of, log);
            }
            Effect::Unfollow { leader } => self.context.outboxes.unfollow(leader, id),
            Effect::Acknowledge { leader, of, end, synced, start } => {
                let route = (leader, self.directory());
                self.context.outboxes.acknowledge(route, id, of, (end, synced, start));
            }
            Effect::AnswerDeletion { id: request, result } => {
                self.requests.answer_deletion(&self.context, id, request, result);
            }
            on_the_log => {
                if let Effect::Inspect { stage } | Effect::StartEpoch { stage, .. } = on_the_log
                    && let Some(rewind) =
                        self.log.pending_rewind(self.replica.status().leader_epoch)
                {
                    tracing::info!(partition = %id, to = rewind.offset, "log truncated for a failback");
                    let is_leader = matches!(on_the_log, Effect::StartEpoch { .. });
                    self.ops.push(Op::Rewind { stage, rewind, is_leader });
                }
                if let Some(op) = self.op(on_the_log, payload) {
                    self.ops.push(op);
                }
            }
        }
    }

    /// The operation on the log that an effect asks for.
    fn op(&self, effect: Effect, payload: &mut Option<Payload>) -> Option<Op> {
        let id = self.partition.id;
        match (effect, payload.take()) {
            (Effect::Inspect { stage }, _) => Some(Op::Inspect(stage)),
            (Effect::StartEpoch { stage, epoch }, _) => {
                Some(Op::StartEpoch(stage, epoch, self.remote.clone()))
            }
            (Effect::Truncate { stage, to }, _) => {
                // Often this removes only an epoch without records.
                if to < self.log.bounds().end {
                    tracing::info!(
                        partition = %id,
                        to,
                        "log truncated: it diverged from the leader's"
                    );
                }
                // The tail of an in-sync follower was never committed, and commits wait for it.
                let sets_aside = !self.replica.isr().contains(&self.context.node_id);
                Some(Op::Truncate(stage, to, sets_aside))
            }
            (Effect::Reset { stage, start }, payload) => {
                tracing::info!(partition = %id, start, "log reset to the leader's start");
                let producers = match payload {
                    Some(Payload::Producers(producers)) => producers,
                    _ => Bytes::new(),
                };
                // The leader cannot compare this log with records that are only in the bucket.
                let set_aside_from =
                    self.remote.as_ref().map_or(start, |it| it.log_start(start).min(start));
                Some(Op::Reset { stage, start, producers, set_aside_from })
            }
            (Effect::RaiseStart { stage, to }, _) => Some(Op::RaiseStart(stage, to)),
            (Effect::Write { stage, epoch, .. }, Some(Payload::Write(write))) => {
                Some(Op::Write(stage, epoch, write))
            }
            (Effect::Copy { stage }, Some(Payload::Copy(copy))) => {
                Some(Op::Copy(stage, vec![copy]))
            }
            _ => None,
        }
    }

    fn serve(&mut self, stream: u64, of: SessionRef, from: Offset) {
        let Some(session) = self.context.sessions.get(stream) else { return };
        // The session must see the current state before it reads for the follower.
        self.publish();
        session.serve(&self.partition, of, from);
        if !self.served.iter().any(|known| known.stream() == stream) {
            self.served.push(session);
        }
    }
}
