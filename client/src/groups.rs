//! Administration of consumer groups. Any node may be asked: one that does not coordinate the
//! group says so, and the next one is asked.

use crate::admin::missing;
use crate::backoff::Backoff;
use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::fencing::fenced_call;
use crate::{Admin, Client, ClientError, HostPort};
use futures::future::join_all;
use ottla_proto::{ApiError, uncovered_partition, v1};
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
            isolation: v1::IsolationLevel::ReadUncommitted.into(),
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

type CoverageOf<T> = fn(&T) -> Option<&v1::Coverage>;

/// All answers, or the first failure.
pub(crate) fn whole<T>(answers: Vec<Answer<T>>) -> Result<Vec<T>, ClientError> {
    answers.into_iter().map(|(_, answer)| answer).collect()
}

/// The responses and the nodes that failed, or an error if all did.
pub(crate) fn partial<T>(
    mut answers: Vec<Answer<T>>,
) -> Result<(Vec<T>, Vec<HostPort>), ClientError> {
    if answers.iter().any(|(_, it)| it.is_ok()) {
        return Ok(reached(answers));
    }
    // A node's own error explains more than the silence of another.
    answers.sort_by_key(|(_, it)| it.as_ref().is_err_and(|error| error.api().is_none()));
    Ok((whole(answers)?, Vec::new()))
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
    // Two nodes list a group whose coordinator has just moved.
    groups.dedup_by(|one, other| one.group == other.group);
    groups
}

impl Admin {
    /// Lists all consumer groups, sorted by name.
    ///
    /// # Errors
    ///
    /// Fails if the list would be incomplete, because a coordinator is unavailable.
    pub async fn list_groups(&self) -> Result<Vec<v1::ListedGroup>, ClientError> {
        let lists =
            self.list_completely(|| self.groups_by_node(), |it| it.coverage.as_ref()).await?;
        Ok(by_name(lists.into_iter().flat_map(|answer| answer.groups)))
    }

    /// Lists the consumer groups on reachable nodes. Use this to get a partial list during an
    /// outage.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn reachable_groups(&self) -> Result<Reached<v1::ListedGroup>, ClientError> {
        let (answers, silent) =
            self.list_partially(|| self.groups_by_node(), |it| it.coverage.as_ref()).await?;
        let found = by_name(answers.into_iter().flat_map(|answer| answer.groups));
        Ok(Reached { found, silent })
    }

    async fn groups_by_node(&self) -> Result<Vec<Answer<v1::ListGroupsResponse>>, ClientError> {
        let call = async |to: Connection, request| to.groups().list_groups(request).await;
        self.ask_every_node(v1::ListGroupsRequest {}, call).await
    }

    /// Repeats a listing until every node responds, and their lists cover all coordinators.
    pub(crate) async fn list_completely<
        T,
        F: Future<Output = Result<Vec<Answer<T>>, ClientError>>,
    >(
        &self,
        list: impl Fn() -> F,
        coverage: CoverageOf<T>,
    ) -> Result<Vec<T>, ClientError> {
        let is_final = |error: &ClientError| !error.is_retriable();
        whole(self.list_until(list, coverage, is_final).await?)
    }

    /// The same, but also returns the nodes that fail instead of waiting for them.
    pub(crate) async fn list_partially<
        T,
        F: Future<Output = Result<Vec<Answer<T>>, ClientError>>,
    >(
        &self,
        list: impl Fn() -> F,
        coverage: CoverageOf<T>,
    ) -> Result<(Vec<T>, Vec<HostPort>), ClientError> {
        partial(self.list_until(list, coverage, |_| true).await?)
    }

    /// Returns responses that are either complete or contain an error.
    async fn list_until<T, F: Future<Output = Result<Vec<Answer<T>>, ClientError>>>(
        &self,
        list: impl Fn() -> F,
        coverage: CoverageOf<T>,
        is_final: fn(&ClientError) -> bool,
    ) -> Result<Vec<Answer<T>>, ClientError> {
        let (deadline, mut backoff) = (self.client().deadline(), Backoff::default());
        loop {
            let answers = list().await?;
            let gap = uncovered_partition(answers.iter().flat_map(|(_, it)| it).map(coverage));
            match (answers.iter().find_map(|(_, it)| it.as_ref().err()), gap) {
                (None, None) => return Ok(answers),
                (Some(error), _) if is_final(error) || deadline.is_over() => return Ok(answers),
                (None, Some(index)) if deadline.is_over() => {
                    let message = format!("no node has listed the coordinators' partition {index}");
                    return Err(
                        ApiError::new(v1::ErrorReason::CoordinatorNotAvailable, message).into()
                    );
                }
                _ => {}
            }
            deadline.sleep(backoff.next()).await;
            // Leaves a node whose list of nodes is stale.
            let _best_effort = self.client().refresh_metadata(None, deadline).await;
        }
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
                let answer = self.client().pool().attempt(&endpoint, LIST_TIMEOUT, call).await;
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
        let call = fenced_call!(groups.commit_offsets(v1::CommitOffsetsRequest));
        self.ask("committing offsets", Asked::ToChange, request, call).await.map(drop)
    }

    /// Deletes a group and its offsets. The group must have no members.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP` or `GROUP_NOT_EMPTY`.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = v1::DeleteGroupRequest { group: group.to_owned(), fencing_token: None };
        let call = fenced_call!(groups.delete_group(v1::DeleteGroupRequest));
        self.ask("deleting the group", Asked::ToChange, request, call).await.map(drop)
    }
}
