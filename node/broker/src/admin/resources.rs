//! Lists the resources that have options.

use crate::group::ListGroups;
use crate::operation::{Call, Operation};
use crate::share::ListShareGroups;
use crate::{Catalog, NodeInfo};
use futures::future::try_join_all;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, Leader, LeaderEpoch, uncovered_partition};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Lists the nodes, and the topics and groups that the caller may describe.
pub struct ListConfigResources {
    /// Whether to list groups, which takes requests to every node.
    pub with_groups: bool,
}

pub struct ConfigResources {
    /// For the nodes.
    pub catalog: Catalog,
    pub topics: Vec<String>,
    pub groups: BTreeSet<String>,
}

impl Operation for ListConfigResources {
    type Response = ConfigResources;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let catalog = call.broker.catalog();
        let mut topics: Vec<String> = catalog.0.topic_ids.keys().cloned().collect();
        topics.retain(|name| call.context.can_see_topic(name));
        let mut requests = Vec::new();
        if self.with_groups {
            for node in catalog.nodes().filter(|node| !node.fenced) {
                requests.push(groups_of(call, node));
            }
        }
        let (groups, coverage): (Vec<_>, Vec<_>) =
            try_join_all(requests).await?.into_iter().unzip();
        let has_gap = |topic: usize| {
            uncovered_partition(coverage.iter().map(|it| it[topic].as_ref())).is_some()
        };
        if self.with_groups && (0..2).any(has_gap) {
            return Err(ApiError::new(
                ErrorReason::CoordinatorNotAvailable,
                "a coordinator has just moved",
            ));
        }
        let groups = groups.into_iter().flatten();
        let groups = groups.filter(|name| call.context.can_list_group(name)).collect();
        Ok(ConfigResources { catalog, topics, groups })
    }
}

/// Returns the consumer and share groups that a node coordinates. Other nodes include the groups
/// that are hidden from the caller.
async fn groups_of(
    call: Call<'_>,
    node: &NodeInfo,
) -> Result<(Vec<String>, [Option<v1::Coverage>; 2]), ApiError> {
    if node.node_id == call.broker.node_id {
        let (consumers, of_consumers) = call.run(ListGroups).await?;
        let (shares, of_shares) = call.run(ListShareGroups { measure: false }).await?;
        let shares = shares.into_iter().filter_map(|one| Some(one.group?.group));
        return Ok((
            consumers.keys().map(ToString::to_string).chain(shares).collect(),
            [of_consumers, of_shares].map(Some),
        ));
    }
    let (node_id, host, port) = (node.node_id, node.host.clone(), node.port);
    let peer = Leader { node_id, epoch: LeaderEpoch(0), host, port };
    let timeout = call.deadline.saturating_duration_since(Instant::now());
    let consumers = call.broker.peers.list_groups(&peer, v1::ListGroupsRequest {}, timeout);
    let shares = call.broker.peers.list_share_groups(&peer, v1::ListShareGroupsRequest {}, timeout);
    let (consumers, shares) = tokio::try_join!(consumers, shares).map_err(|error| {
        let message = format!("node {node_id} did not list its groups: {}", error.message);
        ApiError::new(ErrorReason::CoordinatorNotAvailable, message)
    })?;
    let coverage = [consumers.coverage, shares.coverage];
    let consumers = consumers.groups.into_iter().map(|one| one.group);
    Ok((consumers.chain(shares.groups.into_iter().map(|one| one.group)).collect(), coverage))
}
