//! A worker of a share group, as a node knows it: takes jobs for it, with their records, and says
//! what became of them.

use super::leases::Leases;
use super::{Shares, unexpected};
use crate::access::Caller;
use futures::stream::{FuturesOrdered, TryStreamExt as _};
use ottla_access::{Operation, Resource};
use ottla_coordinator::groups::{GroupId, MemberId};
use ottla_coordinator::shares::{Handed, Member, Verdict};
use ottla_coordinator::{Settlement, ShareAnswer, ShareRequest, Taken};
use ottla_metadata::image::Image;
use ottla_metadata::records::Quota;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long one wait for jobs lasts before it starts again.
const WAIT: Duration = Duration::from_secs(20);

/// How long a coordinator may take to answer anything else: longer than its leadership takes to
/// change.
const WITHIN: Duration = Duration::from_secs(30);

/// Pause after an error that may pass.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Worker {
    shares: Shares,
    pub(crate) caller: Caller,
    group: GroupId,
    id: MemberId,
    pub(crate) topics: BTreeSet<String>,
    /// As the coordinator was told.
    member: Mutex<Member>,
    /// As the coordinator has said last.
    lease_ms: AtomicU32,
    /// Leases of the take in progress, which the client has not received.
    undelivered: Mutex<Vec<Handed>>,
    leases: Mutex<Leases>,
}

impl Worker {
    pub(crate) fn new(
        shares: Shares,
        caller: Caller,
        group: &str,
        topics: BTreeSet<String>,
        client_id: String,
        host: String,
    ) -> Self {
        let member = Mutex::new(Member { client_id, host, partitions: BTreeSet::new() });
        let (id, lease_ms) = (ottla_coordinator::member_id(), AtomicU32::new(0));
        let (group, undelivered, leases) = (group.into(), Mutex::default(), Mutex::default());
        Self { shares, caller, group, id, topics, member, lease_ms, undelivered, leases }
    }

    /// Fails once the caller has lost its login, or its right to the group or to a topic.
    pub(crate) fn authorize(&self) -> Result<(), ApiError> {
        let may_read = |resource| self.caller.still_may(Operation::Read, resource);
        may_read(Resource::group(&self.group))?;
        self.topics.iter().try_for_each(|topic| may_read(Resource::topic(topic)))
    }

    /// Whether the caller is above its quota.
    pub(crate) fn is_throttled(&self) -> bool {
        self.caller.quota.took(Quota::ConsumerBytes, 0).ms() > 0
    }

    /// The jobs of the last take are being sent to the client.
    pub(crate) fn mark_delivered(&self, jobs: &[v1::SharedJob]) {
        self.undelivered.lock().clear();
        let mut leases = self.leases.lock();
        jobs.iter().for_each(|job| leases.add(job));
    }

    /// Ties a client's settlement to the lease that it received.
    pub(crate) fn resolve(&self, topic: String, settlement: Settlement) -> Settlement {
        self.leases.lock().resolve(topic, settlement)
    }

    fn note_taken(&self, taken: &[Taken]) {
        self.undelivered.lock().extend(taken.iter().map(|(handed, _)| *handed));
    }

    /// Returns the undelivered leases after the first `keep`, without counting a delivery.
    pub(crate) async fn return_undelivered(&self, keep: usize) {
        let returned =
            |of: &Handed| Settlement { of: *of, verdict: Verdict::Return, cause: String::new() };
        let surplus: Vec<_> = self.undelivered.lock().iter().skip(keep).map(returned).collect();
        self.undelivered.lock().truncate(keep);
        if !surplus.is_empty() {
            // If this fails, the leases expire.
            self.settle(surplus, 0).await;
        }
    }

    /// How long a lease is, once it has joined.
    pub(crate) fn lease_ms(&self) -> u32 {
        self.lease_ms.load(Relaxed)
    }

    /// 0: the answer did not say.
    fn note_lease(&self, lease_ms: u32) {
        if lease_ms > 0 {
            self.lease_ms.store(lease_ms, Relaxed);
        }
    }

    /// The partitions of its topics, as far as they exist.
    fn partitions(&self, image: &Image) -> BTreeSet<PartitionId> {
        let topics = self.topics.iter().filter_map(|name| image.topic_by_name(name));
        topics.flat_map(|topic| image.partitions_of(topic.id).map(|(id, _)| id)).collect()
    }

    /// Whether topics have come, gone or grown since it has joined.
    pub(crate) fn is_behind(&self, image: &Image) -> bool {
        self.member.lock().partitions != self.partitions(image)
    }

    /// Joins, or goes on with other partitions.
    pub(crate) async fn join(&self) -> Result<(), ApiError> {
        let partitions = self.partitions(&self.shares.metadata.image());
        let member = {
            let mut member = self.member.lock();
            member.partitions = partitions;
            member.clone()
        };
        match self.ask(ShareRequest::Join(self.id.clone(), member), WITHIN).await? {
            ShareAnswer::Joined { lease_ms } => {
                self.note_lease(lease_ms);
                Ok(())
            }
            answer => Err(unexpected(&answer)),
        }
    }

    async fn ask(&self, request: ShareRequest, wait: Duration) -> Result<ShareAnswer, ApiError> {
        self.shares.ask(&self.group, request, Instant::now() + wait).await
    }

