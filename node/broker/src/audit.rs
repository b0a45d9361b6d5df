//! The audit log: denials and administrative changes, written to the node's log and to an internal
//! topic.
//!
//! Records are written asynchronously, so a crash can lose the last ones. A write with an unknown
//! outcome is retried and may produce a duplicate with the same id.

use crate::now_ms;
use ottla_proto::{AUDIT_TOPIC, NodeId, v1};
use prost::Message as _;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The memory for queued events of each kind. Further events appear only in the node's log.
const QUEUE_BYTES: usize = 8 * 1024 * 1024;

/// A longer action is split into several records.
const PART_BYTES: usize = 8 * 1024;

/// The kinds have separate limits, so that a flood of denials cannot displace a change.
#[derive(Clone, Copy)]
pub(crate) enum EventKind<'a> {
    /// With the name of the request, if that is a change.
    Denial(Option<&'a str>),
    Change,
}

/// An audit event, stored as JSON.
#[derive(Serialize)]
struct Event<'a> {
    id: &'a str,
    /// Milliseconds since 1970, as in the record's timestamp.
    time_ms: i64,
    /// The node that received the request.
    node: u64,
    user: &'a str,
    host: &'a str,
    action: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<&'a str>,
    /// Such as `2/3`, if the action is split.
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<String>,
    /// `done`, `refused`, `observed`, `unknown`, or the reason of an error.
    outcome: &'a str,
}

pub(crate) type EventQueue = mpsc::UnboundedReceiver<(v1::Record, OwnedSemaphorePermit)>;

pub(crate) struct AuditLog {
    node: u64,
    /// `None` without access control, because callers are then unidentified.
    events: Option<mpsc::UnboundedSender<(v1::Record, OwnedSemaphorePermit)>>,
    memory: [Arc<Semaphore>; 2],
    /// Whether the last event was dropped.
    is_full: AtomicBool,
}

impl AuditLog {
    pub(crate) fn new(node: NodeId, is_enabled: bool) -> (Self, EventQueue) {
        let (events, receiver) = mpsc::unbounded_channel();
        let (events, is_full) = (is_enabled.then_some(events), AtomicBool::new(false));
        let memory = [(); 2].map(|()| Arc::new(Semaphore::new(QUEUE_BYTES)));
        (Self { node: node.0, events, memory, is_full }, receiver)
    }

    pub(crate) fn append(
        &self,
        kind: EventKind<'_>,
        user: &str,
        host: &str,
        action: &str,
        outcome: &str,
    ) {
        let Some(events) = &self.events else { return };
        let (id, parts) = (&format!("{:032x}", rand::random::<u128>()), split(action));
        let time_ms = now_ms();
        let (queue, request) = match kind {
            EventKind::Denial(request) => (0, request),
            EventKind::Change => (1, None),
        };
        for (index, action) in parts.iter().enumerate() {
            let part = (parts.len() > 1).then(|| format!("{}/{}", index + 1, parts.len()));
            let event =
                Event { id, time_ms, node: self.node, user, host, action, request, part, outcome };
            let record = v1::Record {
                key: Some(user.to_owned().into()),
                value: serde_json::to_vec(&event).ok().map(Into::into),
                timestamp_ms: Some(time_ms),
                ..Default::default()
            };
            let memory = Arc::clone(&self.memory[queue]);
            let permit = memory.try_acquire_many_owned(record.encoded_len() as u32);
            let is_full = !permit.is_ok_and(|permit| events.send((record, permit)).is_ok());
            if !self.is_full.swap(is_full, Relaxed) && is_full {
                tracing::warn!("`{AUDIT_TOPIC}` cannot be written: events are only in this log");
            }
        }
    }
}

fn split(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (part, rest) = text.split_at(text.floor_char_boundary(PART_BYTES));
        parts.push(part);
        text = rest;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn a_long_change_is_complete_despite_a_flood_of_denials() {
        let (log, mut queue) = AuditLog::new(NodeId(1), true);
        for _ in 0..2 * QUEUE_BYTES / PART_BYTES {
            log.append(EventKind::Denial(None), "eve", "", &"x".repeat(PART_BYTES), "refused");
        }
        let change = "€".repeat(PART_BYTES);
        log.append(EventKind::Change, "admin", "", &change, "done");
        let (mut bytes, mut action, mut last) = (0, String::new(), Value::Null);
        while let Ok((record, _)) = queue.try_recv() {
            bytes += record.encoded_len();
            last = serde_json::from_slice(&record.value.expect("a value")).expect("JSON");
            if last["user"] == "admin" {
                action += last["action"].as_str().expect("text");
            }
        }
        assert!(action == change && last["part"] == "4/4");
        assert!(bytes < QUEUE_BYTES + 5 * PART_BYTES);
    }
}
