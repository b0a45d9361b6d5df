//! How a worker joins and leaves its group.

use super::{REQUEST_TIMEOUT, Worker};
use crate::Catalog;
use crate::auth::Permission;
use crate::operation::Call;
use crate::share::{Verdict, acknowledgement, partitions_of, subscription};
use ottla_access::Operation::Read;
use ottla_coordinator::share::{Join, Leave, Member};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{ApiError, v1};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

impl Worker {
    /// Whether its topics were created, deleted or grown since it joined.
    pub fn must_rejoin(&self, catalog: &Catalog) -> bool {
        *self.partitions.lock() != partitions_of(&catalog.0, &self.topics())
    }

    fn call(&self) -> Call<'_> {
        Call {
            broker: &self.broker,
            context: &self.context,
            deadline: Instant::now() + REQUEST_TIMEOUT,
        }
    }

    /// Joins the group with the current partitions of its topics.
    pub async fn join(&self) -> Result<(), ApiError> {
        self.ensure_temporary().await?;
        if !self.has_joined.load(Relaxed) {
            self.update_topics().await?;
        }
        loop {
            self.send_join().await?;
            // After the join, because the coordinator tells only members of a change.
            if !self.update_topics().await? {
                return Ok(());
            }
        }
    }

    /// Prepares a single take, which usually joins and leaves the group in the same request.
    pub async fn prepare_single_take(&self) -> Result<(), ApiError> {
        if self.start.topics.is_empty() {
            let cached = self.broker.shares.followed.lock().get(&self.group).cloned();
            if cached.is_none_or(|topics| self.follow(topics).is_err()) {
                return self.join().await;
            }
        }
        self.ensure_temporary().await
    }

    async fn ensure_temporary(&self) -> Result<(), ApiError> {
        match self.start.temporary.is_empty() {
            true => Ok(()),
            false => Box::pin(subscription::ensure_temporary(self.call(), &self.start)).await,
        }
    }

    /// Returns whether the topics that the worker follows have changed.
    async fn update_topics(&self) -> Result<bool, ApiError> {
        if !self.start.topics.is_empty() {
            return Ok(false);
        }
        let topics = Box::pin(subscription::topics(self.call(), &self.group)).await?;
        let has_changed = topics != *self.followed.lock();
        if has_changed { self.follow(topics).map(|()| true) } else { Ok(false) }
    }

    fn follow(&self, topics: Vec<String>) -> Result<(), ApiError> {
        for topic in &topics {
            let authorized = self.context.authorize(&Permission::topic(Read, topic));
            authorized.map_err(|error| self.context.hide_topic(topic, error))?;
        }
        *self.followed.lock() = topics;
        Ok(())
    }

    pub(super) fn join_with_take(&self) -> Option<(Member, Vec<String>)> {
        (!self.has_joined.load(Relaxed)).then(|| (self.joining(), self.topics()))
    }

    /// Describes the worker for a request that joins the group.
    fn joining(&self) -> Member {
        let partitions = partitions_of(&self.broker.metadata.image(), &self.topics());
        self.partitions.lock().clone_from(&partitions);
        self.must_leave.store(true, Relaxed);
        Member {
            client_id: self.context.client_id().to_owned(),
            host: self.context.host(),
            user: self.context.acl_user(),
            partitions,
            follows_topics: self.start.topics.is_empty(),
            lease_ms: self.start.lease_ms,
        }
    }

    async fn send_join(&self) -> Result<(), ApiError> {
        self.has_joined.store(true, Relaxed);
        let join = Join { member_id: Arc::clone(&self.id), member: self.joining() };
        self.lease_ms.store(self.send(join, REQUEST_TIMEOUT).await?, Relaxed);
        Ok(())
    }

    /// Keeps a worker that asks for no jobs in its group, so that the group does not count as idle.
    /// Completes if the group has a new topic that the worker may not read.
    pub async fn keep_alive(&self) -> ApiError {
        loop {
            sleep(KEEP_ALIVE_INTERVAL).await;
            if self.unreceived.load(SeqCst) == 0
                && let Err(error) = Box::pin(self.join()).await
                && error.reason == v1::ErrorReason::AccessDenied
            {
                return error;
            }
        }
    }

    /// Returns the delivered jobs that are not settled, because the client has not received them.
    pub fn recall(&self) {
        let held = self.leases.lock().drain();
        self.undelivered.lock().extend(held);
    }

    /// Returns undelivered jobs and leaves. Delivered ones go to other workers unless it keeps
    /// their leases for its next stream.
    pub async fn leave(&self, keep_leases: bool) {
        // First: an aborted take may still complete on another thread.
        self.return_unreceived().await;
        self.return_undelivered(0).await;
        // An older coordinator would release the jobs. It forgets a silent worker anyway.
        let oldest = self.broker.metadata.image().brokers.values().map(|it| it.levels.max).min();
        if keep_leases && oldest < Some(FeatureLevel::LEAVE_WITH_LEASES) {
            return;
        }
        let held = if keep_leases { Vec::new() } else { self.leases.lock().drain() };
        // A new coordinator does not know whose leases these are.
        if !held.is_empty() && self.send_join().await.is_ok() {
            let renew = |record| acknowledgement(record, Verdict::Renew);
            self.acknowledge(held.into_iter().map(renew).collect(), 0).await;
        }
        let leave = Leave { member: Arc::clone(&self.id), keep_leases };
        if self.must_leave.load(Relaxed)
            && let Err(error) = self.send(leave, REQUEST_TIMEOUT).await
        {
            tracing::debug!(group = %self.group, %error, "cannot leave; the worker's leases will expire");
        }
    }
}
