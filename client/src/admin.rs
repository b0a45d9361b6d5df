//! Administration of topics and of the cluster itself. Any node accepts these calls.

use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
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
    /// Its name: 1 to 249 of `[A-Za-z0-9._-]`.
    pub name: String,
    /// Number of partitions; 0 means the cluster's default.
    pub partitions: u32,
    /// Replicas of each partition; 0 means the cluster's default.
    pub replication_factor: u32,
    /// Topic options such as `min.insync.replicas`.
    pub configs: HashMap<String, String>,
    /// Check the request without creating the topic.
    pub validate_only: bool,
}

impl NewTopic {
    /// A topic with so many partitions, and everything else as the cluster has it by default.
    pub fn new(name: impl Into<String>, partitions: u32) -> Self {
        Self { name: name.into(), partitions, ..Self::default() }
    }
}

/// A change of a topic's options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicChange {
    /// Options to set, such as `retention.ms`.
    pub set: HashMap<String, String>,
    /// Options to reset to their defaults.
    pub unset: Vec<String>,
    /// Check the request without changing anything.
    pub validate_only: bool,
}

/// A topic after partitions were added.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grown {
    /// The topic with all its partitions: the actual ones, or those it would have if the
    /// request was only validated.
    pub topic: v1::TopicMetadata,
    /// Number of new partitions, which are the last ones. 0 if the topic already had as many.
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

/// Which replicas may lead after a manual election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica of the assignment, if it is in the ISR.
    Preferred,
    /// Any live replica if there is no leader. Acknowledged records that it lacks are lost.
    Unclean,
}

/// A partition after a manual election.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Elected {
    /// The partition's current state.
    pub partition: v1::PartitionMetadata,
    /// Whether the leader changed. False if the right replica was leading already.
    pub changed: bool,
}

/// A node of the cluster, and whether it answers this client.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The node, as the rest of the cluster knows it.
    pub node: v1::ClusterNode,
    /// The node's answer, or the reason why there is none.
    pub answer: Result<v1::GetClusterInfoResponse, ClientError>,
}

/// A new request id. The cluster executes the request once, however often this client sends
/// it.
pub(crate) fn request_id() -> Bytes {
    RequestId::random().to_wire().into()
}

/// The error for a response that lacks a required field.
pub(crate) fn missing(field: &str) -> ClientError {
    ClientError::UnexpectedAnswer(format!("no {field} in it"))
}

/// Administration of topics and the cluster. Every call takes at most
/// `ClientOptions::request_timeout`.
#[derive(Clone, Debug)]
pub struct Admin {
    client: Client,
}

impl Client {
    /// Administration of topics and the cluster.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { client: self.clone() }
    }
}

