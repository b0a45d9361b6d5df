//! The follower's end of replication: one connection to each node that leads a partition
//! followed here, reopened whenever it breaks.

mod connection;
mod pieces;

use crate::core::{LogState, SessionRef};
use crate::local::Context;
use connection::Link;
use ottla_proto::{NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::watch;

/// The connections of a node, at most one to each other node.
#[derive(Default)]
pub(crate) struct Links(Mutex<HashMap<NodeId, Arc<Link>>>);

impl Links {
    /// Asks `leader` to serve a partition, as soon as there is a connection to it.
    pub(crate) fn follow(
        &self,
        context: &Arc<Context>,
        leader: NodeId,
        id: PartitionId,
        of: SessionRef,
        log: LogState,
    ) {
        let mut links = self.0.lock();
        let link = links.entry(leader).or_insert_with(|| {
            let link = Arc::new(Link::new(leader, context.limits().replica_credit_bytes));
            context.tasks.spawn(connection::run(Arc::clone(context), Arc::clone(&link)));
            link
        });
        link.outbox().follow(id, of, log);
    }

    /// Watches whether there is a connection to `leader`; `None` if nothing was ever followed
    /// there.
    pub(crate) fn connected(&self, leader: NodeId) -> Option<watch::Receiver<bool>> {
        self.0.lock().get(&leader).map(|link| link.connected())
    }

    pub(crate) fn unfollow(&self, leader: NodeId, id: PartitionId) {
        if let Some(link) = self.0.lock().get(&leader) {
            link.outbox().unfollow(id);
        }
    }

    pub(crate) fn acknowledge(
        &self,
        leader: NodeId,
        id: PartitionId,
        of: SessionRef,
        at: (Offset, Offset, Offset),
    ) {
        if let Some(link) = self.0.lock().get(&leader) {
            link.outbox().acknowledge(id, of, at);
        }
    }
}