    /// Takes up to `most` jobs, once there is one.
    pub(crate) async fn take(&self, most: usize) -> Result<Vec<v1::SharedJob>, ApiError> {
        loop {
            // Before jobs are leased, so that other workers can take them meanwhile.
            self.caller.quota.may_read().await;
            let request = ShareRequest::Take {
                member: self.id.clone(),
                most,
                only: None,
                has_none_of: BTreeSet::new(),
                metadata_offset: 0,
            };
            match self.ask(request, WAIT).await {
                Ok(ShareAnswer::Taken(taken, lease_ms)) => {
                    self.note_lease(lease_ms);
                    self.note_taken(&taken);
                    let jobs = self.with_records(taken).await?;
                    if !jobs.is_empty() {
                        return Ok(jobs);
                    }
                }
                Ok(answer) => return Err(unexpected(&answer)),
                // Another node coordinates the group now.
                Err(error) if error.reason == R::UnknownMember => self.join().await?,
                Err(error) if error.is_retriable() || error.is_indefinite() => {
                    sleep(RETRY_BACKOFF).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the records of as many jobs as the quota allows at once, and returns the other leases.
    pub(crate) async fn with_records(
        &self,
        taken: Vec<Taken>,
    ) -> Result<Vec<v1::SharedJob>, ApiError> {
        let image = self.shares.metadata.image();
        let jobs = taken.into_iter().map(|(handed, record)| {
            let image = &image;
            async move {
                let record = match record {
                    Some(record) => Some(record),
                    None => self.read(handed).await?,
                };
                let topic = image.topics.get(&handed.partition.topic);
                Ok::<_, ApiError>(topic.zip(record).map(|(topic, record)| v1::SharedJob {
                    topic: topic.name.clone(),
                    partition: handed.partition.index,
                    deliveries: handed.lease.deliveries.into(),
                    record: Some(record),
                    lease_id: handed.lease.id,
                }))
            }
        });
        let mut reads: FuturesOrdered<_> = jobs.collect();
        let limit = self.caller.quota.at_once(usize::MAX);
        let (mut jobs, mut count, mut bytes) = (Vec::new(), 0, 0);
        while bytes < limit
            && let Some(job) = reads.try_next().await?
        {
            count += 1;
            bytes += job.as_ref().map_or(0, v1::SharedJob::encoded_len);
            jobs.extend(job);
        }
        drop(reads);
        self.caller.quota.took(Quota::ConsumerBytes, bytes);
        self.return_undelivered(count).await;
        if jobs.is_empty() {
            self.undelivered.lock().clear();
        }
        Ok(jobs)
    }

    /// The record of a job. One that retention has removed is done.
    async fn read(&self, of: Handed) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let deadline = Instant::now() + WITHIN;
        loop {
            match self.shares.records.one(of.partition, of.lease.offset).await {
                Ok(Some(record)) => return Ok(Some(record)),
                Ok(None) => {
                    let (group, offset) = (&self.group, of.lease.offset);
                    tracing::warn!(%group, partition = %of.partition, offset, "a job is deleted");
                    let cause = String::new();
                    let done = Settlement { of, verdict: Verdict::Accept, cause };
                    let (done, _) = self.settle(vec![done], 0).await;
                    done.into_iter().collect::<Result<(), _>>()?;
                    return Ok(None);
                }
                Err(error)
                    if (error.is_retriable() || error.is_indefinite())
                        && Instant::now() < deadline =>
                {
                    sleep(RETRY_BACKOFF).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Says what became of jobs, and takes up to `take` others that are ready.
    ///
    /// # Errors
    /// For each JOB_NOT_LEASED: somebody else decides about it. LEADERSHIP_LOST: so it is, or a
    /// coordinator has taken it and was lost before it answered.
    pub(crate) async fn settle(
        &self,
        settlements: Vec<Settlement>,
        take: usize,
    ) -> (Vec<Result<(), ApiError>>, Vec<Taken>) {
        let (count, mut in_doubt) = (settlements.len(), false);
        let request = ShareRequest::Settle { member: self.id.clone(), settlements, take };
        let deadline = Instant::now() + WITHIN;
        let settled =
            self.shares.ask_noting_doubt(&self.group, request, deadline, &mut in_doubt).await;
        let (held, taken) = match settled {
            Ok(ShareAnswer::Settled { held, taken, lease_ms }) => {
                self.note_lease(lease_ms);
                self.note_taken(&taken);
                (held, taken)
            }
            Ok(answer) => return (vec![Err(unexpected(&answer)); count], Vec::new()),
            Err(error) => return (vec![Err(error); count], Vec::new()),
        };
        let lost = || match in_doubt {
            false => {
                let message = "its lease is over: the job took longer, or another worker has it";
                ApiError::new(R::JobNotLeased, message)
            }
            true => {
                let message = "the coordinator was lost before it answered: the job may be done";
                ApiError::new(R::LeadershipLost, message)
            }
        };
        let settled = held.into_iter().map(|held| if held { Ok(()) } else { Err(lost()) });
        (settled.collect(), taken)
    }

    /// Leaves the group. Its jobs go to others, unless it keeps their leases for its next stream.
    pub(crate) async fn leave(&self, keeps_leases: bool) {
        let request = if keeps_leases { ShareRequest::Detach } else { ShareRequest::Leave };
        let left = self.ask(request(self.id.clone()), WITHIN).await;
        if let Err(error) = left {
            tracing::debug!(group = %self.group, %error, "a worker's leases end by themselves");
        }
    }
}
