//! Converts the autopilot's requests, plans and health conditions.

use crate::controller::{AlterAutopilot, PlacementCommand};
use crate::image::Image;
use crate::planner::{Move, Plan};
use crate::records::{AutopilotMode, MAX_NODE_MS, MoveReason};
use ottla_proto::health::{MOVES_BLOCKED, MOVES_UNFINISHED, name_partitions};
use ottla_proto::v1::start_moves_request::Goal;
use ottla_proto::{ApiError, NodeId, PartitionId, v1};
use std::collections::{BTreeMap, BTreeSet};

const MAX_LISTED: usize = 10_000;

pub(super) fn goal(goal: Option<Goal>) -> Result<PlacementCommand, ApiError> {
    Ok(match goal.ok_or_else(|| ApiError::invalid("the request has no goal"))? {
        Goal::Rebalance(it) => PlacementCommand::StartRebalance {
            without: it.without.into_iter().map(NodeId).collect(),
        },
        Goal::ReplicationFactor(it) => {
            PlacementCommand::SetReplicationFactor { topic: it.topic, factor: it.factor }
        }
    })
}

pub(super) fn alteration(
    request: v1::AlterAutopilotRequest,
    now_ms: i64,
) -> Result<PlacementCommand, ApiError> {
    let mode = match request.mode.try_into() {
        Ok(v1::AutopilotMode::Unspecified) => None,
        Ok(v1::AutopilotMode::Off) => Some(AutopilotMode::Off),
        Ok(v1::AutopilotMode::Advise) => Some(AutopilotMode::Advise),
        Ok(v1::AutopilotMode::On) => Some(AutopilotMode::On),
        Err(_) => return Err(ApiError::invalid(format!("unknown mode {}", request.mode))),
    };
    let until_ms = match request.maintenance_ms {
        0 => None,
        ms @ ..=MAX_NODE_MS => Some(now_ms.saturating_add_unsigned(ms)),
        _ => return Err(ApiError::invalid("maintenance can last at most a year")),
    };
    Ok(PlacementCommand::Configure(AlterAutopilot {
        mode,
        heal_after_ms: request.heal_after_ms,
        balance_after_ms: request.balance_after_ms,
        maintenance: request.maintenance_node_id.map(|it| (NodeId(it), until_ms)),
        unpin_topic: request.unpin_topic,
        ends_rebalance: request.cancel_rebalance,
    }))
}

pub(super) fn name(image: &Image, id: PartitionId) -> String {
    format!("{}-{}", image.topics[&id.topic].name, id.index)
}

fn reason_name(reason: Option<MoveReason>) -> &'static str {
    match reason {
        None => "manual",
        Some(MoveReason::Heal) => "heal",
        Some(MoveReason::Drain) => "drain",
        Some(MoveReason::ReplicationFactor) => "replication-factor",
        Some(MoveReason::Space) => "space",
        Some(MoveReason::Rack) => "rack",
        Some(MoveReason::Balance) => "balance",
        Some(MoveReason::Leader) => "leader",
    }
}

fn ids(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|it| it.0).collect()
}

fn without_target(image: &Image, id: PartitionId, reason: Option<MoveReason>) -> v1::PlannedMove {
    v1::PlannedMove {
        topic: image.topics[&id.topic].name.clone(),
        partition: id.index,
        from: ids(image.partitions[&id].target()),
        reason: reason_name(reason).to_owned(),
        ..Default::default()
    }
}

pub(super) fn planned(image: &Image, next: &Move) -> v1::PlannedMove {
    v1::PlannedMove {
        to: ids(&next.to),
        bytes: next.bytes,
        ..without_target(image, next.partition, next.reason)
    }
}

