//! Administration of consumer groups. Any node may be asked: one that does not coordinate the
//! group says so, and the next one is asked.

use crate::admin::missing;
use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::{Admin, Client, ClientError, HostPort};
use futures::future::join_all;
use ottla_proto::v1;
use std::time::Duration;
use tonic::{Response, Status};

/// How long one node may take to list what it coordinates.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A reader's lag in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The high watermark: all records below this offset are committed.
    pub end: u64,
    /// Number of offsets from the next record to `end`, or 0 if there is no next record. The
    /// reader's position can be below `end` even then, if compaction or retention removed the
    /// records in between.
    pub records: u64,
    /// When the next record was written according to its batch, in milliseconds since the Unix
    /// epoch. `None` if there is no next record.
    pub oldest_ms: Option<i64>,
}

/// A possibly partial listing, collected from the nodes that responded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reached<T> {
    /// The entries, sorted by name.
    pub found: Vec<T>,
    /// The nodes whose request failed or timed out. The groups they coordinate are missing from
    /// `found`.
    pub silent: Vec<HostPort>,
}

impl Client {
    /// Returns the lag of a reader whose next offset is `offset`.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` or `UNKNOWN_PARTITION`, or if no leader responds in time.
    pub async fn lag(&self, topic: &str, partition: u32, offset: u64) -> Result<Lag, ClientError> {
        let request = v1::ListOffsetsRequest {
            topic: topic.to_owned(),
            partition,
            position: v1::OffsetPosition::Offset.into(),
            offset,
            ..Default::default()
        };
        let v1::ListOffsetsResponse { high_watermark, offset: next, timestamp_ms, .. } =
            self.list_offsets("finding the lag", request).await?;
        let end = high_watermark.ok_or_else(|| missing("high watermark"))?;
        let records = timestamp_ms.map_or(0, |_| end.saturating_sub(next));
        Ok(Lag { end, records, oldest_ms: timestamp_ms })
    }
}

/// A node, and what it said.
pub(crate) type Answer<T> = (HostPort, Result<T, ClientError>);

/// All answers, or the first failure.
pub(crate) fn whole<T>(answers: Vec<Answer<T>>) -> Result<Vec<T>, ClientError> {
    answers.into_iter().map(|(_, answer)| answer).collect()
}

/// The answers that came, and who gave none.
pub(crate) fn reached<T>(answers: Vec<Answer<T>>) -> (Vec<T>, Vec<HostPort>) {
    let (mut came, mut silent) = (Vec::new(), Vec::new());
    for (node, answer) in answers {
        match answer {
            Ok(answer) => came.push(answer),
            Err(_) => silent.push(node),
        }
    }
    (came, silent)
}

fn by_name(groups: impl Iterator<Item = v1::ListedGroup>) -> Vec<v1::ListedGroup> {
    let mut groups: Vec<_> = groups.collect();
    groups.sort_by(|one, other| one.group.cmp(&other.group));
    groups
}

impl Admin {
    /// Lists all consumer groups, sorted by name.
    ///
    /// # Errors
    ///
    /// Fails if any unfenced node is unreachable, because the list would be incomplete. Fenced
    /// nodes coordinate no groups and are not queried.
    pub async fn list_groups(&self) -> Result<Vec<v1::ListedGroup>, ClientError> {
        let answers = self.groups_by_node().await?;
        Ok(by_name(whole(answers)?.into_iter().flat_map(|answer| answer.groups)))
    }

    /// Lists the consumer groups on reachable nodes. Use this to get a partial list during an
    /// outage.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn reachable_groups(&self) -> Result<Reached<v1::ListedGroup>, ClientError> {
        let (answers, silent) = reached(self.groups_by_node().await?);
        let found = by_name(answers.into_iter().flat_map(|answer| answer.groups));
        Ok(Reached { found, silent })
    }

    async fn groups_by_node(&self) -> Result<Vec<Answer<v1::ListGroupsResponse>>, ClientError> {
        let call = async |to: Connection, request| to.groups().list_groups(request).await;
        self.ask_every_node(v1::ListGroupsRequest {}, call).await
    }

    /// Asks every node that coordinates anything.
    pub(crate) async fn ask_every_node<Q: Clone, T, F>(
        &self,
        request: Q,
        call: impl Fn(Connection, tonic::Request<Q>) -> F,
    ) -> Result<Vec<Answer<T>>, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        // Everybody may ask for this. An empty name stands for no topic.
        let nodes = v1::GetMetadataRequest { topics: vec![String::new()] };
        let metadata = async |to: Connection, request| to.metadata().get_metadata(request).await;
        let answer = self.ask("reading the nodes", Asked::ToTell, nodes, metadata).await?;
        let nodes = answer.metadata.unwrap_or_default().nodes;
        let endpoints =
            nodes.iter().filter(|node| !node.fenced).filter_map(|n| n.endpoint.as_ref());
        let endpoints: Vec<HostPort> = endpoints.filter_map(HostPort::from_wire).collect();
        let ask = |endpoint: HostPort| {
            let (call, request) = (&call, with_timeout(request.clone(), LIST_TIMEOUT));
            async move {
                let call = |connection| call(connection, request);
                let answer = self.client().attempt(&endpoint, LIST_TIMEOUT, call).await;
                (endpoint, answer.map(Response::into_inner))
            }
        };
        Ok(join_all(endpoints.into_iter().map(ask)).await)
    }

    /// Returns a group's members, their assignments and the committed offsets.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP`.
    pub async fn describe_group(
        &self,
        group: &str,
    ) -> Result<v1::DescribeGroupResponse, ClientError> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        let call = async |to: Connection, request| to.groups().describe_group(request).await;
        self.ask("describing the group", Asked::ToTell, request, call).await
    }

    /// Atomically sets committed offsets for a group that has no members. Creates the group if it
    /// does not exist.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `GROUP_NOT_EMPTY` or `UNKNOWN_PARTITION`.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: Vec<v1::OffsetCommit>,
    ) -> Result<(), ClientError> {
        let group = group.to_owned();
        let request = v1::CommitOffsetsRequest { group, offsets, ..Default::default() };
        let call = async |to: Connection, request| to.groups().commit_offsets(request).await;
        // Idempotent, so it needs no request id.
        self.ask("committing offsets", Asked::ToChange, request, call).await.map(drop)
    }

    /// Deletes a group and its offsets. The group must have no members.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP` or `GROUP_NOT_EMPTY`.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = v1::DeleteGroupRequest { group: group.to_owned() };
        let call = async |to: Connection, request| to.groups().delete_group(request).await;
        self.ask("deleting the group", Asked::ToChange, request, call).await.map(drop)
    }
}
