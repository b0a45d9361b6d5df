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

pub(super) fn allocate(
    draft: &mut Draft,
    node: NodeId,
    epoch: BrokerEpoch,
) -> Result<Reply, ApiError> {
    current_broker(draft.image(), node, epoch)?;
    let first = draft.image().next_producer_id;
    let Some(next_producer_id) = first.checked_add(PRODUCER_ID_BLOCK) else {
        return Err(ApiError::new(ErrorReason::Internal, "producer ids are exhausted"));
    };
    draft.push(ProducerIdsAllocated { next_producer_id });
    Ok(Reply::ProducerIds { ids: first..next_producer_id })
}
