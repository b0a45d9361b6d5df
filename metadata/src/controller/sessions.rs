//! Broker sessions: when each broker was last heard from. Soft state: a new active controller
//! starts with a fresh session for every unfenced broker.
//!
//! A session is extended by the broker's grace (see `health`), or by the time for which the
//! controller itself was stalled, whichever is longer.

use crate::image::Image;
use ottla_proto::{BrokerEpoch, MetadataOffset, NodeId};
use std::collections::BTreeMap;

/// The session of one registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Session {
    broker_epoch: BrokerEpoch,
    /// Time on the caller's clock, in milliseconds, when the session expires unless it is
    /// extended. `None`: the process is known to be dead.
    expires_ms: Option<u64>,
    grace_ms: u64,
    /// How long the controller has been stalled since the last heartbeat.
    stalled_ms: u64,
    /// Metadata records the broker has applied, as of its heartbeats.
    metadata_offset: MetadataOffset,
    /// In controlled shutdown: the metadata offset at which its leaderships had moved.
    moved_at: Option<MetadataOffset>,
    /// The process has not contacted this controller, which only assumes that it runs.
    is_assumed: bool,
}

impl Session {
    fn is_live(&self, now_ms: u64) -> bool {
        let extension_ms = self.grace_ms.max(self.stalled_ms);
        self.expires_ms.is_some_and(|at| at.saturating_add(extension_ms) > now_ms)
    }
}

/// Sessions of all brokers that were heard from.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    timeout_ms: u64,
    by_node: BTreeMap<NodeId, Session>,
}

impl Sessions {
    /// Fresh sessions for every unfenced broker. The offset at which a running shutdown moved
    /// its leaderships is unknown, so the current one is used.
    pub(super) fn fresh(image: &Image, timeout_ms: u64, now_ms: u64) -> Self {
        let mut sessions = Self { timeout_ms, by_node: BTreeMap::new() };
        for broker in image.brokers.values().filter(|broker| !broker.fenced) {
            sessions.renew(broker.node_id, broker.epoch, MetadataOffset(0), now_ms);
            if broker.shutting_down {
                sessions.leaderships_moved(broker.node_id, image.offset);
            }
        }
        sessions.by_node.values_mut().for_each(|session| session.is_assumed = true);
        sessions
    }

    /// Renews a session. The first time under a broker epoch, a new session begins.
    pub(super) fn renew(
        &mut self,
        node: NodeId,
        broker_epoch: BrokerEpoch,
        metadata_offset: MetadataOffset,
        now_ms: u64,
    ) {
        let expires_ms = Some(now_ms.saturating_add(self.timeout_ms));
        let known = self.by_node.get(&node).filter(|s| s.broker_epoch == broker_epoch);
        let session = Session {
            broker_epoch,
            expires_ms,
            grace_ms: known.map_or(0, |s| s.grace_ms),
            stalled_ms: 0,
            is_assumed: false,
            // A repeated registration has no offset, and heartbeats can overtake each other on
            // a reconnect.
            metadata_offset: known
                .map_or(metadata_offset, |s| s.metadata_offset.max(metadata_offset)),
            moved_at: known.and_then(|s| s.moved_at),
        };
        self.by_node.insert(node, session);
    }

    pub(super) fn is_assumed(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_some_and(|session| session.is_assumed)
    }

    /// Shortens a session by the time for which the node was silent before it began.
    pub(super) fn was_silent(&mut self, node: NodeId, silence_ms: u64) {
        if let Some(session) = self.by_node.get_mut(&node) {
            session.expires_ms = session.expires_ms.map(|at| at.saturating_sub(silence_ms));
        }
    }

    /// Discounts a stall of the controller, and updates the grace of each session.
    pub(super) fn extend(&mut self, stalled_ms: u64, grace_ms: impl Fn(NodeId) -> u64) {
        for (node, session) in &mut self.by_node {
            session.stalled_ms = session.stalled_ms.saturating_add(stalled_ms);
            session.grace_ms = grace_ms(*node);
        }
    }

    /// Expires the session of a process that is gone. The session stays until the broker is
    /// fenced in the image: if that record is never committed, the next tick finds the session
    /// expired.
    pub(super) fn expire(&mut self, node: NodeId, broker_epoch: BrokerEpoch) {
        if let Some(session) = self.by_node.get_mut(&node)
            && session.broker_epoch == broker_epoch
        {
            session.expires_ms = None;
        }
    }

    /// Whether this registration was heard from within the timeout.
    pub(super) fn is_live(&self, node: NodeId, broker_epoch: BrokerEpoch, now_ms: u64) -> bool {
        self.by_node.get(&node).is_some_and(|s| s.broker_epoch == broker_epoch && s.is_live(now_ms))
    }

    /// The unfenced brokers whose sessions have expired.
    ///
    /// Sessions are removed only here, according to the committed image. Otherwise a decision
    /// that is never committed, or takes longer than a session, could leave an unfenced broker
    /// without a session.
    pub(super) fn silent(&mut self, image: &Image, now_ms: u64) -> Vec<(NodeId, BrokerEpoch)> {
        let mut silent = Vec::new();
        for broker in image.brokers.values().filter(|broker| !broker.fenced) {
            match self.by_node.get(&broker.node_id) {
                // The session may belong to a registration that was never committed. Then the
                // current one has been silent for even longer.
                Some(session) if !session.is_live(now_ms) => {
                    silent.push((broker.node_id, broker.epoch));
                }
                Some(_) => {}
                None => self.renew(broker.node_id, broker.epoch, MetadataOffset(0), now_ms),
            }
        }
        let watched = |node: &NodeId| image.brokers.get(node).is_some_and(|b| !b.fenced);
        self.by_node.retain(|node, session| session.is_live(now_ms) || watched(node));
        silent
    }

    /// Stores the metadata offset at which the leaderships of a broker in controlled shutdown
    /// had moved.
    pub(super) fn leaderships_moved(&mut self, node: NodeId, offset: MetadataOffset) {
        if let Some(session) = self.by_node.get_mut(&node) {
            session.moved_at = Some(offset);
        }
    }

    /// Whether every active broker has applied the records that moved the leaderships of this
    /// one. Until then some would still follow it or send clients to it.
    pub(super) fn others_know_of_shutdown(&self, image: &Image, node: NodeId) -> bool {
        let Some(moved_at) = self.by_node.get(&node).and_then(|session| session.moved_at) else {
            return true;
        };
        image.brokers.values().filter(|broker| broker.is_active()).all(|broker| {
            self.by_node.get(&broker.node_id).is_some_and(|session| {
                session.broker_epoch == broker.epoch && session.metadata_offset >= moved_at
            })
        })
    }
}
