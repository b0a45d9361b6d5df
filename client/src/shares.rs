//! Administration of share groups. Any node may be asked.

use crate::admin::missing;
use crate::backoff::Backoff;
use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::error::timed_out;
use crate::fencing::fenced_call;
use crate::groups::{Answer, Reached};
use crate::{Admin, ClientError, HostPort};
use ottla_proto::redrive::progress_group;
use ottla_proto::v1;
use tonic::Response;

fn by_name(groups: impl Iterator<Item = v1::ListedShareGroup>) -> Vec<v1::ListedShareGroup> {
    let mut groups: Vec<_> = groups.collect();
    groups.sort_by(|one, other| one.group.cmp(&other.group));
    groups.dedup_by(|one, other| one.group == other.group);
    groups
}

impl Admin {
    /// Lists all share groups, sorted by name.
    ///
    /// # Errors
    ///
    /// Fails if the list would be incomplete, because a coordinator is unavailable.
    pub async fn list_share_groups(&self) -> Result<Vec<v1::ListedShareGroup>, ClientError> {
        let lists =
            self.list_completely(|| self.share_groups_by_node(), |it| it.coverage.as_ref()).await?;
        Ok(by_name(lists.into_iter().flat_map(|answer| answer.groups)))
    }

    /// Lists the share groups on reachable nodes. Use this to get a partial list during an outage.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn reachable_share_groups(
        &self,
    ) -> Result<Reached<v1::ListedShareGroup>, ClientError> {
        let (answers, silent) =
            self.list_partially(|| self.share_groups_by_node(), |it| it.coverage.as_ref()).await?;
        let found = by_name(answers.into_iter().flat_map(|answer| answer.groups));
        Ok(Reached { found, silent })
    }

    async fn share_groups_by_node(
        &self,
    ) -> Result<Vec<Answer<v1::ListShareGroupsResponse>>, ClientError> {
        let call = async |to: Connection, request| to.shares().list_share_groups(request).await;
        self.ask_every_node(v1::ListShareGroupsRequest {}, call).await
    }

    /// Returns a share group's options, workers and progress in each partition.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP`.
    pub async fn describe_share_group(
        &self,
        group: &str,
    ) -> Result<v1::DescribeShareGroupResponse, ClientError> {
        let request = v1::DescribeShareGroupRequest { group: group.to_owned() };
        let call = async |to: Connection, request| to.shares().describe_share_group(request).await;
        self.ask("describing the share group", Asked::ToTell, request, call).await
    }

    /// Sets a share group's options. Creates the group if it does not exist.
    ///
    /// Options that are `None` keep their current values or, if `replace` is set, revert to their
    /// defaults.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `INVALID_CONFIG`.
    pub async fn alter_share_group(
        &self,
        group: &str,
        options: v1::ShareGroupOptions,
        replace: bool,
    ) -> Result<(), ClientError> {
        let (group, options) = (group.to_owned(), Some(options));
        let request = v1::AlterShareGroupRequest { group, options, replace, ..Default::default() };
        self.alter_shares(request).await
    }

    /// Subscribes a share group to topics before any worker connects. Creates the group if it does
    /// not exist.
    ///
    /// The topics' records then count as jobs, can be cancelled, and are protected from retention.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`.
    pub async fn subscribe_share_group(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), ClientError> {
        let (group, topics) = (group.to_owned(), topics.into_iter().map(Into::into).collect());
        self.alter_shares(v1::AlterShareGroupRequest { group, topics, ..Default::default() }).await
    }

    /// Removes topics from a share group, with their bindings and unfinished jobs.
    ///
    /// # Errors
    ///
    /// Fails with `GROUP_NOT_EMPTY` if the group has workers.
    pub async fn unsubscribe_share_group(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), ClientError> {
        // A node of an earlier release would ignore the field.
        if self.cluster_info().await?.feature_level < 6 {
            let message = "removing a topic from a share group needs feature level 6";
            return Err(
                ottla_proto::ApiError::new(v1::ErrorReason::FeatureLevelTooLow, message).into()
            );
        }
        let (group, remove_topics) =
            (group.to_owned(), topics.into_iter().map(Into::into).collect());
        self.alter_shares(v1::AlterShareGroupRequest { group, remove_topics, ..Default::default() })
            .await
    }

    async fn alter_shares(&self, request: v1::AlterShareGroupRequest) -> Result<(), ClientError> {
        let call = fenced_call!(shares.alter_share_group(v1::AlterShareGroupRequest));
        self.ask("changing the share group", Asked::ToChange, request, call).await.map(drop)
    }

    /// Changes which records of a topic are a share group's jobs, and returns the topic's filters.
    /// Creates the group if it does not exist.
    ///
    /// The change applies to records written afterwards or, if the topic is new to the group, to all.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST`, and changes nothing, if a filter is invalid.
    pub async fn bind_share_group(
        &self,
        change: v1::BindShareGroupRequest,
    ) -> Result<Vec<v1::RecordFilter>, ClientError> {
        let call = fenced_call!(shares.bind_share_group(v1::BindShareGroupRequest));
        Ok(self.ask("changing bindings", Asked::ToChange, change, call).await?.filters)
    }

    /// Sets where a share group's jobs are pushed. Unset fields keep their values, and `None` stops
    /// pushing.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_CONFIG` if the node's `push_allow` does not permit the URL.
    pub async fn alter_push(&self, group: &str, push: Option<v1::Push>) -> Result<(), ClientError> {
        let request = v1::AlterPushRequest { group: group.to_owned(), push, fencing_token: None };
        let call = fenced_call!(shares.alter_push(v1::AlterPushRequest));
        self.ask("changing the push", Asked::ToChange, request, call).await.map(drop)
    }

    /// Validates push settings, and reports whether their secrets differ from the group's.
    ///
    /// # Errors
    ///
    /// As [`alter_push`](Self::alter_push).
    pub async fn validate_push(
        &self,
        group: &str,
        push: v1::Push,
    ) -> Result<v1::ValidatePushResponse, ClientError> {
        let request = v1::ValidatePushRequest { group: group.to_owned(), push: Some(push) };
        let call = async |to: Connection, request| to.shares().validate_push(request).await;
        self.ask("validating the push", Asked::ToTell, request, call).await
    }

    /// Returns one page of the unfinished jobs that a share group has read in a partition.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP`.
    pub async fn list_jobs(
        &self,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, ClientError> {
        let call = async |to: Connection, request| to.shares().list_jobs(request).await;
        self.ask("listing jobs", Asked::ToTell, request, call).await
    }

    /// Restores part of a share group's state. The group must have no workers.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `GROUP_NOT_EMPTY`.
    pub async fn restore_share_group(
        &self,
        request: v1::RestoreShareGroupRequest,
    ) -> Result<(), ClientError> {
        let call = fenced_call!(shares.restore_share_group(v1::RestoreShareGroupRequest));
        self.ask("restoring the share group", Asked::ToChange, request, call).await.map(drop)
    }

    /// Cancels jobs in a share group and returns the number cancelled.
    ///
    /// `one` selects a single job by partition and offset. If it is `None`, all jobs currently in
    /// the topic are cancelled. Jobs that are leased to a worker are not affected.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP` or `UNKNOWN_TOPIC`.
    pub async fn cancel_jobs(
        &self,
        group: &str,
        topic: &str,
        one: Option<(u32, u64)>,
    ) -> Result<u64, ClientError> {
        let request = v1::CancelJobsRequest {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition: one.map(|(partition, _)| partition),
            offset: one.map(|(_, offset)| offset),
            fencing_token: None,
            request_id: ottla_proto::RequestId::random().0.as_u64_pair().1,
        };
        let call = fenced_call!(shares.cancel_jobs(v1::CancelJobsRequest));
        let answer = self.ask("cancelling jobs", Asked::ToChange, request, call).await?;
        Ok(answer.cancelled)
    }

    /// Makes one call of a redrive. It goes straight to the coordinator and may use the whole request
    /// timeout: abandoning a slow attempt would write its current letter twice.
    pub(crate) async fn redrive_dead_letters(
        &self,
        request: &v1::RedriveDeadLettersRequest,
    ) -> Result<v1::RedriveDeadLettersResponse, ClientError> {
        const WHAT: &str = "redriving dead letters";
        let lookup = v1::FindCoordinatorRequest { group: progress_group(&request.group) };
        let find = async |to: Connection, request| to.groups().find_coordinator(request).await;
        let (deadline, mut backoff) = (self.client().deadline(), Backoff::default());
        let mut in_doubt = false;
        loop {
            let found = self.ask(WHAT, Asked::ToTell, lookup.clone(), find).await?;
            let endpoint = found.endpoint.as_ref().and_then(HostPort::from_wire);
            let endpoint = endpoint.ok_or_else(|| missing("address"))?;
            let timeout = deadline.remaining();
            let call = |connection: Connection| async move {
                let request = with_timeout(request.clone(), timeout);
                connection.shares().redrive_dead_letters(request).await.map(Response::into_inner)
            };
            let error = match self.client().pool().attempt(&endpoint, timeout, call).await {
                Err(error) if error.is_retriable() && !error.is_unknown() => error,
                response => return response,
            };
            in_doubt |= error.is_indefinite();
            deadline.sleep(backoff.next().max(error.retry_after().unwrap_or_default())).await;
            if deadline.is_over() {
                return Err(timed_out(WHAT, deadline, in_doubt, Some(error)));
            }
        }
    }

    /// Deletes a share group and its progress. The group must have no workers.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP` or `GROUP_NOT_EMPTY`.
    pub async fn delete_share_group(&self, group: &str) -> Result<(), ClientError> {
        let request = v1::DeleteShareGroupRequest { group: group.to_owned(), fencing_token: None };
        let call = fenced_call!(shares.delete_share_group(v1::DeleteShareGroupRequest));
        self.ask("deleting the share group", Asked::ToChange, request, call).await.map(drop)
    }
}
