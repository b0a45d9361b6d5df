//! The single member of a group. It joins, and sends heartbeats as often as the coordinator
//! says.

use super::super::due::{Outcome, Window};
use anyhow::{Context as _, ensure};
use ottla_proto::v1;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::Channel;

pub(super) struct Member {
    client: GroupServiceClient<Channel>,
    /// The next heartbeat.
    request: v1::HeartbeatRequest,
    interval: Duration,
}

impl Member {
    /// Joins, gets all partitions, and confirms them.
    pub(super) async fn join(
        client: GroupServiceClient<Channel>,
        group: &str,
        topic: &str,
    ) -> anyhow::Result<Self> {
        let subscription = v1::Subscription { topics: vec![topic.to_owned()], pattern: None };
        let request = v1::HeartbeatRequest {
            group: group.to_owned(),
            member_id: format!("{group}-member"),
            subscription: Some(subscription),
            ..Default::default()
        };
        let mut member = Self { client, request, interval: Duration::ZERO };
        let answer = member.say().await?;
        member.request.subscription = None;
        let assigned =
            answer.assignment.context("the group's only member received no assignment")?;
        ensure!(!assigned.topics.is_empty(), "the group's only member was assigned no partitions");
        member.request.owned = Some(assigned);
        member.say().await?;
        member.request.owned = None;
        Ok(member)
    }

    /// Its id and epoch, for commits.
    pub(super) fn who(&self) -> (String, u32) {
        (self.request.member_id.clone(), self.request.member_epoch)
    }

    async fn say(&mut self) -> Result<v1::HeartbeatResponse, tonic::Status> {
        self.request.sequence += 1;
        let answer = self.client.heartbeat(self.request.clone()).await?.into_inner();
        self.request.member_epoch = answer.member_epoch;
        self.interval = Duration::from_millis(answer.heartbeat_interval_ms.into());
        Ok(answer)
    }

    /// Sends heartbeats until the end. They are spread over an interval: this member is number
    /// `number` of `of`.
    pub(super) async fn beat(mut self, number: u32, of: u32, window: Window) -> Outcome {
        let first = Instant::now() + self.interval * number / of;
        let mut rounds = window.every(self.interval, first);
        while rounds.wait().await {
            rounds.ask(async { self.say().await.map(drop) }).await;
        }
        rounds.outcome
    }
}
