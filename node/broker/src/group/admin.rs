//! Lists, describes and deletes groups.

use super::{CoordinatorError, Lag, classic, coordinate, messages};
use crate::listing::list_partitions;
use crate::operation::{Call, Operation};
use ottla_access::Resource;
use ottla_coordinator::Guard;
use ottla_coordinator::group::consumer::{GroupError, GroupId};
use ottla_proto::{ApiError, GROUPS_TOPIC, v1};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Lists the groups that this node coordinates.
pub struct ListGroups;

pub enum GroupSummary {
    /// With epoch 0 the group has only ever had offsets or classic members.
    Consumer { state: v1::GroupState, epoch: u32, members: usize },
    /// All its members are classic.
    Classic(classic::Described),
}

impl Operation for ListGroups {
    type Response = (BTreeMap<GroupId, GroupSummary>, v1::Coverage);

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let (node, list) = ((&broker.metadata, broker.node_id), |id| broker.groups.list(id));
        let (lists, coverage) = list_partitions(node, GROUPS_TOPIC, deadline, list).await?;
        let (consumer, classic): (Vec<_>, Vec<_>) = lists.into_iter().unzip();
        let consumer = consumer.into_iter().flatten().map(|(id, group)| {
            let (state, members) = (group.state(), group.members.len());
            (id, GroupSummary::Consumer { state, epoch: group.record.epoch, members })
        });
        let mut all: BTreeMap<_, _> = consumer.collect();
        // A classic group with offsets is in both lists.
        all.extend(
            classic.into_iter().flatten().map(|(id, group)| (id, GroupSummary::Classic(group))),
        );
        all.retain(|id, _| context.can_list_group(id));
        Ok((all, coverage))
    }
}

pub struct DescribeGroup(pub String);

pub struct GroupDescription {
    /// The offsets, and all members if at least one uses the consumer protocol.
    pub consumer: v1::DescribeGroupResponse,
    pub classic: classic::Described,
    /// Whether members have topics that were omitted because the caller may not describe them.
    pub hides_assignments: bool,
}

impl Operation<CoordinatorError> for DescribeGroup {
    type Response = GroupDescription;

    async fn execute(self, call: Call<'_>) -> Result<GroupDescription, CoordinatorError> {
        let (groups, name) = (&call.broker.groups, &self.0);
        let classic = coordinate(call, name, groups.classic_describe(name)).await?;
        let group = match coordinate(call, name, groups.get(name)).await {
            // Classic members may not have committed anything.
            Err(CoordinatorError::Group(GroupError::UnknownGroup))
                if !classic.members.is_empty() =>
            {
                Default::default()
            }
            group => group?,
        };
        let mut consumer = messages::describe(&call.broker.metadata.image(), name, &group);
        consumer.header = call.broker.header();
        let (is_visible, mut hides_assignments) =
            (|it: &str| call.context.can_see_topic(it), false);
        consumer.offsets.retain(|offset| is_visible(&offset.topic));
        for member in &mut consumer.members {
            member.subscription.iter_mut().for_each(|it| it.topics.retain(|name| is_visible(name)));
            for topics in [&mut member.assigned, &mut member.revoking, &mut member.target] {
                hides_assignments |=
                    topics.extract_if(.., |one| !is_visible(&one.topic)).count() > 0;
            }
        }
        Ok(GroupDescription { consumer, classic, hides_assignments })
    }
}

impl Operation<CoordinatorError> for v1::DeleteGroupRequest {
    type Response = v1::DeleteGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, CoordinatorError> {
        let guard = Guard::from_token(self.fencing_token);
        coordinate(call, &self.group, call.broker.groups.delete(&self.group, guard)).await?;
        Ok(v1::DeleteGroupResponse { header: call.broker.header() })
    }
}

impl Operation for v1::DescribeLagRequest {
    type Response = v1::DescribeLagResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { group } = self;
        call.broker.lags.measure().await;
        let lags = Arc::clone(&call.broker.lags.watch().borrow());
        let is_requested = |lag: &&Lag| match group.is_empty() {
            true => call.context.can_describe(Resource::group(&lag.group)),
            false => *lag.group == *group,
        };
        let convert = |lag: &Lag| v1::PartitionLag {
            group: lag.group.to_string(),
            topic: lag.topic.clone(),
            partition: lag.partition,
            records: lag.records,
            seconds: lag.seconds,
            before: if group.is_empty() { Vec::new() } else { call.broker.lag_history.of(lag) },
        };
        let visible = lags.known.iter().filter(|lag| call.context.can_see_topic(&lag.topic));
        Ok(v1::DescribeLagResponse {
            header: call.broker.header(),
            partitions: visible.filter(is_requested).map(convert).collect(),
            left_out: lags.left_out as u64,
            is_incomplete: lags.is_incomplete,
        })
    }
}
