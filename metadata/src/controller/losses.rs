//! Shows an operator which records partitions wait for, and gives up those that the operator confirms.

use super::Reply;
use super::draft::Draft;
use super::log_reports::LogReports;
use crate::image::Image;
use crate::records::{AcceptedLoss, FeatureLevel, LossKind};
use ottla_proto::v1::PartitionLoss;
use ottla_proto::{ApiError, PartitionId};
use std::collections::HashSet;

/// Their records fit one entry of the metadata log.
const MAX_LISTED: usize = 10_000;

pub(super) fn accept(
    draft: &mut Draft,
    logs: &LogReports,
    confirmed: &[PartitionLoss],
) -> Result<Reply, ApiError> {
    let (image, confirmed) = (draft.image().clone(), HashSet::<_>::from_iter(confirmed));
    image.require_level(FeatureLevel::LOSS_TRACKING)?;
    let (mut accepted, mut pending) = (Vec::new(), Vec::new());
    let tails = image.partitions.keys().filter_map(|&id| {
        let election = logs.forced(&image, id)?;
        Some((id, election.loss?, Some(election)))
    });
    let holes = holes(&image, logs).map(|(id, loss)| (id, loss, None));
    for (id, loss, election) in tails.chain(holes).take(MAX_LISTED) {
        let described = describe(&image, id, &loss);
        if !confirmed.contains(&described) {
            pending.push(described);
            continue;
        }
        match election {
            Some(election) => election.apply(draft, id),
            None => draft.push(draft.image().losses.with(id, loss)),
        }
        accepted.push(described);
    }
    Ok(Reply::Losses { accepted, pending })
}

/// The holes that current leaders have reported, unless they are accepted already.
fn holes(image: &Image, logs: &LogReports) -> impl Iterator<Item = (PartitionId, AcceptedLoss)> {
    logs.damaged.iter().flat_map(move |(&id, (_, log))| {
        let (epoch, at_ms) = (log.leader_epoch, log.time_ms);
        let is_current = image.partitions.get(&id).is_some_and(|it| it.leader_epoch == epoch);
        let known = image.losses.holes(id, epoch);
        let new = log.holes.iter().filter(move |hole| is_current && !known.contains(hole));
        new.map(move |hole| {
            (
                id,
                AcceptedLoss {
                    kind: LossKind::Hole,
                    epoch,
                    start: hole.start,
                    end: hole.end,
                    at_ms,
                },
            )
        })
    })
}

fn describe(image: &Image, id: PartitionId, loss: &AcceptedLoss) -> PartitionLoss {
    let absent = image.partitions[&id].replicas.iter().filter(|node| !image.can_serve(**node, id));
    PartitionLoss {
        topic: image.topics[&id.topic].name.clone(),
        partition: id.index,
        leader_epoch: loss.epoch.0,
        start_offset: loss.start,
        end_offset: loss.end,
        is_tail: loss.kind == LossKind::Tail,
        absent_nodes: absent.map(|node| node.0).collect(),
    }
}