impl Admin {
    /// Creates a topic. Returns once the node that took the call has applied it.
    ///
    /// # Errors
    ///
    /// Such as TOPIC_ALREADY_EXISTS. After an indefinite error the topic may have been
    /// created; the client has retried until the timeout.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<v1::TopicMetadata, ClientError> {
        let request = v1::CreateTopicRequest {
            name: topic.name,
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic.configs,
            validate_only: topic.validate_only,
            request_id: request_id(),
            ..Default::default()
        };
        let call = async |to: Connection, request| to.topics().create_topic(request).await;
        let answer = self.ask("creating the topic", Asked::ToChange, request, call).await?;
        answer.topic.ok_or_else(|| missing("topic"))
    }

    /// Deletes a topic and all its records.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_TOPIC.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        let request = v1::DeleteTopicRequest { name: name.to_owned(), request_id: request_id() };
        let call = async |to: Connection, request| to.topics().delete_topic(request).await;
        self.ask("deleting the topic", Asked::ToChange, request, call).await.map(drop)
    }

    /// Sets some options of a topic and resets others to their defaults. Returns the changed
    /// topic.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_TOPIC or INVALID_CONFIG. Nothing is changed then.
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
        };
        let call = async |to: Connection, request| to.topics().alter_topic_config(request).await;
        let answer = self.ask("altering the topic", Asked::ToChange, request, call).await?;
        answer.topic.ok_or_else(|| missing("topic"))
    }

    /// Adds partitions to a topic, up to `partitions` in all. Running producers and
    /// whole-topic readers find them by themselves. Keys may move to other partitions, because
    /// the partition of a key depends on the number of partitions.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_TOPIC, or INVALID_PARTITIONS if the topic has more already. Nothing is
    /// changed then.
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
            ..Default::default()
        };
        let call = async |to: Connection, request| to.topics().create_partitions(request).await;
        let answer = self.ask("adding partitions", Asked::ToChange, request, call).await?;
        let topic = answer.topic.ok_or_else(|| missing("topic"))?;
        Ok(Grown { topic, added: answer.added })
    }

    /// Makes a partition's preferred replica its leader, or, in an unclean election, any live
    /// replica if there is no leader.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_PARTITION, or LEADER_NOT_AVAILABLE if no such replica can lead now.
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
        let answer = self.ask("electing the leader", Asked::ToChange, request, call).await?;
        let partition = answer.partition.ok_or_else(|| missing("partition"))?;
        Ok(Elected { partition, changed: answer.changed })
    }

    /// Deletes a partition's records below an offset, or all committed ones (`None`). Returns
    /// the log start offset that every in-sync replica has reached.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_TOPIC, or OFFSET_OUT_OF_RANGE above the high watermark.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: u32,
        before: Option<u64>,
    ) -> Result<u64, ClientError> {
        self.client.delete_records(topic, partition, before).await
    }

    /// All topics, by name.
    ///
    /// # Errors
    ///
    /// No node answers.
    pub async fn list_topics(&self) -> Result<Vec<v1::TopicSummary>, ClientError> {
        self.topics(v1::ListTopicsRequest { local: false }).await
    }

    /// All topics as known to the first node that answers, so possibly stale.
    ///
    /// # Errors
    ///
    /// No node answers.
    pub async fn local_topics(&self) -> Result<Vec<v1::TopicSummary>, ClientError> {
        self.topics(v1::ListTopicsRequest { local: true }).await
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

    /// One topic with its partitions and options.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, ClientError> {
        self.topic(v1::DescribeTopicRequest { name: name.to_owned(), local: false }).await
    }

    /// One topic as known to the first node that answers, so possibly stale.
    ///
    /// # Errors
    ///
    /// UNKNOWN_TOPIC.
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

    /// The nodes, and the named topics with their leaders. All topics if none is named.
    ///
    /// # Errors
    ///
    /// No node answers.
    pub async fn metadata(&self, topics: &[String]) -> Result<v1::ClusterMetadata, ClientError> {
        let request = v1::GetMetadataRequest { topics: topics.to_vec() };
        let call = async |to: Connection, request| to.metadata().get_metadata(request).await;
        let answer = self.ask("reading metadata", Asked::ToTell, request, call).await?;
        answer.metadata.ok_or_else(|| missing("metadata"))
    }

    /// The state of the cluster. This read is linearizable.
    ///
    /// # Errors
    ///
    /// No node answers that reaches a majority of the metadata quorum.
    pub async fn cluster_info(&self) -> Result<v1::GetClusterInfoResponse, ClientError> {
        self.info(v1::GetClusterInfoRequest { local: false }).await
    }

    /// The cluster as seen by the first node that answers, so possibly stale.
    ///
    /// # Errors
    ///
    /// No node answers.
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

    /// The cluster's current problems.
    ///
    /// # Errors
    ///
    /// No node answers that reaches a majority of the metadata quorum.
    pub async fn cluster_health(&self) -> Result<v1::GetClusterHealthResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().get_cluster_health(request).await;
        let request = v1::GetClusterHealthRequest {};
        self.ask("reading the health of the cluster", Asked::ToTell, request, call).await
    }

    /// The metadata quorum as its leader sees it.
    ///
    /// # Errors
    ///
    /// The quorum has no leader.
    pub async fn describe_quorum(&self) -> Result<v1::DescribeQuorumResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().describe_quorum(request).await;
        let request = v1::DescribeQuorumRequest {};
        self.ask("reading the quorum", Asked::ToTell, request, call).await
    }

    /// Gives a learner of the metadata quorum a vote.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_NODE. LEARNER_BEHIND, TOO_FEW_VOTERS and MEMBERSHIP_CHANGE_RUNNING only
    /// if they lasted until the timeout.
    pub async fn add_voter(&self, node_id: u64) -> Result<v1::AddVoterResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().add_voter(request).await;
        // Idempotent, so it needs no request id.
        self.ask("adding the voter", Asked::ToChange, v1::AddVoterRequest { node_id }, call).await
    }

    /// Removes a node from the cluster for good. With `force`, a dead node that still has
    /// replicas loses its vote and its disk at once, and stays registered until they are
    /// moved.
    ///
    /// # Errors
    ///
    /// Such as NODE_IN_USE while it has replicas.
    pub async fn remove_node(
        &self,
        node_id: u64,
        force: bool,
    ) -> Result<v1::RemoveNodeResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().remove_node(request).await;
        let request = v1::RemoveNodeRequest { node_id, force };
        // Idempotent, so it needs no request id.
        self.ask("removing the node", Asked::ToChange, request, call).await
    }

    /// Retires the data directory of a stopped node, so that it can return with a blank one.
    ///
    /// # Errors
    ///
    /// Such as NODE_IN_USE while it runs.
    pub async fn replace_disk(&self, node_id: u64) -> Result<v1::ReplaceDiskResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().replace_disk(request).await;
        // Idempotent, so it needs no request id.
        let request = v1::ReplaceDiskRequest { node_id };
        self.ask("giving up the disk", Asked::ToChange, request, call).await
    }

    /// Starts moving all replicas away from a node, or stops that with `cancel`. Returns once
    /// it has begun; [`Self::cluster_info`] shows how many replicas are left.
    ///
    /// # Errors
    ///
    /// Such as UNKNOWN_NODE, or INVALID_REPLICATION_FACTOR if too few nodes would be left.
    pub async fn drain_node(
        &self,
        node_id: u64,
        cancel: bool,
    ) -> Result<v1::DrainNodeResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().drain_node(request).await;
        let request = v1::DrainNodeRequest { node_id, cancel, request_id: request_id() };
        self.ask("draining the node", Asked::ToChange, request, call).await
    }

    /// Raises the cluster's feature level, by default (`None`) to the newest that the
    /// controller's release supports.
    ///
    /// # Errors
    ///
    /// UNSUPPORTED_FEATURE_LEVEL, with the nodes whose release does not support it.
    pub async fn upgrade_features(
        &self,
        level: Option<u32>,
    ) -> Result<v1::UpgradeFeaturesResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().upgrade_features(request).await;
        let (level, request_id) = (level.unwrap_or(0), request_id());
        let request = v1::UpgradeFeaturesRequest { level, request_id };
        self.ask("raising the feature level", Asked::ToChange, request, call).await
    }

    /// Asks all these nodes in parallel whether they are up.
    pub async fn probe(&self, nodes: Vec<v1::ClusterNode>) -> Vec<Probe> {
        join_all(nodes.into_iter().map(|node| async {
            let endpoint = node.endpoint.as_ref().and_then(HostPort::from_wire);
            let answer = match endpoint {
                Some(endpoint) => self.probe_endpoint(&endpoint).await,
                None => Err(ClientError::UnexpectedAnswer(format!(
                    "the cluster knows no address of node {}",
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
        self.client.attempt(endpoint, PROBE_TIMEOUT, call).await
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) async fn ask<Q, A, F>(
        &self,
        what: &str,
        asked: Asked,
        request: Q,
        call: impl Fn(Connection, tonic::Request<Q>) -> F,
    ) -> Result<A, ClientError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let deadline = self.client.deadline();
        self.client
            .ask_any(what, deadline, asked, |connection, timeout| {
                let answer = call(connection, with_timeout(request.clone(), timeout));
                async move { answer.await.map(|response| Ok(response.into_inner())) }
            })
            .await
    }
}
