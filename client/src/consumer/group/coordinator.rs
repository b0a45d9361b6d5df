//! Requests to a group's coordinator, on whichever node it is.
//!
//! Not its job: repeating requests that change something. The callers know which are safe to
//! repeat.

use crate::backoff::{Backoff, Deadline};
use crate::channel::Connection;
use crate::client::{Asked, QUESTION_TIMEOUT, with_timeout};
use crate::fencing::fenced_call;
use crate::{Client, ClientError, HostPort};
use ottla_proto::v1::{self, ErrorReason as R};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Status};

/// Redirects followed in a row. More would be a circle.
const REDIRECTS: u32 = 3;

/// The range of a request's timeout. A response waits for a commit, so the timeout follows the latency.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct CoordinatorLink {
    client: Client,
    group: Arc<str>,
    known: Arc<Mutex<Option<HostPort>>>,
    timeout: Arc<Mutex<Duration>>,
    /// The fencing token from the last commit, which saves the next one a round trip.
    commit_token: Arc<Mutex<u64>>,
}

impl CoordinatorLink {
    pub(crate) fn new(client: Client, group: Arc<str>) -> Self {
        let timeout = Arc::new(Mutex::new(MIN_TIMEOUT));
        Self { client, group, known: Arc::default(), timeout, commit_token: Arc::default() }
    }

    /// Sends one heartbeat, without retries.
    pub(crate) async fn heartbeat(
        &self,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, ClientError> {
        let deadline = Deadline::after(*self.timeout.lock());
        if request.member_epoch == 0 && request.departure.is_none() {
            let join = fenced_call!(groups.heartbeat(v1::HeartbeatRequest));
            return self.ask(deadline, request, join).await;
        }
        let call = async |to: Connection, request| to.groups().heartbeat(request).await;
        self.ask(deadline, request, call).await
    }

    /// Commits offsets, without retries.
    pub(crate) async fn commit(
        &self,
        request: v1::CommitOffsetsRequest,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let token = *self.commit_token.lock();
        let call = fenced_call!(groups.commit_offsets(v1::CommitOffsetsRequest), token);
        let response = self.ask(deadline, request, call).await?;
        *self.commit_token.lock() = response.fencing_token;
        Ok(())
    }

    /// Fetches committed offsets, without retries.
    pub(crate) async fn offsets(
        &self,
        partitions: Vec<v1::TopicPartitions>,
        deadline: Deadline,
    ) -> Result<v1::FetchOffsetsResponse, ClientError> {
        let request = v1::FetchOffsetsRequest { group: self.group.to_string(), partitions };
        let call = async |to: Connection, request| to.groups().fetch_offsets(request).await;
        self.ask(deadline, request, call).await
    }

    /// Fetches all offsets that the group has committed. Retries until the deadline.
    pub(crate) async fn offsets_of_all(
        &self,
        deadline: Deadline,
    ) -> Result<v1::FetchOffsetsResponse, ClientError> {
        let mut backoff = Backoff::default();
        loop {
            match self.offsets(Vec::new(), deadline).await {
                Err(error) if error.is_retriable() && !deadline.is_over() => {
                    deadline.sleep(backoff.next()).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Asks the coordinator, and follows redirects to another one. After any other retriable
    /// error it is looked up again.
    async fn ask<Q: Clone, T, F>(
        &self,
        deadline: Deadline,
        request: Q,
        call: impl Fn(Connection, tonic::Request<Q>) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut redirects = 0;
        loop {
            let endpoint = self.find(deadline).await?;
            let timeout = deadline.remaining().min(*self.timeout.lock());
            let request = with_timeout(request.clone(), timeout);
            let attempt =
                self.client.group_pool().attempt(&endpoint, timeout, |c| call(c, request));
            let error = match self.supervise(&endpoint, attempt).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(error) => error,
            };
            let hint = error.api().and_then(|api| api.leader.as_ref());
            let elsewhere = hint.map(|leader| HostPort::new(leader.host.clone(), leader.port));
            let is_moved = error.is_transport() || error.is(R::NotCoordinator);
            if is_moved || error.is_retriable() {
                *self.known.lock() = elsewhere.clone().filter(|other| *other != endpoint);
            }
            if !error.is(R::NotCoordinator) || elsewhere.is_none() || redirects == REDIRECTS {
                return Err(error);
            }
            redirects += 1;
        }
    }

    /// Adapts the timeout to an attempt. A fenced node gets only the shortest one.
    async fn supervise<T>(
        &self,
        endpoint: &HostPort,
        attempt: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let started = Instant::now();
        let result = tokio::select! {
            biased;
            result = attempt => result,
            error = self.client.fenced_after(endpoint, MIN_TIMEOUT) => return Err(error),
        };
        let mut timeout = self.timeout.lock();
        *timeout = (3 * started.elapsed()).max(*timeout / 2).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        result
    }

    async fn find(&self, deadline: Deadline) -> Result<HostPort, ClientError> {
        if let Some(known) = self.known.lock().clone() {
            return Ok(known);
        }
        let what = format!("finding the coordinator of group {}", self.group);
        let ask = |connection: Connection, timeout: Duration| {
            let request = v1::FindCoordinatorRequest { group: self.group.to_string() };
            let request = with_timeout(request, timeout);
            async move { Ok(Ok(connection.groups().find_coordinator(request).await?.into_inner())) }
        };
        // The very first lookup creates a topic, which takes longer.
        let deadline = if deadline.remaining() < QUESTION_TIMEOUT {
            Deadline::after(QUESTION_TIMEOUT)
        } else {
            deadline
        };
        let found = self.client.ask_any(&what, deadline, Asked::ToTell, ask).await?;
        let endpoint = found.endpoint.as_ref().and_then(HostPort::from_wire);
        let endpoint = endpoint.ok_or_else(|| {
            ClientError::UnexpectedAnswer("the coordinator has no address".to_owned())
        })?;
        *self.known.lock() = Some(endpoint.clone());
        Ok(endpoint)
    }
}
