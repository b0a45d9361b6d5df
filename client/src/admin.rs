//! Administration of topics and of the cluster itself. Any node accepts these calls.

use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::fencing::fenced_by_header;
use crate::{Client, ClientError, HostPort};
use bytes::Bytes;
use futures::future::join_all;
use ottla_proto::{RequestId, v1};
use std::collections::HashMap;
use std::time::Duration;
use tonic::{Response, Status};

/// How long one node may take to answer a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name: 1 to 249 characters from `[A-Za-z0-9._-]`.
    pub name: String,
    /// Number of partitions; 0 means the cluster's default.
    pub partitions: u32,
    /// Number of replicas per partition; 0 means the cluster's default.
    pub replication_factor: u32,
    /// Topic options such as `min.insync.replicas`.
    pub configs: HashMap<String, String>,
    /// Check the request without creating the topic.
    pub validate_only: bool,
}

impl NewTopic {
    /// Describes a topic with the given number of partitions and the cluster's defaults for
    /// everything else.
    pub fn new(name: impl Into<String>, partitions: u32) -> Self {
        Self { name: name.into(), partitions, ..Self::default() }
    }
}

/// A change to a topic's options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicChange {
    /// Options to set, such as `retention.ms`.
    pub set: HashMap<String, String>,
    /// Options to reset to their defaults.
    pub unset: Vec<String>,
    /// Check the request without changing anything.
    pub validate_only: bool,
}

/// The result of adding partitions to a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grown {
    /// The topic with all its partitions. With `validate_only`, the partitions it would have.
    pub topic: v1::TopicMetadata,
    /// Number of partitions added; they have the highest indexes. Zero if the topic already had the
    /// requested number.
    pub added: u32,
}

/// A topic with its partitions and options.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicDescription {
    /// The topic and its partitions.
    pub topic: v1::TopicMetadata,
    /// All options with their effective values, by name.
    pub options: Vec<v1::TopicOption>,
}

impl TopicDescription {
    /// The topic's `retention.ms`; `None` if it does not delete records by age.
    #[must_use]
    pub fn retention_ms(&self) -> Option<i64> {
        let value =
            |name: &str| self.options.iter().find(|it| it.name == name).map(|it| &*it.value);
        let deletes = value("cleanup.policy").is_some_and(|policy| policy.contains("delete"));
        value("retention.ms")?.parse().ok().filter(|ms| deletes && *ms >= 0)
    }
}

/// The type of a manual leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Elect the preferred replica, the first in the assignment, if it is in the ISR.
    Preferred,
    /// Elect any live replica if the partition has no leader. Acknowledged records that the replica
    /// does not have are lost.
    Unclean,
}

/// The result of a manual leader election.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Elected {
    /// The partition's current state.
    pub partition: v1::PartitionMetadata,
    /// Whether the leader changed. `false` if the requested replica was already the leader.
    pub changed: bool,
}

/// The result of probing one node from this client.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The node as registered in the cluster.
    pub node: v1::ClusterNode,
    /// The node's response, or the error if the probe failed.
    pub answer: Result<v1::GetClusterInfoResponse, ClientError>,
}

/// A new request id. The cluster executes the request once, however often this client sends
/// it.
pub(crate) fn request_id() -> Bytes {
    RequestId::random().to_wire().into()
}

/// The error for a response that lacks a required field.
pub(crate) fn missing(field: &str) -> ClientError {
    ClientError::UnexpectedAnswer(format!("{field} is missing"))
}

/// Manages topics, groups, users and nodes.
///
/// Requests are retried for up to `ClientOptions::request_timeout`. Methods that make several
/// requests, such as `delete_records` and `reassignments`, apply the timeout to each one.
#[derive(Clone, Debug)]
pub struct Admin {
    client: Client,
    pub(crate) consent: bool,
}

impl Client {
    /// Returns a handle for admin operations.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { client: self.clone(), consent: false }
    }
}

impl Admin {
    /// Returns a handle whose changes may delete copies of records, or move the keys of a compacted
    /// topic or an ordered queue. Otherwise they fail with `CONSENT_REQUIRED`, which describes the
    /// consequence.
    #[must_use]
    pub fn with_consent(&self) -> Self {
        Self { consent: true, ..self.clone() }
    }

