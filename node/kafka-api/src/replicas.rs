//! Log directories, reassignments and elections. The controller validates changes, as it does for
//! `ottla topic`.

use super::errors::{code, code_and_message, failed};
use super::topics::partition_replicas;
use super::{
    Handler, deadline, group_by_topic, int32, node_number, offset_number, partition_index,
};
use ottla_access::{Operation, Resource};
use ottla_broker::admin::{DescribeLogDirs, ListAssignments, MoveReplicas};
use ottla_broker::{Catalog, Partition, Topic};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, NodeId, PartitionId, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

impl Handler {
    pub(super) async fn describe_log_dirs(
        &self,
        request: DescribeLogDirsRequest,
    ) -> DescribeLogDirsResponse {
        let (disks, local_logs) = match self.call(DescribeLogDirs).await {
            Ok(found) => found,
            Err(error) => {
                return DescribeLogDirsResponse { error_code: code(&error), ..Default::default() };
            }
        };
        let catalog = self.broker.catalog();
        let requested = request.topics.map(|topics| named(&catalog, topics));
        let mut logs: BTreeMap<(usize, String), Vec<LogDirPartition>> = BTreeMap::new();
        for log in local_logs {
            let Some(topic) = catalog.topic_by_id(log.id.topic) else { continue };
            if requested.as_ref().is_none_or(|requested| requested.contains(&log.id)) {
                logs.entry((log.directory, topic.name.clone())).or_default().push(
                    LogDirPartition {
                        index: int32(log.id.index),
                        size: offset_number(log.bytes),
                        offset_lag: offset_number(log.lag),
                        is_future: false,
                    },
                );
            }
        }
        let disks = disks.into_iter().enumerate();
        let results = disks.map(|(number, disk)| {
            let is_online = disk.state() == v1::DataDirectoryState::Online;
            let here = logs.extract_if(.., |(directory, _), _| *directory == number);
            let topic = |((_, name), partitions)| LogDirTopic { name, partitions };
            LogDir {
                error_code: if is_online { ErrorCode::None } else { ErrorCode::StorageError },
                log_dir: disk.path,
                topics: here.map(topic).collect(),
                total_bytes: disk.total_bytes.map_or(-1, offset_number),
                is_cordoned: false,
                usable_bytes: disk.free_bytes.map_or(-1, offset_number),
            }
        });
        DescribeLogDirsResponse { results: results.collect(), ..Default::default() }
    }

    pub(super) async fn elect_leaders(&self, request: ElectLeadersRequest) -> ElectLeadersResponse {
        let election = match request.election_type {
            0 => v1::ElectionType::Preferred,
            1 => v1::ElectionType::Unclean,
            _ => {
                let error_code = ErrorCode::InvalidRequest;
                return ElectLeadersResponse { error_code, ..Default::default() };
            }
        };
        let deadline = deadline(request.timeout_ms);
        let needs_election = |partition: &Partition| match election {
            v1::ElectionType::Unclean => partition.leader.is_none(),
            _ => partition.leader != partition.replicas.first().copied(),
        };
        let topics = match request.topic_partitions {
            Some(topics) => topics,
            None => match self.call(ListAssignments).await {
                Ok((catalog, topics)) => matching(&catalog, &topics, needs_election),
                Err(error) => {
                    return ElectLeadersResponse { error_code: code(&error), ..Default::default() };
                }
            },
        };
        let elect = async |topic: &str, index: i32| {
            let elect = v1::ElectLeaderRequest {
                topic: topic.to_owned(),
                partition: partition_index(index),
                election: election.into(),
                ..Default::default()
            };
            match self.call_until(elect, deadline).await {
                Ok(elected) if elected.changed => outcome(index, Ok(())),
                Ok(_) => PartitionOutcome {
                    error_code: ErrorCode::ElectionNotNeeded,
                    ..outcome(index, Ok(()))
                },
                Err(error) if error.reason == R::LeaderNotAvailable => PartitionOutcome {
                    error_code: match election {
                        v1::ElectionType::Unclean => ErrorCode::EligibleLeadersNotAvailable,
                        _ => ErrorCode::PreferredLeaderNotAvailable,
                    },
                    ..outcome(index, Err(error))
                },
                Err(error) => outcome(index, Err(error)),
            }
        };
        let mut results = Vec::new();
        for topic in topics {
            let mut partitions = Vec::new();
            for index in topic.partitions {
                partitions.push(elect(&topic.name, index).await);
            }
            results.push(TopicOutcomes { name: topic.name, partitions });
        }
        ElectLeadersResponse {
            error_code: self.alter_cluster_code(),
            results,
            ..Default::default()
        }
    }

