//! The audit log: denials and administrative changes, written to the node's log and to an internal
//! topic.
//!
//! Records are written asynchronously, so a crash can lose the last ones. A write with an unknown
//! outcome is retried and may produce a duplicate with the same id.

use crate::now_ms;
use ottla_proto::{AUDIT_TOPIC, NodeId, v1};
use serde::Serialize;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::mpsc;

/// Capacity of the event queue. Further events appear only in the node's log.
const QUEUE_CAPACITY: usize = 1000;

/// Longer actions are truncated: one change may contain thousands of ACLs.
const MAX_ACTION_BYTES: usize = 8 * 1024;

/// An audit event, stored as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Event {
    id: String,
    /// The node that received the request.
    node: u64,
    user: String,
    host: String,
    action: String,
    /// `done`, `refused`, `observed`, or the reason of an error.
    outcome: String,
    #[serde(skip)]
    at_ms: i64,
}

pub(crate) struct AuditLog {
    node: u64,
    /// `None` without access control, because callers are then unidentified.
    events: Option<mpsc::Sender<Event>>,
    /// Whether the last event was dropped.
    is_full: AtomicBool,
}

impl AuditLog {
    pub(crate) fn new(node: NodeId, is_enabled: bool) -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let events = is_enabled.then_some(events);
        (Self { node: node.0, events, is_full: AtomicBool::new(false) }, receiver)
    }

    pub(crate) fn append(&self, user: &str, host: &str, action: &str, outcome: &str) {
        let Some(events) = &self.events else { return };
        let event = Event {
            id: format!("{:032x}", rand::random::<u128>()),
            node: self.node,
            user: user.to_owned(),
            host: host.to_owned(),
            action: action[..action.floor_char_boundary(MAX_ACTION_BYTES)].to_owned(),
            outcome: outcome.to_owned(),
            at_ms: now_ms(),
        };
        let is_full = events.try_send(event).is_err();
        if is_full && !self.is_full.load(Relaxed) {
            tracing::warn!("`{AUDIT_TOPIC}` cannot be written: events are only in this log");
        }
        self.is_full.store(is_full, Relaxed);
    }
}

impl Event {
    pub(crate) fn record(&self) -> v1::Record {
        v1::Record {
            key: Some(self.user.clone().into()),
            value: serde_json::to_vec(self).ok().map(Into::into),
            timestamp_ms: Some(self.at_ms),
            ..Default::default()
        }
    }
}
