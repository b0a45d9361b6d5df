//! Reassignment of partitions to other nodes: start, cancel, and progress.

use crate::admin::{Admin, missing, request_id};
use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::{ClientError, HostPort};
use ottla_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Response;

/// How long a leader may take to report the progress of its partitions' new replicas. After
/// that the progress is omitted.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of starting or cancelling reassignments.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reassigned {
    /// The topic with all its partitions. With `validate_only`, the state they would have.
    pub topic: v1::TopicMetadata,
    /// Indexes of the partitions whose reassignment changed.
    pub changed: Vec<u32>,
}

impl Admin {
    /// Starts moving partitions of a topic to other nodes.
    ///
    /// `partitions` maps each partition to its new replicas, with the preferred leader first. The
    /// call returns once the reassignment has started, and the partitions stay available
    /// throughout. [`Self::reassignments`] reports the progress.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC` or `INVALID_REPLICA_ASSIGNMENT`. A rejected
    /// request starts no reassignment.
    pub async fn reassign(
        &self,
        topic: &str,
        partitions: BTreeMap<u32, Vec<u64>>,
        validate_only: bool,
    ) -> Result<Reassigned, ClientError> {
        let of = |(partition, replicas)| v1::PartitionReplicas { partition, replicas };
        let partitions = partitions.into_iter().map(of).collect();
        let topic = topic.to_owned();
        let request = v1::ReassignPartitionsRequest {
            topic,
            partitions,
            validate_only,
            request_id: request_id(),
            consent: self.consent,
        };
        let call = async |to: Connection, request| to.topics().reassign_partitions(request).await;
        let answer =
            self.administer("reassigning partitions", Asked::ToChange, request, call).await?;
        let topic = answer.topic.ok_or_else(|| missing("topic"))?;
        Ok(Reassigned { topic, changed: answer.changed })
    }

    /// Cancels reassignments in progress and restores the previous replicas. If `partitions` is
    /// empty, cancels all of the topic's reassignments.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`, or `INVALID_REPLICA_ASSIGNMENT` if a partition
    /// already depends on a new replica. A rejected request cancels nothing.
    pub async fn cancel_reassignments(
        &self,
        topic: &str,
        partitions: Vec<u32>,
    ) -> Result<Reassigned, ClientError> {
        let (topic, request_id) = (topic.to_owned(), request_id());
        let request = v1::CancelReassignmentsRequest { topic, partitions, request_id };
        let call = async |to: Connection, request| to.topics().cancel_reassignments(request).await;
        let answer =
            self.administer("cancelling reassignments", Asked::ToChange, request, call).await?;
        let topic = answer.topic.ok_or_else(|| missing("topic"))?;
        Ok(Reassigned { topic, changed: answer.cancelled })
    }

    /// Lists the reassignments in progress for one topic, or for all topics if `topic` is `None`.
    ///
    /// Each leader is queried for the progress of the new replicas. Progress is omitted if the
    /// leader does not respond in time.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`, or if no node responds.
    pub async fn reassignments(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<v1::Reassignment>, ClientError> {
        let request = v1::ListReassignmentsRequest { topic: topic.map(str::to_owned) };
        let call = async |to: Connection, request| to.topics().list_reassignments(request).await;
        let answer =
            self.ask("listing reassignments", Asked::ToTell, request.clone(), call).await?;
        let mut all = answer.reassignments;
        if all.iter().any(|moving| moving.progress.is_empty()) {
            let leaders: BTreeSet<u64> = all.iter().filter_map(|moving| moving.leader_id).collect();
            let info = self.cluster_info().await?;
            for node in info.nodes.iter().filter(|node| leaders.contains(&node.node_id)) {
                if let Some(endpoint) = node.endpoint.as_ref().and_then(HostPort::from_wire) {
                    let view = self.reassignments_of(&endpoint, request.clone()).await;
                    fill_in(&mut all, view.unwrap_or_default());
                }
            }
        }
        Ok(all)
    }

    /// Starts a rebalance or a change of replication factor, and returns its plan.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REPLICA_ASSIGNMENT` if the necessary copies do not fit.
    pub async fn start_moves(
        &self,
        goal: v1::start_moves_request::Goal,
        validate_only: bool,
    ) -> Result<v1::StartMovesResponse, ClientError> {
        let request = v1::StartMovesRequest {
            goal: Some(goal),
            validate_only,
            request_id: request_id(),
            consent: self.consent,
        };
        let call = async |to: Connection, request| to.cluster().start_moves(request).await;
        self.administer("starting moves", Asked::ToChange, request, call).await
    }

    /// Returns the autopilot's settings, and the moves that are running, planned or blocked.
    ///
    /// # Errors
    ///
    /// Fails if no controller responds.
    pub async fn describe_autopilot(&self) -> Result<v1::DescribeAutopilotResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().describe_autopilot(request).await;
        self.ask("describing the autopilot", Asked::ToTell, v1::DescribeAutopilotRequest {}, call)
            .await
    }

    /// Changes the autopilot's settings.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `FEATURE_LEVEL_TOO_LOW`. A rejected request changes nothing.
    pub async fn alter_autopilot(
        &self,
        request: v1::AlterAutopilotRequest,
    ) -> Result<(), ClientError> {
        let request = v1::AlterAutopilotRequest { request_id: request_id(), ..request };
        let call = async |to: Connection, request| to.cluster().alter_autopilot(request).await;
        self.administer("changing the autopilot", Asked::ToChange, request, call).await.map(drop)
    }

    async fn reassignments_of(
        &self,
        leader: &HostPort,
        request: v1::ListReassignmentsRequest,
    ) -> Result<Vec<v1::Reassignment>, ClientError> {
        let request = with_timeout(request, PROGRESS_TIMEOUT);
        let call = |connection: Connection| async move {
            connection.topics().list_reassignments(request).await.map(Response::into_inner)
        };
        Ok(self.client().pool().attempt(leader, PROGRESS_TIMEOUT, call).await?.reassignments)
    }
}

fn fill_in(all: &mut [v1::Reassignment], view: Vec<v1::Reassignment>) {
    for known in all.iter_mut().filter(|moving| moving.progress.is_empty()) {
        let same = |seen: &&v1::Reassignment| {
            (&seen.topic, seen.partition) == (&known.topic, known.partition)
        };
        if let Some(seen) = view.iter().find(same) {
            known.progress.clone_from(&seen.progress);
            known.limit_bytes_per_second = seen.limit_bytes_per_second;
        }
    }
}
