//! Requests of producers.

use crate::Routing;
use crate::auth::Permission;
use crate::operation::{Call, Operation};
use ottla_access::Operation::Write;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::transaction::{
    self, End, EndRequest, Init, InitRequest, Producer, TransactionalId,
};
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, PartitionId};
use std::collections::BTreeSet;

impl Operation for v1::InitProducerIdRequest {
    type Response = v1::InitProducerIdResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let producer_id = call.broker.transactions.ids.allocate(call.deadline).await?;
        Ok(v1::InitProducerIdResponse {
            header: call.broker.header(),
            producer_id,
            producer_epoch: 0,
        })
    }
}

/// Starts a producer, and fences the previous one with the same id.
pub struct InitTransactions {
    pub id: TransactionalId,
    pub init: Init,
    pub fencing_token: Option<u64>,
    pub routing: Routing,
}

impl Operation for InitTransactions {
    type Response = Producer;

    async fn execute(self, call: Call<'_>) -> Result<Producer, ApiError> {
        let Call { broker, context, deadline, .. } = call;
        let (Self { id, init, fencing_token, routing }, transactions) =
            (self, &broker.transactions);
        let init = InitRequest { init, guard: context.guard(fencing_token) };
        match routing {
            Routing::Forward => transactions.fence(&id, init, init.guard, deadline).await,
            Routing::Local => transactions.router.route(routing, &id, init, deadline).await,
        }
    }
}

/// Commits or aborts. Returns the producer of the next transaction.
pub struct EndTransaction {
    pub id: TransactionalId,
    /// An invalid request is rejected only after authorization.
    pub end: Result<End, ApiError>,
    /// Must be `Local` if the producer keeps its epoch: a forwarded copy could arrive late and end
    /// the next transaction.
    pub routing: Routing,
}

impl Operation for EndTransaction {
    type Response = Producer;

    async fn execute(self, call: Call<'_>) -> Result<Producer, ApiError> {
        let (Call { broker, context, deadline, .. }, end) = (call, self.end?);
        let end = EndRequest { end, connected_at: context.connected_at };
        broker.transactions.router.route(self.routing, &self.id, end, deadline).await
    }
}

/// Adds all of the partitions to a transaction, or none.
pub struct AddPartitions {
    pub id: TransactionalId,
    pub producer: Producer,
    pub partitions: Vec<(String, u32)>,
}

impl Operation for AddPartitions {
    /// The error of each partition. Nothing was added if there is any.
    type Response = Vec<Option<ApiError>>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (catalog, mut ids) = (call.broker.catalog(), BTreeSet::new());
        let mut resolve = |(topic, index): &(String, u32)| {
            call.context.authorize(&Permission::topic(Write, topic))?;
            // The transaction's marker would take the offset of a restored record.
            catalog.0.check_restored(topic)?;
            let message = || format!("partition {topic}-{index} does not exist");
            let unknown = || ApiError::new(ErrorReason::UnknownPartition, message());
            Ok(ids.insert(catalog.partition_id(topic, *index).ok_or_else(unknown)?))
        };
        let errors: Vec<_> =
            self.partitions.iter().map(|partition| resolve(partition).err()).collect();
        if errors.iter().all(Option::is_none) {
            add_partitions(call, &self.id, self.producer, ids).await?;
        }
        Ok(errors)
    }
}

/// Never forwards: only producers that keep their epoch add partitions explicitly.
pub(crate) async fn add_partitions(
    Call { broker, context, deadline, .. }: Call<'_>,
    id: &TransactionalId,
    producer: Producer,
    partitions: BTreeSet<PartitionId>,
) -> Result<(), ApiError> {
    let connected_at = context.connected_at;
    let request =
        transaction::AddPartitions { producer, partitions, verify_only: false, connected_at };
    broker.transactions.router.route(Routing::Local, id, request, deadline).await.map(drop)
}

impl Operation for internal::CoordinateRequest {
    type Response = internal::CoordinateResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.transactions.router.coordinator.serve(self, call.deadline).await
    }
}
