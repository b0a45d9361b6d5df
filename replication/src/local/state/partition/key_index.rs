//! Whether replicas can serve keys. Only ISR members are elected, so the leader keeps a follower out
//! of the ISR until it can.

use super::{Directive, Partition};
use crate::core::View;
use ottla_proto::{BrokerEpoch, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// An index that needs longer to reach the high watermark counts as unusable.
const MAX_INDEX_LAG: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct IndexGate {
    /// The followers that would be eligible but for their index.
    waiting: BTreeSet<NodeId>,
    admitted: BTreeSet<(NodeId, Option<BrokerEpoch>)>,
}

impl IndexGate {
    pub(super) fn apply(&mut self, view: &mut View, is_enabled: bool) {
        let admitted = std::mem::take(self).admitted;
        // Writes must not wait for an index.
        if !is_enabled || view.isr.len() < view.min_isr {
            return;
        }
        for member in
            view.replicas.iter_mut().filter(|it| it.eligible && !view.isr.contains(&it.node))
        {
            member.eligible = admitted.contains(&(member.node, member.broker_epoch));
            match member.eligible {
                true => self.admitted.insert((member.node, member.broker_epoch)),
                false => self.waiting.insert(member.node),
            };
        }
    }
}

impl Partition {
    pub(crate) fn unindexed_followers(&self) -> BTreeSet<NodeId> {
        self.index_gate.lock().waiting.clone()
    }

    pub(crate) fn admit_indexed(&self, node: NodeId) {
        let mut gate = self.index_gate.lock();
        self.directive.send_if_modified(|directive| {
            let (Directive::Run(view, _), true) = (directive, gate.waiting.remove(&node)) else {
                return false;
            };
            for member in Arc::make_mut(view).replicas.iter_mut().filter(|it| it.node == node) {
                member.eligible = true;
                gate.admitted.insert((node, member.broker_epoch));
            }
            true
        });
    }

    pub(crate) fn is_index_late(&self) -> bool {
        self.index_behind_since.lock().is_some_and(|since| since.elapsed() > MAX_INDEX_LAG)
    }
}
