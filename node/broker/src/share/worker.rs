//! A worker of a share group that gets decoded jobs of all partitions from one node.

mod membership;

use super::job::disable_node_headers;
use super::leases::KnownLeases;
use super::subscription;
use super::unreadable::is_unreadable;
use super::{
    Acknowledgement, AcquiredRecord, Leased, Selection, Verdict, acknowledgement, partition_of,
};
use crate::auth::Permission;
use crate::group::check_group;
use crate::operation::{Call, Operation, Policy as _};
use crate::quotas::Quota;
use crate::{Broker, RequestContext, Routing};
use futures::stream::{FuturesOrdered, TryStreamExt as _};
use ottla_access::Operation::Read;
use ottla_coordinator::share::{
    self, Acknowledge, Acquired, Delivery, JobRecord, LetterRef, ShareCoordinator, Take,
};
use ottla_coordinator::{Coordinator as _, Request};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const MAX_TAKE_BYTES: usize = 64 * 1024 * 1024;

/// How long one request for jobs waits before it is repeated.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);

/// Time for other requests: longer than a coordinator change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

pub struct Worker {
    broker: Arc<Broker>,
    context: RequestContext,
    start: v1::WorkStart,
    group: Arc<str>,
    id: Arc<str>,
    pub(super) routing: Routing,
    /// A take ends at this many bytes of jobs, and returns its other leases.
    pub max_take_bytes: usize,
    /// False while each take joins the group for itself.
    has_joined: AtomicBool,
    /// The coordinator may know it as a member.
    must_leave: AtomicBool,
    /// The queue's topics, if `start` names none.
    followed: Mutex<Vec<String>>,
    /// As last sent to the coordinator.
    partitions: Mutex<BTreeSet<PartitionId>>,
    /// As last reported by the coordinator.
    lease_ms: AtomicU32,
    /// The lease id of the take whose response is outstanding, or 0.
    unreceived: AtomicU32,
    /// Leases of the take in progress, which the client has not received.
    undelivered: Mutex<VecDeque<AcquiredRecord>>,
    leases: Mutex<KnownLeases>,
}

/// New leases, whose records [`Worker::read_jobs`] reads.
pub struct Leases(Vec<Delivery>);

pub struct Settled {
    pub outcomes: Vec<v1::Settled>,
    /// The next jobs, if any were requested.
    pub next: Option<Leases>,
}

impl Operation for v1::WorkStart {
    type Response = Worker;

    async fn execute(self, call: Call<'_>) -> Result<Worker, ApiError> {
        let Call { broker, context, .. } = call;
        check_group(&self.group)?;
        subscription::check_start(call, &self)?;
        Ok(Worker {
            broker: Arc::clone(broker),
            context: context.clone(),
            group: self.group.as_str().into(),
            start: self,
            id: share::member_id(),
            routing: Routing::Forward,
            followed: Mutex::default(),
            partitions: Mutex::default(),
            lease_ms: AtomicU32::new(0),
            unreceived: AtomicU32::new(0),
            max_take_bytes: MAX_TAKE_BYTES,
            has_joined: false.into(),
            must_leave: false.into(),
            undelivered: Mutex::default(),
            leases: Mutex::default(),
        })
    }
}

impl Worker {
    /// Completes when the caller loses its login, or its permission for the group or a topic.
    pub async fn revoked(&self) -> ApiError {
        self.context.revoked(self.start.permission()).await
    }

    /// Fails if the caller has lost its login or a permission.
    pub fn reauthorize(&self) -> Result<(), ApiError> {
        self.context.reauthorize(&self.start.permission())?;
        self.followed.lock().iter().try_for_each(|topic| {
            let authorized = self.context.reauthorize(&Permission::topic(Read, topic));
            authorized.map_err(|error| self.context.hide_topic(topic, error))
        })
    }

    /// Fails if the user's login has ended.
    pub fn check_login(&self) -> Result<(), ApiError> {
        self.context.check_login()
    }

    pub fn topics(&self) -> Vec<String> {
        self.start.topics.iter().chain(self.followed.lock().iter()).cloned().collect()
    }

