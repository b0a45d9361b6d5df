//! Changes the bindings and push settings of queues, and lists and restores their jobs.

use super::admin::{authorize_topics, check_change, offset_ranges, send, skip_old_records};
use super::subscription::check_filters;
use super::{Worker, partition_of, require_level_6};
use crate::auth::Permission;
use crate::auth::Principal;
use crate::operation::{Call, Operation};
use crate::{Broker, Routing};
use ottla_coordinator::share::{self, Describe, Notices, Restore};
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// Validates the fields of push settings that are set, and this node's permission to push there.
pub type PushCheck = Box<dyn Fn(&v1::Push) -> Result<(), String> + Send + Sync>;

impl Operation for v1::BindShareGroupRequest {
    type Response = v1::BindShareGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        check_filters(call, self.add.iter().chain(&self.remove))?;
        let (group, topics) = (self.group.clone(), vec![self.topic.clone()]);
        let change = v1::AlterShareGroupRequest { group, topics, ..Default::default() };
        check_change(call, &change).await?;
        let offsets = |(id, range): (_, std::ops::Range<_>)| wire::ShareOffsets {
            partition: share::partition(id),
            start: range.start,
            end: range.end,
        };
        let mut ranges = offset_ranges(call, &self.topic).await?;
        skip_old_records(call, &change.group, &mut ranges).await?;
        let partitions = ranges.into_iter().map(offsets).collect();
        let bound =
            send(call, &change.group, wire::ShareBind { change: Some(self), partitions }).await?;
        Ok(v1::BindShareGroupResponse { header: call.broker.header(), ..bound })
    }
}

impl Operation for v1::AlterPushRequest {
    type Response = v1::AlterPushResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (group, mut user) = (self.group.clone(), None);
        if let Some(push) = &self.push {
            (call.broker.settings.check_push)(push)
                .map_err(|why| ApiError::new(R::InvalidConfig, why))?;
            if !push.headers().is_empty() {
                require_level_6(&call.broker.metadata.image(), "push headers")?;
            }
            if push.url.is_some()
                || push.headers.is_some()
                || push.ca.is_some()
                || !push.secrets.is_empty()
            {
                authorize_topics(call.context, &send(call, &group, Describe).await?)?;
                user = Some(call.context.share_user());
            }
        }
        send(call, &group, wire::ShareAlterPush { change: Some(self), user }).await?;
        Ok(v1::AlterPushResponse { header: call.broker.header() })
    }
}

impl Operation for v1::ValidatePushRequest {
    type Response = v1::ValidatePushResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        self.push
            .iter()
            .try_for_each(&call.broker.settings.check_push)
            .map_err(|why| ApiError::new(R::InvalidConfig, why))?;
        let compared = send(call, &self.group.clone(), self).await?;
        Ok(v1::ValidatePushResponse { header: call.broker.header(), ..compared })
    }
}

impl Operation for v1::ListJobsRequest {
    type Response = v1::ListJobsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let partition = share::partition(partition_of(&image, &self.topic, self.partition)?);
        let mut listed =
            send(call, &self.group, wire::ShareListJobs { partition, offset: self.offset }).await?;
        let jobs = listed.jobs.iter_mut().flat_map(|page| &mut page.jobs);
        let letters = jobs.flat_map(|job| &mut job.letter);
        letters.filter(|it| !call.context.can_see_topic(&it.topic)).for_each(|it| it.topic.clear());
        Ok(v1::ListJobsResponse { header: call.broker.header(), ..listed })
    }
}

impl Operation for v1::RestoreShareGroupRequest {
    type Response = v1::RestoreShareGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let change = v1::AlterShareGroupRequest {
            group: self.group.clone(),
            options: self.options.clone(),
            replace: self.options.is_some(),
            topics: self.topics().cloned().collect(),
            ..Default::default()
        };
        // A restored letter needs the permissions of a redrive.
        for letter in self.jobs.iter().flat_map(|page| &page.jobs).flat_map(|job| &job.letter) {
            let read = Permission::topic(ottla_access::Operation::Read, &letter.topic);
            call.context.authorize(
                &read.and(Permission::topic(ottla_access::Operation::Write, &self.topic)),
            )?;
        }
        check_change(call, &change).await?;
        let user = Some(call.context.share_user());
        send(call, &change.group, Restore { request: self, user }).await?;
        Ok(v1::RestoreShareGroupResponse { header: call.broker.header() })
    }
}

/// The queues with push that this node coordinates.
pub struct PushTargets {
    broker: Arc<Broker>,
    notices: watch::Receiver<Notices>,
}

/// One of them.
#[derive(Clone)]
pub struct PushTarget {
    broker: Arc<Broker>,
    pub group: Arc<str>,
    stored: Arc<wire::SharePushValue>,
}

impl PushTargets {
    #[must_use]
    pub fn watch(broker: &Arc<Broker>) -> Self {
        let mut notices = broker.shares.router.coordinator.notices();
        notices.mark_changed();
        Self { broker: Arc::clone(broker), notices }
    }

    /// Waits until they may have changed, and returns all. The first call does not wait.
    pub async fn changed(&mut self) -> BTreeMap<Arc<str>, PushTarget> {
        // The broker keeps the sender alive.
        let _ = self.notices.changed().await;
        let notices = self.notices.borrow_and_update();
        let targets = notices.iter().filter_map(|(group, notice)| {
            let (broker, stored) = (Arc::clone(&self.broker), notice.push.clone()?);
            Some((group.clone(), PushTarget { broker, group: group.clone(), stored }))
        });
        targets.collect()
    }
}

impl PushTarget {
    /// With secrets.
    #[must_use]
    pub fn settings(&self) -> v1::Push {
        self.stored.push.clone().unwrap_or_default()
    }

    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.stored == other.stored
    }

    /// Creates a worker with the permissions and quota of the user who set the destination. It gets
    /// jobs only while this node coordinates the queue, so stale settings never receive any.
    pub async fn worker(&self, deadline: Instant) -> Result<Worker, ApiError> {
        let user @ wire::ShareUser { name, host, .. } =
            &self.stored.user.clone().unwrap_or_default();
        let principal = match user.has_password {
            true => Principal::delegated_login(user, &self.broker.metadata.image().access),
            false => Some(Principal::delegated(name, host)),
        };
        let deleted = || ApiError::new(R::AccessDenied, format!("user `{name}` was deleted"));
        let context =
            self.broker.context(Arc::new(principal.ok_or_else(deleted)?), "push", None, None);
        let start = v1::WorkStart { group: self.group.to_string(), ..Default::default() };
        let mut worker = self.broker.call(&context, start, deadline).await?;
        worker.routing = Routing::Local;
        Ok(worker)
    }

    pub async fn options(&self, deadline: Instant) -> Result<share::QueueOptions, ApiError> {
        let described = self
            .broker
            .shares
            .router
            .route(Routing::Local, &self.group, Describe, deadline)
            .await?;
        share::GroupOptions::of(&described.options.unwrap_or_default())
            .map(|options| options.queue)
            .map_err(ApiError::invalid)
    }

    /// Sets or clears the problem that describing the queue shows.
    pub fn report(&self, problem: Option<String>) {
        self.broker.shares.router.coordinator.report_push(&self.group, problem);
    }

    pub async fn pause(&self, deadline: Instant) -> Result<(), ApiError> {
        let push = Some(v1::Push { paused: Some(true), ..Default::default() });
        let change = Some(v1::AlterPushRequest { push, ..Default::default() });
        let request = wire::ShareAlterPush { change, user: None };
        self.broker.shares.router.route(Routing::Local, &self.group, request, deadline).await
    }
}
