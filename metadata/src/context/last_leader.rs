//! The quorum leader that this node followed last. An election follows a silence, which counts
//! towards the session timeout of the broker on the old leader's node. If its session began
//! anew at the election, a controller that hangs would keep its partition leaderships for
//! twice as long as another node.

use ottla_proto::NodeId;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The last known leader, and when it was last heard from.
#[derive(Debug, Default)]
pub(crate) struct LastLeader(Mutex<Option<(NodeId, Instant)>>);

impl LastLeader {
    /// Records entries or a heartbeat from the leader.
    pub(crate) fn heard(&self, leader: NodeId) {
        *self.0.lock() = Some((leader, Instant::now()));
    }

    /// How long `leader` has been silent, if it was the last one heard.
    pub(crate) fn silence_of(&self, leader: NodeId) -> Option<Duration> {
        self.0.lock().filter(|(last, _)| *last == leader).map(|(_, at)| at.elapsed())
    }

    /// The last leader, and how long it has been silent. Returned once: in a later term of
    /// this node it would be out of date.
    pub(crate) fn take(&self) -> Option<(NodeId, Duration)> {
        self.0.lock().take().map(|(leader, at)| (leader, at.elapsed()))
    }
}
