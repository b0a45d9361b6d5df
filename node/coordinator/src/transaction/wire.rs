//! Executes and encodes requests about transactions, and encodes markers for other nodes.

use super::coordinator::TransactionCoordinator;
use super::core::wire::{producer, read_epoch, read_producer, read_transaction, value};
use super::core::{End, Init, Producer, Transaction};
use super::markers::Marker;
use super::requests::{Abort, AddPartitions, Added, Describe, EndRequest, InitRequest};
use super::shard::TransactionShard as Shard;
use crate::fence::Guard;
use crate::records::{UnreadableRecord, lists, partitions};
use crate::request::{Coordinator, Request, answered_by, executed_by, malformed};
use ottla_proto::internal::v1 as wire;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId, TRANSACTIONS_TOPIC};
use std::collections::BTreeSet;
use tokio::time::Instant;
use wire::coordinate_request::Request as Kind;
use wire::coordinate_response::Answer;

type Result<T> = std::result::Result<T, ApiError>;

impl Coordinator for TransactionCoordinator {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    type WireRequest = wire::CoordinateRequest;
    type WireResponse = wire::CoordinateResponse;

    async fn serve(
        &self,
        request: Self::WireRequest,
        deadline: Instant,
    ) -> Result<Self::WireResponse> {
        let id = &request.transactional_id.into();
        let kind = request.request.ok_or_else(|| malformed(UnreadableRecord::Unknown))?;
        let guard = Guard::from_token(request.fencing_token);
        let verify_only = matches!(kind, Kind::Check(_));
        let answer = match kind {
            Kind::Init(wire::InitTransactions { timeout_ms, expected }) => {
                let expected = expected.map(|expected| read_producer(Some(expected)));
                let init = Init { timeout_ms, expected: expected.transpose().map_err(malformed)? };
                let init = InitRequest { init, guard };
                Some(Answer::Producer(producer(init.execute(self, id, deadline).await?)))
            }
            Kind::Add(add) | Kind::Check(add) => {
                let producer = read_producer(add.producer).map_err(malformed)?;
                let partitions = decode_partitions(add.partitions)?;
                let add = AddPartitions { producer, partitions, verify_only, connected_at: None };
                let Added { waited, coordinator_epoch: LeaderEpoch(coordinator_epoch) } =
                    add.execute(self, id, deadline).await?;
                Some(Answer::Added(wire::PartitionsAdded { waited, coordinator_epoch }))
            }
            Kind::End(wire::EndTransaction { producer: sender, commit, bumps }) => {
                let end =
                    End { producer: read_producer(sender).map_err(malformed)?, commit, bumps };
                let end = EndRequest { end, connected_at: None };
                Some(Answer::Producer(producer(end.execute(self, id, deadline).await?)))
            }
            Kind::Abort(_) => Abort { guard }.execute(self, id, deadline).await.map(|()| None)?,
            Kind::Describe(_) => {
                Some(Answer::Transaction(value(&Describe.execute(self, id, deadline).await?)))
            }
        };
        Ok(wire::CoordinateResponse { answer })
    }
}

fn request(id: &str, kind: Kind) -> wire::CoordinateRequest {
    wire::CoordinateRequest {
        transactional_id: id.to_owned(),
        request: Some(kind),
        fencing_token: None,
    }
}

impl Request for InitRequest {
    executed_by!(TransactionCoordinator::call(Shard::init) -> Producer);

    fn encode(self, id: &str, _: Instant) -> wire::CoordinateRequest {
        let (timeout_ms, expected) = (self.init.timeout_ms, self.init.expected.map(producer));
        let kind = Kind::Init(wire::InitTransactions { timeout_ms, expected });
        wire::CoordinateRequest { fencing_token: self.guard.token(), ..request(id, kind) }
    }

    answered_by!(Some(Answer::Producer(it)) => read_producer(Some(it)).map_err(malformed));
}

impl Request for AddPartitions {
    executed_by!(TransactionCoordinator::call(Shard::add_partitions) -> Added);

    fn encode(self, id: &str, _: Instant) -> wire::CoordinateRequest {
        let (producer, partitions) = (Some(producer(self.producer)), lists(&self.partitions));
        let kind = if self.verify_only { Kind::Check } else { Kind::Add };
        request(id, kind(wire::AddPartitions { producer, partitions }))
    }

    answered_by!(Some(Answer::Added(wire::PartitionsAdded { waited, coordinator_epoch })) => {
        Ok(Added { waited, coordinator_epoch: LeaderEpoch(coordinator_epoch) })
    });
}

impl Request for EndRequest {
    executed_by!(TransactionCoordinator::call(Shard::end) -> Producer);

    fn encode(self, id: &str, _: Instant) -> wire::CoordinateRequest {
        let End { producer: sender, commit, bumps } = self.end;
        let producer = Some(producer(sender));
        request(id, Kind::End(wire::EndTransaction { producer, commit, bumps }))
    }

    answered_by!(Some(Answer::Producer(it)) => read_producer(Some(it)).map_err(malformed));
}

impl Request for Abort {
    executed_by!(TransactionCoordinator::call(Shard::abort) -> ());

    fn encode(self, id: &str, _: Instant) -> wire::CoordinateRequest {
        let kind = Kind::Abort(wire::AbortTransaction {});
        wire::CoordinateRequest { fencing_token: self.guard.token(), ..request(id, kind) }
    }

    answered_by!(None => Ok(()));
}

impl Request for Describe {
    executed_by!(TransactionCoordinator::call(Shard::describe) -> Transaction);

    fn encode(self, id: &str, _: Instant) -> wire::CoordinateRequest {
        request(id, Kind::Describe(wire::DescribeTransaction {}))
    }

    answered_by!(Some(Answer::Transaction(found)) => read_transaction(found).map_err(malformed));
}

impl Marker {
    /// Encodes the marker for the leader of these partitions.
    #[must_use]
    pub fn encode(self, to: &BTreeSet<PartitionId>) -> wire::WriteMarkerRequest {
        wire::WriteMarkerRequest {
            producer: Some(producer(self.producer)),
            epoch: self.epoch.into(),
            commit: self.commit,
            coordinator_epoch: self.coordinator_epoch.0,
            partitions: lists(to),
        }
    }

    /// Decodes a marker and its partitions.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(request: wire::WriteMarkerRequest) -> Result<(Self, BTreeSet<PartitionId>)> {
        let read = || {
            let marker = Self {
                producer: read_producer(request.producer)?,
                epoch: read_epoch(request.epoch)?,
                commit: request.commit,
                coordinator_epoch: LeaderEpoch(request.coordinator_epoch),
            };
            Ok((marker, partitions(request.partitions)?))
        };
        read().map_err(malformed)
    }
}

/// Decodes the partitions that a marker was not written to.
///
/// # Errors
/// INVALID_REQUEST.
pub fn decode_partitions(all: Vec<wire::PartitionList>) -> Result<BTreeSet<PartitionId>> {
    partitions(all).map_err(malformed)
}
