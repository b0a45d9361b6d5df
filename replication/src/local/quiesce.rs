//! Quiesces a partition before a planned change of its leader: no new writes, all accepted
//! ones answered, and every in-sync replica with the whole log.
//!
//! Kafka moves a leadership at once in a preferred election, at the end of a reassignment, and
//! when an operator asks for it. Writes in flight then fail with an unknown outcome, and
//! records that only the leader has acknowledged (acks=1) are truncated. Here such writes
//! wait, and are redirected to the new leader with nothing written.
//!
//! The request comes from the active controller, before it decides a command that would move a
//! leadership off a live leader (`controller::leaderships_moved_by`), or from the leader
//! itself, before it proposes the ISR that completes a reassignment away from it.
//!
//! Best effort: safety never depends on it, and no metadata record exists for it. A leader
//! that does not finish in half a second, or cannot be reached, loses its leadership as if it
//! had died. If no successor comes within [`HELD_FOR`], it accepts writes again. So a crash
//! leaves nothing to clean up. One command moves at most a thousand leaderships this way; a
//! reassignment of more partitions moves the others without it.

use crate::core::ReplicaStatus;
use crate::local::Context;
use crate::local::state::partition::{LocalPartition, Partition};
use ottla_proto::{LeaderEpoch, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Longest time that writes wait if the leadership does not move after all, for example
/// because the controller died. An election takes milliseconds.
const HELD_FOR: Duration = Duration::from_secs(1);

/// Upper limit for the caller's `within`.
const MAX_WITHIN: Duration = Duration::from_secs(1);

/// Accepts no further writes to a partition that this node leads in `epoch`, and waits until
/// all accepted ones are answered and every in-sync replica has the whole log. Then writes
/// wait until there is another leader, for [`HELD_FOR`] at most. Returns false if that did not
/// succeed in time, or if the node does not lead in that epoch; writes then continue.
pub(crate) async fn hold(
    context: &Arc<Context>,
    id: PartitionId,
    epoch: LeaderEpoch,
    within: Duration,
) -> bool {
    let Some(partition) = context.partition(id) else { return false };
    let deadline = Instant::now() + within.min(MAX_WITHIN);
    let Ok(closed) = timeout_at(deadline, partition.writes.close()).await else { return false };
    if timeout_at(deadline, settled(&partition, epoch)).await != Ok(true) {
        return false;
    }
    let stop = context.stop.clone();
    context.tasks.spawn(async move {
        let mut state = partition.state();
        let moved = state.wait_for(|now| in_epoch(now, epoch).is_none());
        // Writes continue, whatever the result.
        let _ = stop.run_until_cancelled(timeout(HELD_FOR, moved)).await;
        drop(closed);
    });
    true
}

/// Waits until every in-sync replica has the whole log of the leader. Returns false if this
/// node no longer leads in that epoch.
pub(crate) async fn settled(partition: &Partition, epoch: LeaderEpoch) -> bool {
    let mut state = partition.state();
    let settled = |now: &LocalPartition| {
        in_epoch(now, epoch).is_none_or(|now| now.high_watermark == now.log_end)
    };
    // An error means that the partition was closed.
    state.wait_for(settled).await.is_ok_and(|now| in_epoch(&now, epoch).is_some())
}

fn in_epoch(now: &LocalPartition, epoch: LeaderEpoch) -> Option<&ReplicaStatus> {
    now.leading().filter(|now| now.leader_epoch == epoch)
}