pub(super) fn moves(
    image: &Image,
    plan: &Plan,
    is_listed: impl Fn(PartitionId) -> bool,
) -> Vec<v1::PlannedMove> {
    let mut blocked = BTreeMap::from_iter(
        plan.blocked.iter().filter(|it| is_listed(it.partition)).map(|it| (it.partition, it)),
    );
    let running = Vec::from_iter(
        plan.running.iter().filter(|it| is_listed(it.partition)).take(MAX_LISTED).map(|it| {
            v1::PlannedMove {
                from: ids(image.partitions[&it.partition].origin()),
                is_running: true,
                obstacle: blocked
                    .remove(&it.partition)
                    .map(|it| it.obstacle.to_string())
                    .unwrap_or_default(),
                ..planned(image, it)
            }
        }),
    );
    let blocked = blocked.values().map(|it| v1::PlannedMove {
        obstacle: it.obstacle.to_string(),
        ..without_target(image, it.partition, it.reason)
    });
    let next = plan.moves.iter().filter(|it| is_listed(it.partition)).map(|it| planned(image, it));
    running.into_iter().chain(blocked).chain(next).take(MAX_LISTED).collect()
}

pub(super) fn status(image: &Image, plan: &Plan, now_ms: i64) -> v1::DescribeAutopilotResponse {
    let (placement, cluster) = (&image.placement, &image.placement.cluster);
    let topics = || {
        placement
            .topics
            .iter()
            .filter_map(|(id, it)| Some((image.topics.get(id)?.name.clone(), it)))
    };
    let mode = match cluster.mode {
        AutopilotMode::Off => v1::AutopilotMode::Off,
        AutopilotMode::Advise => v1::AutopilotMode::Advise,
        AutopilotMode::On => v1::AutopilotMode::On,
    };
    v1::DescribeAutopilotResponse {
        header: None,
        mode: mode.into(),
        heal_after_ms: cluster.heal_after_ms,
        balance_after_ms: cluster.balance_after_ms,
        moves: moves(image, plan, |_| true),
        balance_obstacle: plan.balance_obstacle.map(|it| it.to_string()).unwrap_or_default(),
        is_rebalancing: cluster.rebalance.is_some(),
        target_factors: topics()
            .filter_map(|(name, it)| Some((name, it.replication_factor?)))
            .collect(),
        pinned_partitions: topics()
            .map(|(name, it)| (name, it.pinned.len() as u32))
            .filter(|it| it.1 > 0)
            .take(MAX_LISTED)
            .collect(),
        maintenance_until_ms: placement
            .nodes
            .iter()
            .filter_map(|(id, it)| Some((id.0, it.maintenance_until_ms.filter(|it| *it > now_ms)?)))
            .collect(),
    }
}

/// Automatic balancing is routine, and other conditions already report a node in its grace period.
pub(super) fn conditions(image: &Image, plan: &Plan) -> Vec<v1::HealthCondition> {
    let mut groups = BTreeMap::<_, BTreeSet<PartitionId>>::new();
    for it in &plan.blocked {
        let obstacle = Some(it.obstacle).filter(|it| it.needs_operator());
        if obstacle.is_some() || it.reason != Some(MoveReason::Heal) {
            groups.entry((it.reason, obstacle)).or_default().insert(it.partition);
        }
    }
    for it in plan.running.iter().chain(&plan.moves) {
        if image.placement.cluster.rebalance.is_some()
            || !it.reason.is_some_and(MoveReason::is_optional)
        {
            groups.entry((it.reason, None)).or_default().insert(it.partition);
        }
    }
    let conditions = groups.into_iter().filter_map(|((reason, obstacle), ids)| {
        let (reason, names) =
            (reason_name(reason), Vec::from_iter(ids.into_iter().map(|it| name(image, it))));
        let (condition, what) = match obstacle {
            Some(obstacle) => {
                (MOVES_BLOCKED, format!("`{reason}` moves are blocked, because {obstacle}"))
            }
            None => (MOVES_UNFINISHED, format!("unfinished `{reason}` moves")),
        };
        Some(condition.with(name_partitions(&what, &names)?))
    });
    conditions.collect()
}
