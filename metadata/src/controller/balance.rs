//! Preferred leader elections. After a restart of a node the others lead its partitions; once
//! its replicas are back in the ISRs, it gets its leaderships back.

use super::Reply;
use super::draft::Draft;
use super::partitions::changed;
use crate::image::{Image, Partition};
use crate::records::PartitionChanged;
use ottla_proto::PartitionId;

/// Most leaderships that one command moves. The clients of each have to find the new leader,
/// and all records go into one entry of the metadata log; the limit keeps both short.
pub const MAX_LEADER_MOVES: usize = 1000;

/// Elects preferred replicas that are in the ISR and active.
pub(super) fn give_back(draft: &mut Draft) -> Reply {
    let image = draft.image();
    let moves: Vec<PartitionChanged> = image
        .partitions
        .iter()
        .filter_map(|(&id, partition)| go_home(image, id, partition))
        .take(MAX_LEADER_MOVES)
        .collect();
    let moved = moves.len();
    draft.extend(moves);
    Reply::Balanced { moved }
}

/// The change that elects the preferred replica; `None` if it leads already or cannot lead.
pub(super) fn go_home(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
) -> Option<PartitionChanged> {
    let preferred = *partition.replicas.first()?;
    if partition.leader == Some(preferred)
        || !partition.isr.contains(&preferred)
        || !image.can_serve(preferred, id)
        || image.lacks_space(preferred, id)
    {
        return None;
    }
    let after = Partition { leader: Some(preferred), ..Partition::clone(partition) };
    changed(id, partition, &after)
}
