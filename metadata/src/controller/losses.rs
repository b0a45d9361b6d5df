//! Shows an operator which records partitions wait for, and gives up those that the operator confirms.

use super::draft::Draft;
use super::log_reports::LogReports;
use super::{LogSummary, Reply};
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
    let losses = image.partitions.keys().flat_map(|&id| {
        let election = logs.forced(&image, id);
        let holes = logs.leading_log(id, election.as_ref()).map(|log| holes(&image, id, log));
        let tail = election.and_then(|it| Some((id, it.loss?, Some(it))));
        holes.into_iter().flatten().map(move |loss| (id, loss, None)).chain(tail)
    });
    for (id, loss, election) in losses.take(MAX_LISTED) {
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
    let all = image.losses.0.iter().filter(|(id, _)| image.partitions.contains_key(*id));
    let earlier = all.flat_map(|(id, losses)| {
        losses
            .iter()
            .map(|loss| PartitionLoss { absent_nodes: Vec::new(), ..describe(&image, *id, loss) })
    });
    Ok(Reply::Losses { accepted, pending, earlier: earlier.take(MAX_LISTED).collect() })
}

/// The holes of a current report, unless they are accepted already.
fn holes(image: &Image, id: PartitionId, log: &LogSummary) -> Vec<AcceptedLoss> {
    let (kind, epoch, at_ms) = (LossKind::Hole, log.leader_epoch, log.time_ms);
    let (is_current, known) =
        (image.partitions[&id].leader_epoch == epoch, image.losses.holes(id, epoch));
    let new = log.holes.iter().filter(|hole| is_current && !known.contains(hole));
    new.map(|hole| AcceptedLoss { kind, epoch, start: hole.start, end: hole.end, at_ms }).collect()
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
