//! Moves the replicas of restored topics to nodes where they fit, before the topics are created.

use super::model::Model;
use super::types::Inputs;
use ottla_proto::{NodeId, PartitionId, TopicId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The image has the new topics with their usual placement. Fails with a partition that does not fit.
pub(crate) fn place(
    inputs: Inputs<'_>,
    is_new: impl Fn(TopicId) -> bool,
) -> Result<BTreeMap<PartitionId, Vec<NodeId>>, PartitionId> {
    let mut model = Model::new(inputs);
    let new = model.parts.iter().enumerate().filter(|(_, it)| is_new(it.id.topic));
    let mut new = Vec::from_iter(new.map(|(part, it)| (part, it.nodes.clone())));
    new.sort_by_key(|(part, _)| Reverse(model.parts[*part].bytes as u64));
    new.iter().for_each(|(part, _)| model.place(*part, Vec::new()));
    let mut placed = BTreeMap::new();
    for (part, mut nodes) in new {
        let (id, bytes) = (model.parts[part].id, model.parts[part].bytes);
        let spare = |node| model.disks[model.emptiest_disk(node)].spare.max(0.0);
        while let Some(slot) = nodes.iter().position(|it| spare(*it) < bytes) {
            nodes.remove(slot);
            let candidates =
                model.available_nodes().filter(|it| !nodes.contains(it) && spare(*it) >= bytes);
            let best = candidates.max_by_key(|&it| {
                (model.racks(nodes.iter().copied().chain([it])), spare(it) as u64)
            });
            nodes.insert(slot, best.ok_or(id)?);
        }
        placed.insert(id, nodes.iter().map(|it| model.nodes[*it].id).collect());
        model.place(part, nodes);
    }
    Ok(placed)
}