    /// The coordinator's address, for clients that want to save a hop.
    pub fn coordinator(&self) -> Option<v1::Endpoint> {
        let catalog = self.broker.catalog();
        let node = catalog.leader(ShareCoordinator::partition_of(&catalog.0, &self.group)?)?;
        self.context.endpoint(node)
    }

    /// The duration of a lease, once the worker has joined.
    pub fn lease_ms(&self) -> u32 {
        self.start.lease_ms.unwrap_or_else(|| self.lease_ms.load(Relaxed))
    }

    /// Whether the quota and memory allow a settlement to take jobs.
    pub fn can_take_now(&self) -> bool {
        self.context.throttle(Quota::ConsumerBytes).ms() == 0 && !self.context.lacks_memory()
    }

    /// Waits for at least one job, and takes at most `most`.
    pub async fn take(&self, most: usize) -> Result<Vec<v1::SharedJob>, ApiError> {
        loop {
            let jobs = self.poll(most, Selection::default(), Instant::now() + POLL_TIMEOUT).await?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
        }
    }

    /// Like [`take`](Self::take), but returns no jobs at the deadline.
    pub async fn poll(
        &self,
        most: usize,
        selection: Selection,
        deadline: Instant,
    ) -> Result<Vec<v1::SharedJob>, ApiError> {
        // Wait before leasing jobs, so that other workers can take them in the meantime.
        while Instant::now() < deadline
            && timeout_at(deadline, self.context.quota.wait_to_read()).await.is_ok()
            && timeout_at(deadline, self.context.admit_response(0)).await.is_ok()
        {
            let join = self.join_with_take();
            let (member, lease_id) = (Arc::clone(&self.id), self.expect_leases());
            let request = Take { member, most, lease_id, selection, join, ..Take::default() };
            let response = match self.routing {
                Routing::Forward => {
                    self.broker
                        .shares
                        .router
                        .send_tracked(&self.group, request, deadline, |_| false)
                        .await
                }
                Routing::Local => self.send(request, deadline - Instant::now()).await,
            };
            match &response {
                Ok(acquired) => self.track(acquired),
                Err(error) if error.is_indefinite() => self.return_unreceived().await,
                Err(_) => {}
            }
            self.unreceived.store(0, SeqCst);
            match response {
                Ok(acquired) => {
                    let jobs = self.read_jobs(Leases(acquired.deliveries)).await?;
                    // A remote coordinator rounds the wait down.
                    if !jobs.is_empty() || Instant::now() + RETRY_BACKOFF >= deadline {
                        return Ok(jobs);
                    }
                }
                // Another node coordinates the group now.
                Err(error) if error.reason == R::UnknownMember => self.join().await?,
                Err(error) if error.is_retriable() || error.is_indefinite() => {
                    sleep(RETRY_BACKOFF).await
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    /// Reads the records of as many jobs as the quota and memory allow, and returns the other leases.
    pub async fn read_jobs(
        &self,
        Leases(deliveries): Leases,
    ) -> Result<Vec<v1::SharedJob>, ApiError> {
        let image = &self.broker.metadata.image();
        let reads = deliveries.into_iter().map(|(acquired, record)| async move {
            let record = match record {
                JobRecord::Cached(record) => Some(disable_node_headers(record)),
                JobRecord::Stored(letter) => self.read(acquired, letter).await?,
            };
            let topic = image.topics.get(&acquired.partition.topic);
            Ok::<_, ApiError>(topic.zip(record).map(|(topic, record)| v1::SharedJob {
                topic: topic.name.clone(),
                partition: acquired.partition.index,
                deliveries: acquired.lease.deliveries.into(),
                record: Some(record),
                lease_id: acquired.lease.id,
            }))
        });
        let mut reads: FuturesOrdered<_> = reads.collect();
        let mut renewals = std::pin::pin!(self.renew_undelivered());
        let limit = self.context.quota.limit_read(self.max_take_bytes);
        let (mut jobs, mut count, mut bytes) = (Vec::new(), 0, 0);
        while bytes < limit
            && (bytes == 0 || !self.context.lacks_memory())
            && let Some(job) = tokio::select! {
                biased;
                job = reads.try_next() => job?,
                () = &mut renewals => None,
            }
        {
            match &job {
                Some(_) => count += 1,
                // Its record is gone or unreadable.
                None => drop(self.undelivered.lock().remove(count)),
            }
            bytes += job.as_ref().map_or(0, v1::SharedJob::encoded_len);
            jobs.extend(job);
        }
        drop(reads);
        self.context.quota.charge(Quota::ConsumerBytes, bytes);
        self.return_undelivered(count).await;

        Ok(jobs)
    }

    /// Records that the next jobs of the last take are being sent to the client.
    pub fn mark_delivered(&self, jobs: &[v1::SharedJob]) {
        let (mut undelivered, mut leases) = (self.undelivered.lock(), self.leases.lock());
        for job in jobs {
            undelivered.pop_front().into_iter().for_each(|record| leases.add(&job.topic, record));
        }
    }

    /// Applies a client's settlements, and leases up to `take` jobs that are ready.
    pub async fn settle(&self, settlements: Vec<v1::Settlement>, take: usize) -> Settled {
        let (mut ids, mut valid, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
        let outcome = |correlation_id, error: Option<ApiError>| v1::Settled {
            correlation_id,
            error: error.map(|error| self.context.redirect(error).into()),
        };
        for settlement in settlements {
            let id = settlement.correlation_id;
            match self.resolve(settlement) {
                Ok(acknowledgement) => {
                    ids.push(id);
                    valid.push(acknowledgement);
                }
                Err(error) => outcomes.push(outcome(id, Some(error))),
            }
        }
        let (errors, deliveries) = self.acknowledge(valid, take).await;
        outcomes.extend(ids.into_iter().zip(errors).map(|(id, error)| outcome(id, error)));
        Settled { outcomes, next: (take > 0).then_some(Leases(deliveries)) }
    }

    /// Ties a settlement to the lease that the client received.
    fn resolve(&self, settlement: v1::Settlement) -> Result<Acknowledgement, ApiError> {
        let v1::Settlement { topic, partition, offset, cause, .. } = settlement;
        // The worker's own topics are authorized continuously, but a settlement can name any.
        if !self.start.topics.contains(&topic) {
            self.context.authorize(&Permission::topic(Read, &topic))?;
        }
        let partition = partition_of(&self.broker.metadata.image(), &topic, partition)?;
        let deliveries = u16::try_from(settlement.deliveries).unwrap_or(u16::MAX);
        let lease = Leased { offset, deliveries, id: settlement.lease_id };
        let record = AcquiredRecord { partition, lease };
        let verdict = share::read_verdict(settlement.verdict, settlement.pause_ms)?;
        let lease_ms = settlement.lease_ms;
        let verdict = match (verdict, lease_ms) {
            (_, None) => verdict,
            (Verdict::Extend, Some(0)) => Verdict::Release(Some(0)),
            (Verdict::Extend, Some(ms)) => {
                subscription::check_lease(&self.broker, ms).map(|()| verdict)?
            }
            _ => return Err(ApiError::invalid("only the verdict `extend` has a `lease_ms`")),
        };
        Ok(self.leases.lock().resolve(topic, Acknowledgement { record, verdict, cause, lease_ms }))
    }

    /// Returns the error of each acknowledgement, and the new leases.
    async fn acknowledge(
        &self,
        acknowledgements: Vec<Acknowledgement>,
        take: usize,
    ) -> (Vec<Option<ApiError>>, Vec<Delivery>) {
        let (count, mut in_doubt) = (acknowledgements.len(), false);
        let lease_id = if take > 0 { self.expect_leases() } else { 0 };
        let request = Acknowledge {
            member: Arc::clone(&self.id),
            acknowledgements,
            take,
            lease_id,
            unreceived: None,
            join: (take > 0).then(|| self.join_with_take()).flatten(),
        };
        let retry = |request: &mut Acknowledge| {
            (request.take, request.unreceived, in_doubt) = (0, Some(lease_id), true);
            true
        };
        let (router, deadline) = (&self.broker.shares.router, Instant::now() + REQUEST_TIMEOUT);
        let response = router.send_tracked(&self.group, request, deadline, retry).await;
        response.iter().for_each(|acquired| self.track(acquired));
        if take > 0 {
            self.unreceived.store(0, SeqCst);
        }
        let acquired = match response {
            Ok(acquired) => acquired,
            Err(error) => return (vec![Some(error); count], Vec::new()),
        };
        let lost = || match in_doubt {
            false => ApiError::new(
                R::JobNotLeased,
                "the lease has ended: it expired, or the job was settled or acquired again",
            ),
            true => ApiError::new(
                R::LeadershipLost,
                "the coordinator was lost before it responded; the job may have been acknowledged",
            ),
        };
        (acquired.held.iter().map(|held| (!held).then(lost)).collect(), acquired.deliveries)
    }

    fn track(&self, acquired: &Acquired) {
        // A take that timed out reports no lease duration.
        if acquired.lease_ms > 0 {
            self.lease_ms.store(acquired.lease_ms, Relaxed);
        }
        self.undelivered.lock().extend(acquired.deliveries.iter().map(|(record, _)| *record));
        if !acquired.deliveries.is_empty() {
            self.must_leave.store(self.has_joined.load(Relaxed), Relaxed);
        }
    }

    /// Returns the lease id for the next take.
    fn expect_leases(&self) -> u32 {
        let lease_id = share::lease_id();
        self.unreceived.store(lease_id, SeqCst);
        lease_id
    }

    /// Returns the leases of a take whose response was lost or not awaited.
    async fn return_unreceived(&self) {
        if let lease_id @ 1.. = self.unreceived.load(SeqCst) {
            let request = Acknowledge { unreceived: Some(lease_id), ..Acknowledge::default() };
            // If this fails, the leases expire.
            let _ = Box::pin(self.broker.shares.router.send(
                &self.group,
                request,
                Instant::now() + REQUEST_TIMEOUT,
            ))
            .await;
        }
    }

    /// Keeps a slow read or transfer from costing its jobs a delivery. Never completes.
    pub async fn renew_undelivered(&self) {
        loop {
            sleep(Duration::from_millis((self.lease_ms() / 3).into()).max(RETRY_BACKOFF)).await;
            let renew = |record: &AcquiredRecord| acknowledgement(*record, Verdict::Renew);
            let renewals = self.undelivered.lock().iter().map(renew).collect();
            Box::pin(self.acknowledge(renewals, 0)).await;
        }
    }

    /// Returns the undelivered leases after the first `keep`, without counting a delivery.
    pub async fn return_undelivered(&self, keep: usize) {
        let returned = |record: &AcquiredRecord| acknowledgement(*record, Verdict::Return(0));
        let surplus: Vec<_> = self.undelivered.lock().iter().skip(keep).map(returned).collect();
        self.undelivered.lock().truncate(keep);
        if !surplus.is_empty() {
            // If this fails, the leases expire.
            self.acknowledge(surplus, 0).await;
        }
    }

    /// Reads the record of a job. A job whose record was deleted counts as lost.
    async fn read(
        &self,
        acquired: AcquiredRecord,
        letter: Option<LetterRef>,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let (partition, offset, deadline) =
            (acquired.partition, acquired.lease.offset, Instant::now() + REQUEST_TIMEOUT);
        loop {
            match self.broker.shares.records.job(&self.group, (partition, offset), letter).await {
                Ok(None) => {
                    tracing::warn!(
                        group = %self.group,
                        %partition,
                        offset,
                        "the job's record was deleted"
                    );
                    let (mut errors, _) =
                        self.acknowledge(vec![acknowledgement(acquired, Verdict::Lost)], 0).await;
                    return errors.pop().flatten().map_or(Ok(None), Err);
                }
                Err(error) if is_unreadable(&error) => {
                    let postponed = self.broker.shares.records.outages.postpone(acquired, &error);
                    // If this fails, the lease expires.
                    self.acknowledge(vec![postponed], 0).await;
                    return Ok(None);
                }
                Err(error)
                    if (error.is_retriable() || error.is_indefinite())
                        && Instant::now() < deadline =>
                {
                    sleep(RETRY_BACKOFF).await
                }
                result => return result,
            }
        }
    }

    async fn send<Q: Request<Coordinator = ShareCoordinator>>(
        &self,
        request: Q,
        timeout: Duration,
    ) -> Result<Q::Response, ApiError> {
        self.broker
            .shares
            .router
            .route(self.routing, &self.group, request, Instant::now() + timeout)
            .await
    }
}