    /// Creates a topic. Returns once the node that handled the request has applied the change.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `TOPIC_ALREADY_EXISTS`. An indefinite error means that the
    /// client retried until the timeout, and the topic may have been created.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<v1::TopicMetadata, ClientError> {
        self.create_assigned_topic(topic, Vec::new()).await
    }

    /// Creates a topic with the given replicas for each partition, the preferred leader first. The
    /// topic's `partitions` and `replication_factor` must be 0.
    ///
    /// # Errors
    ///
    /// As [`create_topic`](Self::create_topic).
    pub async fn create_assigned_topic(
        &self,
        topic: NewTopic,
        replicas: Vec<Vec<u64>>,
    ) -> Result<v1::TopicMetadata, ClientError> {
        let assign = |(partition, replicas)| v1::PartitionReplicas { partition, replicas };
        let request = v1::CreateTopicRequest {
            name: topic.name,
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic.configs,
            validate_only: topic.validate_only,
            request_id: request_id(),
            assignments: (0..).zip(replicas).map(assign).collect(),
        };
        let call = async |to: Connection, request| to.topics().create_topic(request).await;
        let answer = self.administer("creating the topic", Asked::ToChange, request, call).await?;
        answer.topic.ok_or_else(|| missing("topic"))
    }

    /// Deletes a topic. [`Self::restore_topic`] undoes that during the grace period.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        let request = v1::DeleteTopicRequest { name: name.to_owned(), request_id: request_id() };
        let call = async |to: Connection, request| to.topics().delete_topic(request).await;
        self.administer("deleting the topic", Asked::ToChange, request, call).await.map(drop)
    }

    /// Sets or resets options of a topic, and returns the updated topic.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC` or `INVALID_CONFIG`. A rejected request changes
    /// nothing.
    pub async fn alter_topic(
        &self,
        name: &str,
        change: TopicChange,
    ) -> Result<v1::TopicMetadata, ClientError> {
        let request = v1::AlterTopicConfigRequest {
            name: name.to_owned(),
            set: change.set,
            unset: change.unset,
            validate_only: change.validate_only,
            request_id: request_id(),
            consent: self.consent,
        };
        let call = async |to: Connection, request| to.topics().alter_topic_config(request).await;
        let answer = self.administer("altering the topic", Asked::ToChange, request, call).await?;
        answer.topic.ok_or_else(|| missing("topic"))
    }

    /// Increases a topic's partition count to `partitions`.
    ///
    /// Running producers and consumers of the whole topic discover the new partitions
    /// automatically. Keys may map to different partitions afterwards, because the mapping depends
    /// on the partition count.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`, or `INVALID_PARTITIONS` if the topic already
    /// has more partitions. A rejected request changes nothing.
    pub async fn create_partitions(
        &self,
        name: &str,
        partitions: u32,
        validate_only: bool,
    ) -> Result<Grown, ClientError> {
        let name = name.to_owned();
        let request_id = request_id();
        let request = v1::CreatePartitionsRequest {
            name,
            partitions,
            validate_only,
            request_id,
            consent: self.consent,
            ..Default::default()
        };
        let call = async |to: Connection, request| to.topics().create_partitions(request).await;
        let answer = self.administer("adding partitions", Asked::ToChange, request, call).await?;
        let topic = answer.topic.ok_or_else(|| missing("topic"))?;
        Ok(Grown { topic, added: answer.added })
    }

    /// Elects a partition's preferred replica as leader. An unclean election instead elects any
    /// live replica if the partition has no leader.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_PARTITION`, or `LEADER_NOT_AVAILABLE` if no eligible
    /// replica is available.
    pub async fn elect_leader(
        &self,
        topic: &str,
        partition: u32,
        election: Election,
    ) -> Result<Elected, ClientError> {
        let election = match election {
            Election::Preferred => v1::ElectionType::Preferred,
            Election::Unclean => v1::ElectionType::Unclean,
        };
        let (topic, election) = (topic.to_owned(), election.into());
        let request_id = request_id();
        let request = v1::ElectLeaderRequest { topic, partition, election, request_id };
        let call = async |to: Connection, request| to.topics().elect_leader(request).await;
        let answer = self.administer("electing the leader", Asked::ToChange, request, call).await?;
        let partition = answer.partition.ok_or_else(|| missing("partition"))?;
        Ok(Elected { partition, changed: answer.changed })
    }

    /// Deletes a partition's records below the offset `before`, or all committed records if it is
    /// `None`. Returns the log start offset that every in-sync replica has reached.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`, or `OFFSET_OUT_OF_RANGE` if `before` is above
    /// the high watermark.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: u32,
        before: Option<u64>,
    ) -> Result<u64, ClientError> {
        self.client.delete_records(topic, partition, before).await
    }

    /// Lists all topics, sorted by name.
    ///
    /// # Errors
    ///
    /// Fails if no node can serve the request in time.
    pub async fn list_topics(&self) -> Result<Vec<v1::TopicSummary>, ClientError> {
        self.topics(v1::ListTopicsRequest::default()).await
    }

    /// Lists all topics with their options, and the cluster's defaults. Nodes before 0.5 omit both.
    ///
    /// # Errors
    ///
    /// Fails if no node can serve the request in time.
    pub async fn list_topic_configs(&self) -> Result<v1::ListTopicsResponse, ClientError> {
        let call = async |to: Connection, request| to.topics().list_topics(request).await;
        self.ask(
            "listing topics",
            Asked::ToTell,
            v1::ListTopicsRequest { local: false, with_configs: true },
            call,
        )
        .await
    }

    /// Lists the topics known to the first node that responds. The result may be stale.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn local_topics(&self) -> Result<Vec<v1::TopicSummary>, ClientError> {
        self.topics(v1::ListTopicsRequest { local: true, with_configs: false }).await
    }

    async fn topics(
        &self,
        request: v1::ListTopicsRequest,
    ) -> Result<Vec<v1::TopicSummary>, ClientError> {
        let call = async |to: Connection, request| to.topics().list_topics(request).await;
        let mut topics = self.ask("listing topics", Asked::ToTell, request, call).await?.topics;
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Returns a topic's partitions and options.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` if the topic does not exist.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, ClientError> {
        self.topic(v1::DescribeTopicRequest { name: name.to_owned(), local: false }).await
    }

    /// Describes a topic as known to the first node that responds. The result may be stale.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` if that node does not know the topic.
    pub async fn local_topic(&self, name: &str) -> Result<TopicDescription, ClientError> {
        self.topic(v1::DescribeTopicRequest { name: name.to_owned(), local: true }).await
    }

    async fn topic(
        &self,
        request: v1::DescribeTopicRequest,
    ) -> Result<TopicDescription, ClientError> {
        let call = async |to: Connection, request| to.topics().describe_topic(request).await;
        let answer = self.ask("describing the topic", Asked::ToTell, request, call).await?;
        let topic = answer.topic.ok_or_else(|| missing("topic"))?;
        Ok(TopicDescription { topic, options: answer.options })
    }

    /// Returns the cluster's nodes and the given topics with their leaders. Returns all topics if
    /// `topics` is empty.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn metadata(&self, topics: &[String]) -> Result<v1::ClusterMetadata, ClientError> {
        let request = v1::GetMetadataRequest { topics: topics.to_vec() };
        let call = async |to: Connection, request| to.metadata().get_metadata(request).await;
        let answer = self.ask("reading metadata", Asked::ToTell, request, call).await?;
        answer.metadata.ok_or_else(|| missing("metadata"))
    }

    /// Returns the state of the cluster. This read is linearizable.
    ///
    /// # Errors
    ///
    /// Fails if no responding node can reach a majority of the metadata quorum.
    pub async fn cluster_info(&self) -> Result<v1::GetClusterInfoResponse, ClientError> {
        self.info(v1::GetClusterInfoRequest { local: false }).await
    }

    /// Returns the state of the cluster as known to the first node that responds. The result may be
    /// stale.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn local_cluster_info(&self) -> Result<v1::GetClusterInfoResponse, ClientError> {
        self.info(v1::GetClusterInfoRequest { local: true }).await
    }

    async fn info(
        &self,
        request: v1::GetClusterInfoRequest,
    ) -> Result<v1::GetClusterInfoResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().get_cluster_info(request).await;
        self.ask("reading the state of the cluster", Asked::ToTell, request, call).await
    }

    /// Returns the cluster's current health problems.
    ///
    /// # Errors
    ///
    /// Fails if no responding node can reach a majority of the metadata quorum.
    pub async fn cluster_health(&self) -> Result<v1::GetClusterHealthResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().get_cluster_health(request).await;
        let request = v1::GetClusterHealthRequest {};
        self.ask("reading the health of the cluster", Asked::ToTell, request, call).await
    }

    /// Returns the state of the metadata quorum as reported by its leader.
    ///
    /// # Errors
    ///
    /// Fails if the quorum has no leader.
    pub async fn describe_quorum(&self) -> Result<v1::DescribeQuorumResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().describe_quorum(request).await;
        let request = v1::DescribeQuorumRequest {};
        self.ask("reading the quorum", Asked::ToTell, request, call).await
    }

    /// Promotes a learner in the metadata quorum to a voter.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_NODE`. `LEARNER_BEHIND`, `TOO_FEW_VOTERS` and
    /// `MEMBERSHIP_CHANGE_RUNNING` are retried, and returned only if they persist until the
    /// timeout.
    pub async fn add_voter(&self, node_id: u64) -> Result<v1::AddVoterResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().add_voter(request).await;
        // Idempotent, so it needs no request id.
        self.administer("adding the voter", Asked::ToChange, v1::AddVoterRequest { node_id }, call)
            .await
    }

    /// Permanently removes a node from the cluster.
    ///
    /// With `force`, a dead node that still has replicas loses its vote and has its disk retired
    /// immediately. It stays registered until the replicas have moved.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `NODE_IN_USE` if the node still has replicas.
    pub async fn remove_node(
        &self,
        node_id: u64,
        force: bool,
    ) -> Result<v1::RemoveNodeResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().remove_node(request).await;
        let request = v1::RemoveNodeRequest { node_id, force };
        // Idempotent, so it needs no request id.
        self.administer("removing the node", Asked::ToChange, request, call).await
    }

    /// Retires the data directory of a stopped node, so that the node can rejoin with an empty one.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `NODE_IN_USE` if the node is running.
    pub async fn replace_disk(&self, node_id: u64) -> Result<v1::ReplaceDiskResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().replace_disk(request).await;
        // Idempotent, so it needs no request id.
        let request = v1::ReplaceDiskRequest { node_id };
        self.administer("retiring the disk", Asked::ToChange, request, call).await
    }

    /// Starts moving all replicas off a node, or stops doing so if `cancel` is set.
    ///
    /// Returns once the drain has started. [`Self::cluster_info`] reports how many replicas remain.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_NODE`, or `INVALID_REPLICATION_FACTOR` if too few nodes
    /// would remain.
    pub async fn drain_node(
        &self,
        node_id: u64,
        cancel: bool,
    ) -> Result<v1::DrainNodeResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().drain_node(request).await;
        let request = v1::DrainNodeRequest { node_id, cancel, request_id: request_id() };
        self.administer("draining the node", Asked::ToChange, request, call).await
    }

    /// Raises the cluster's feature level. If `level` is `None`, uses the highest level that the
    /// controller's release supports.
    ///
    /// # Errors
    ///
    /// Fails with `UNSUPPORTED_FEATURE_LEVEL`, listing the nodes whose release does not support the
    /// level.
    pub async fn upgrade_features(
        &self,
        level: Option<u32>,
    ) -> Result<v1::UpgradeFeaturesResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().upgrade_features(request).await;
        let (level, request_id) = (level.unwrap_or(0), request_id());
        let request = v1::UpgradeFeaturesRequest { level, request_id };
        self.administer("raising the feature level", Asked::ToChange, request, call).await
    }

    /// Checks concurrently whether each of the given nodes responds to this client.
    pub async fn probe(&self, nodes: Vec<v1::ClusterNode>) -> Vec<Probe> {
        join_all(nodes.into_iter().map(|node| async {
            let endpoint = node.endpoint.as_ref().and_then(HostPort::from_wire);
            let answer = match endpoint {
                Some(endpoint) => self.probe_endpoint(&endpoint).await,
                None => Err(ClientError::UnexpectedAnswer(format!(
                    "the cluster has no address for node {}",
                    node.node_id
                ))),
            };
            Probe { node, answer }
        }))
        .await
    }

    async fn probe_endpoint(
        &self,
        endpoint: &HostPort,
    ) -> Result<v1::GetClusterInfoResponse, ClientError> {
        let request = with_timeout(v1::GetClusterInfoRequest { local: true }, PROBE_TIMEOUT);
        let call = |connection: Connection| async move {
            connection.cluster().get_cluster_info(request).await.map(Response::into_inner)
        };
        self.client.pool().attempt(endpoint, PROBE_TIMEOUT, call).await
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) async fn ask<Q, A, F>(
        &self,
        what: &str,
        asked: Asked,
        request: Q,
        call: impl Fn(Connection, tonic::Request<Q>) -> F + Sync,
    ) -> Result<A, ClientError>
    where
        Q: Clone + Sync,
        A: Send + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let deadline = self.client.deadline();
        self.client
            .ask_any(what, deadline, asked, |connection, timeout| {
                let answer = call(connection, with_timeout(request.clone(), timeout));
                async move { answer.await.map(|response| Ok(response.into_inner())) }
            })
            .await
    }

    /// The same for a change that the controller fences.
    pub(crate) async fn administer<Q, A, F>(
        &self,
        what: &str,
        asked: Asked,
        request: Q,
        call: impl Fn(Connection, tonic::Request<Q>) -> F + Sync,
    ) -> Result<A, ClientError>
    where
        Q: Clone + Send + Sync,
        A: Send + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let call = &call;
        self.ask(what, asked, request, |connection: Connection, request| {
            fenced_by_header(request, move |request| call(connection.clone(), request))
        })
        .await
    }
}
