//! Requests about transactions, markers, and their answers, as nodes send them to each other.

use crate::markers::Marker;
use crate::records::{UnreadableFact, lists, partitions};
use crate::transaction_shard::{TransactionAnswer, TransactionRequest};
use crate::transactions::wire::{producer, read_epoch, read_producer, read_transaction, value};
use crate::transactions::{End, Init, TransactionalId};
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use wire::coordinate_request::Request;
use wire::coordinate_response::Answer;

fn malformed(error: UnreadableFact) -> ApiError {
    ApiError::new(ErrorReason::InvalidRequest, format!("not between these releases: {error}"))
}

impl TransactionRequest {
    /// For the coordinator of this id on another node, which has producer ids of its own.
    #[must_use]
    pub fn encode(self, id: &TransactionalId) -> wire::CoordinateRequest {
        let add =
            |of, to| wire::AddPartitions { producer: Some(producer(of)), partitions: lists(&to) };
        let request = match self {
            Self::Init(Init { timeout_ms, expected }, _) => {
                let expected = expected.map(producer);
                Request::Init(wire::InitTransactions { timeout_ms, expected })
            }
            Self::Add(of, to) => Request::Add(add(of, to)),
            Self::Check(of, to) => Request::Check(add(of, to)),
            Self::End(End { producer: of, commit, bumps }, _) => {
                Request::End(wire::EndTransaction { producer: Some(producer(of)), commit, bumps })
            }
            Self::Abort => Request::Abort(wire::AbortTransaction {}),
            Self::Get => Request::Describe(wire::DescribeTransaction {}),
        };
        wire::CoordinateRequest { transactional_id: id.to_string(), request: Some(request) }
    }

    /// The other way.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(asked: wire::CoordinateRequest) -> Result<(TransactionalId, Self), ApiError> {
        let request = asked.request.ok_or(UnreadableFact::Unknown).and_then(Self::read);
        Ok((asked.transactional_id.into(), request.map_err(malformed)?))
    }

    fn read(request: Request) -> Result<Self, UnreadableFact> {
        let added = |add: wire::AddPartitions| {
            Ok::<_, UnreadableFact>((read_producer(add.producer)?, partitions(add.partitions)?))
        };
        Ok(match request {
            Request::Init(wire::InitTransactions { timeout_ms, expected }) => {
                let expected =
                    expected.map(|expected| read_producer(Some(expected))).transpose()?;
                Self::Init(Init { timeout_ms, expected }, None)
            }
            Request::Add(add) => added(add).map(|(of, to)| Self::Add(of, to))?,
            Request::Check(add) => added(add).map(|(of, to)| Self::Check(of, to))?,
            Request::End(wire::EndTransaction { producer, commit, bumps }) => {
                Self::End(End { producer: read_producer(producer)?, commit, bumps }, None)
            }
            Request::Abort(wire::AbortTransaction {}) => Self::Abort,
            Request::Describe(wire::DescribeTransaction {}) => Self::Get,
        })
    }
}

impl TransactionAnswer {
    #[must_use]
    pub fn encode(self) -> wire::CoordinateResponse {
        let answer = match self {
            Self::Producer(of) => Some(Answer::Producer(producer(of))),
            Self::Added { waited, coordinator_epoch: LeaderEpoch(coordinator_epoch) } => {
                Some(Answer::Added(wire::PartitionsAdded { waited, coordinator_epoch }))
            }
            Self::Transaction(found) => Some(Answer::Transaction(value(&found))),
            // Nobody asks another node for all.
            Self::Done | Self::Transactions(_) | Self::Paused(_) => None,
        };
        wire::CoordinateResponse { answer }
    }

    /// The other way.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(told: wire::CoordinateResponse) -> Result<Self, ApiError> {
        let Some(answer) = told.answer else { return Ok(Self::Done) };
        let answer = match answer {
            Answer::Producer(of) => read_producer(Some(of)).map(Self::Producer),
            Answer::Added(wire::PartitionsAdded { waited, coordinator_epoch }) => {
                Ok(Self::Added { waited, coordinator_epoch: LeaderEpoch(coordinator_epoch) })
            }
            Answer::Transaction(found) => {
                read_transaction(found).map(|found| Self::Transaction(Box::new(found)))
            }
        };
        answer.map_err(malformed)
    }
}

impl Marker {
    /// For the leader of these partitions.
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

    /// The other way.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(
        told: wire::WriteMarkerRequest,
    ) -> Result<(Self, BTreeSet<PartitionId>), ApiError> {
        let read = || {
            let marker = Self {
                producer: read_producer(told.producer)?,
                epoch: read_epoch(told.epoch)?,
                commit: told.commit,
                coordinator_epoch: LeaderEpoch(told.coordinator_epoch),
            };
            Ok((marker, partitions(told.partitions)?))
        };
        read().map_err(malformed)
    }
}

/// Partitions in an answer to that.
#[must_use]
pub fn encode_partitions(all: &BTreeSet<PartitionId>) -> Vec<wire::PartitionList> {
    lists(all)
}

/// The other way.
///
/// # Errors
/// INVALID_REQUEST.
pub fn decode_partitions(all: Vec<wire::PartitionList>) -> Result<BTreeSet<PartitionId>, ApiError> {
    partitions(all).map_err(malformed)
}
