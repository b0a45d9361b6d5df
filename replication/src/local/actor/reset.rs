//! Restarts a follower's log at the leader's local start.
//!
//! The follower never sees the records before it, so the leader sends the producers' state there.
//! Without it, the follower would as leader append a retried batch twice.

use crate::core::{Event, FollowRefusal, Peer, SessionRef, Stage};
use crate::local::actor::Actor;
use crate::local::actor::effects::Payload;
use crate::local::state::partition::{Message, ResetPoint};
use ottla_host::blocking;
use std::sync::Arc;

impl Actor {
    /// Leader: reads the reset point without delaying writes. It arrives as a message.
    pub(super) fn prepare_reset(&self, peer: Peer, of: SessionRef) {
        let Some(session) = self.context.sessions.get(peer.stream) else { return };
        session.forget(self.partition.id);
        let (log, stage) = (Arc::clone(&self.log), self.replica.stage());
        // In this order, a producer that appears in between is above the start.
        let start = log.bounds().start;
        if !log.has_producers() {
            return self.send_reset(stage, peer, of, Some((start, Vec::new())));
        }
        let partition = Arc::clone(&self.partition);
        self.context.tasks.spawn(async move {
            let state = match blocking(move || log.producers_at(0)).await {
                Ok(Ok(state)) => Some(state),
                Ok(Err(error)) => {
                    tracing::warn!(partition = %partition.id, %error, "cannot read the producers");
                    None
                }
                Err(_) => None,
            };
            partition.send(Message::ResetPrepared { stage, peer, of, state });
        });
    }

    /// Leader: without a state, the follower is told to retry.
    pub(super) fn send_reset(
        &self,
        stage: Stage,
        peer: Peer,
        of: SessionRef,
        state: Option<(ottla_proto::Offset, Vec<u8>)>,
    ) {
        let session = self.context.sessions.get(peer.stream);
        let Some(session) = session.filter(|_| stage == self.replica.stage()) else { return };
        let Some((start, producers)) = state else {
            return session.refuse(self.partition.id, of, FollowRefusal::Offline);
        };
        let is_offloaded = self.partition.remote().is_some_and(|it| it.log_start(start) < start);
        let point = ResetPoint { start, producers: producers.into(), is_offloaded };
        session.reset(self.partition.id, of, point);
    }

    /// Follower.
    pub(super) fn on_reset(&mut self, of: SessionRef, point: ResetPoint) {
        let ResetPoint { start, producers, is_offloaded } = point;
        // Until its metadata has the remote log, this replica would report those records as deleted.
        let is_early = is_offloaded && self.remote.as_ref().is_none_or(|it| it.manifest.is_none());
        let refusal = match is_early {
            true => FollowRefusal::UnknownLeaderEpoch,
            false => FollowRefusal::OutOfRange { log_start: start },
        };
        let event = Event::FollowRefused { of, refusal };
        let effects = self.replica.step(event, self.context.clock.now());
        self.apply(effects, Some(Payload::Producers(producers)));
    }
}
