//! Decides when the replicas of a failed node or disk count as lost.

use super::types::{Inputs, Obstacle};
use crate::image::Image;
use crate::records::Outage;
use ottla_proto::NodeId;

/// `None` without an outage. `Ok` if the replicas may be rebuilt elsewhere.
pub(super) type Loss = Option<Result<(), Obstacle>>;

/// A node's outage, including what the metadata has not recorded yet.
pub(crate) fn current(image: &Image, node: NodeId, now_ms: i64) -> Outage {
    let known = image.placement.nodes.get(&node).map(|it| it.outage).unwrap_or_default();
    let is_degraded = image.offline_replicas.contains_key(&node)
        || image.placement.pressure(node).is_some_and(|it| it.has_full_disk());
    // A time in the future came from a wrong clock.
    let since = |known: Option<i64>| known.map_or(now_ms, |it| it.min(now_ms));
    Outage {
        fenced_since_ms: (!image.is_active(node)).then(|| since(known.fenced_since_ms)),
        degraded_since_ms: is_degraded.then(|| since(known.degraded_since_ms)),
    }
}

/// When many nodes fail together, the likely cause is a network or a power supply, and rebuilding
/// their replicas would overload the rest.
pub(super) fn node_loss(inputs: Inputs<'_>, node: NodeId) -> Loss {
    let Inputs { image, now_ms, .. } = inputs;
    let since_ms = current(image, node, now_ms).fenced_since_ms?;
    let unplanned = image
        .brokers
        .keys()
        .filter(|it| !is_in_maintenance(inputs, **it) && !image.draining.contains(*it));
    let together = unplanned
        .filter_map(|it| current(image, *it, now_ms).fenced_since_ms)
        .filter(|other_ms| other_ms.abs_diff(since_ms) < image.placement.cluster.heal_after_ms);
    let is_isolated = together.count() <= (image.brokers.len() / 3).max(1);
    Some(
        check_grace(inputs, node, since_ms)
            .and(is_isolated.then_some(()).ok_or(Obstacle::MassFailure)),
    )
}

pub(super) fn disk_loss(inputs: Inputs<'_>, node: NodeId) -> Loss {
    Some(check_grace(inputs, node, current(inputs.image, node, inputs.now_ms).degraded_since_ms?))
}

fn is_in_maintenance(inputs: Inputs<'_>, node: NodeId) -> bool {
    inputs
        .image
        .placement
        .nodes
        .get(&node)
        .is_some_and(|it| it.maintenance_until_ms > Some(inputs.now_ms))
}

fn check_grace(inputs: Inputs<'_>, node: NodeId, since_ms: i64) -> Result<(), Obstacle> {
    let waited_ms = inputs.now_ms.abs_diff(since_ms).min(inputs.uptime_ms);
    match inputs.image.placement.cluster.heal_after_ms.saturating_sub(waited_ms) {
        _ if is_in_maintenance(inputs, node) => Err(Obstacle::Maintenance(node)),
        0 => Ok(()),
        left_ms => Err(Obstacle::GracePeriod(node, left_ms.div_ceil(1000))),
    }
}