    pub(super) async fn reassign_partitions(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let deadline = deadline(request.timeout_ms);
        let allow_replication_factor_change = request.allow_replication_factor_change;
        let mut responses = Vec::new();
        for topic in request.topics {
            let mut partitions = Vec::new();
            for ReassignablePartition { index, replicas } in topic.partitions {
                partitions.push(match replicas {
                    Some(replicas) => {
                        let request = v1::ReassignPartitionsRequest {
                            topic: topic.name.clone(),
                            partitions: vec![partition_replicas(index, replicas)],
                            ..Default::default()
                        };
                        let result = match allow_replication_factor_change {
                            true => self.call_until(request, deadline).await,
                            false => self.call_until(MoveReplicas(request), deadline).await,
                        };
                        outcome(index, result.map(drop))
                    }
                    None => self.cancel_reassignment(&topic.name, index, deadline).await,
                });
            }
            responses.push(TopicOutcomes { name: topic.name, partitions });
        }
        let error_code = self.alter_cluster_code();
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change,
            error_code,
            responses,
            ..Default::default()
        }
    }

    /// Kafka reports a missing permission for the whole request, as well as for each partition.
    fn alter_cluster_code(&self) -> ErrorCode {
        match self.context.rights(Resource::CLUSTER).has(Operation::Alter) {
            true => ErrorCode::None,
            false => ErrorCode::ClusterAuthorizationFailed,
        }
    }

    async fn cancel_reassignment(
        &self,
        topic: &str,
        index: i32,
        deadline: Instant,
    ) -> PartitionOutcome {
        let cancel = v1::CancelReassignmentsRequest {
            topic: topic.to_owned(),
            partitions: vec![partition_index(index)],
            ..Default::default()
        };
        match self.call_until(cancel, deadline).await {
            Ok(cancelled) if cancelled.cancelled.is_empty() => PartitionOutcome {
                error_code: ErrorCode::NoReassignmentInProgress,
                ..outcome(index, Ok(()))
            },
            cancelled => outcome(index, cancelled.map(drop)),
        }
    }

    pub(super) async fn list_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let (catalog, all) = match self.call(ListAssignments).await {
            Ok(found) => found,
            Err(error) => return failed!(ListPartitionReassignmentsResponse, error),
        };
        let moves = |partition: &Partition| partition.reassignment.is_some();
        let topics = request.topics.unwrap_or_else(|| matching(&catalog, &all, moves));
        let numbers = |nodes: &[NodeId]| nodes.iter().map(|id| node_number(*id)).collect();
        let reassigned = named(&catalog, topics).into_iter().filter_map(|id| {
            let partition = catalog.partition(id).filter(|partition| moves(partition))?;
            let reassigned = ReassignedPartition {
                index: int32(id.index),
                replicas: numbers(&partition.replicas),
                adding_replicas: numbers(&partition.adding()),
                removing_replicas: numbers(&partition.removing()),
            };
            Some((catalog.topic_by_id(id.topic)?.name.clone(), reassigned))
        });
        let topics = group_by_topic(reassigned)
            .map(|(name, partitions)| ReassignedTopic { name, partitions })
            .collect();
        ListPartitionReassignmentsResponse { topics, ..Default::default() }
    }
}

fn outcome(index: i32, result: Result<(), ApiError>) -> PartitionOutcome {
    let (error_code, error_message) = code_and_message(result.err());
    PartitionOutcome { index, error_code, error_message }
}

/// The named partitions that exist.
fn named(catalog: &Catalog, topics: Vec<DescribableTopic>) -> BTreeSet<PartitionId> {
    let ids = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .filter_map(|index| catalog.partition_id(&topic.name, partition_index(*index)))
    });
    ids.collect()
}

/// The partitions of `topics` that match.
fn matching(
    catalog: &Catalog,
    topics: &[Arc<Topic>],
    matches: impl Fn(&Partition) -> bool,
) -> Vec<DescribableTopic> {
    let topics = topics.iter().map(|topic| {
        let partitions =
            catalog.partitions_of(topic.id).filter(|(_, partition)| matches(partition));
        DescribableTopic {
            name: topic.name.clone(),
            partitions: partitions.map(|(id, _)| int32(id.index)).collect(),
        }
    });
    topics.filter(|topic| !topic.partitions.is_empty()).collect()
}
