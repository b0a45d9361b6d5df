//! Allocates blocks of producer ids to nodes.
//!
//! No block is allocated twice, so a node can assign its ids without asking again. Ids that it
//! has not assigned when it stops are lost.

use super::Reply;
use super::brokers::current_broker;
use super::draft::Draft;
use crate::records::ProducerIdsAllocated;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, BrokerEpoch, NodeId};

/// Producer ids in a block, as in Kafka: one entry of the metadata log for a thousand
/// producers, and enough blocks for any number of restarts.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// Lower ids jump to a random base below 2^52, which JSON represents exactly. A producer that moves
/// here from another cluster then shares its id with no other.
const MIN_BASE: i64 = 1 << 32;

pub(super) fn allocate(
    draft: &mut Draft,
    node: NodeId,
    epoch: BrokerEpoch,
    random: u64,
) -> Result<Reply, ApiError> {
    current_broker(draft.image(), node, epoch)?;
    let first = match draft.image().next_producer_id {
        next @ ..MIN_BASE => next.max((random >> 32 << 20).cast_signed()),
        next => next,
    };
    let Some(next_producer_id) = first.checked_add(PRODUCER_ID_BLOCK) else {
        return Err(ApiError::new(ErrorReason::Internal, "producer ids are exhausted"));
    };
    draft.push(ProducerIdsAllocated { next_producer_id });
    Ok(Reply::ProducerIds { ids: first..next_producer_id })
}
