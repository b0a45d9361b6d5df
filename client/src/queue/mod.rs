//! Work queues: records that workers take one by one, as jobs.
//!
//! Any number of workers take jobs of the same topic, more than it has partitions, too. Each job is
//! leased to one of them. It is done once the worker has said so; if it fails, or the worker dies,
//! another one gets it. After five deliveries in vain it becomes a dead letter, in the topic's
//! neighbour `<topic>-dead`. How often, how long and in which order is up to the group
//! ([`Admin::alter_share_group`](crate::Admin::alter_share_group)).

mod job;
mod link;
mod settlement;

pub use job::Job;

use crate::queue::link::Link;
use crate::{Client, ClientError};
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use ottla_proto::RequestId;
use ottla_proto::v1::{self, ErrorReason};
use std::fmt::Display;
use tokio::sync::{mpsc, watch};

/// Jobs that one worker has at the same time, unless it says otherwise.
const AT_ONCE: usize = 10;

const CLOSE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// A worker that processes a topic's records as jobs. Created by [`Client::work_queue`].
///
/// Any number of workers can share a topic, even more than it has partitions. Each job is leased to
/// one worker at a time, and is redelivered if it fails or the worker dies. By default, a job moves
/// to the dead-letter topic `<topic>-dead` after five failed deliveries. Use
/// [`Admin::alter_share_group`](crate::Admin::alter_share_group) to configure retries, leases and
/// ordering.
#[derive(Clone, Debug)]
pub struct WorkQueue {
    client: Client,
    start: v1::WorkStart,
    at_once: usize,
    time_limit: Option<std::time::Duration>,
}

impl Client {
    /// Creates a worker that processes a topic's records as jobs, each leased to one worker at a
    /// time. The topic does not need to exist yet.
    ///
    /// ```no_run
    /// # async fn work() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = ottla_client::connect("localhost:7401").await?;
    /// let send = async |mail: ottla_client::Job| {
    ///     println!("to {}: {}", mail.key_str(), mail.value_str());
    ///     Ok::<_, String>(()) // Return an error to retry the job later.
    /// };
    /// client.work_queue("mails").run(send).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn work_queue(&self, topic: impl Into<String>) -> WorkQueue {
        let topic = topic.into();
        self.queue(topic.clone()).and_topic(topic)
    }

    /// Creates a worker for an existing queue. It takes jobs from whichever topics the queue has,
    /// including those bound later. A queue without topics uses the topic with its name.
    ///
    /// If neither exists, the worker fails with `UNKNOWN_GROUP`, unless `auto_create_topics` is set.
    #[must_use]
    pub fn queue(&self, name: impl Into<String>) -> WorkQueue {
        let start = v1::WorkStart { group: name.into(), ..Default::default() };
        WorkQueue { client: self.clone(), start, at_once: AT_ONCE, time_limit: None }
    }

    /// Creates a worker with its own temporary queue, which receives the topic's new records that
    /// match any of the filters, or all if there are none.
    ///
    /// The queue is created when the worker connects (see [`Jobs::connected`]), keeps no dead
    /// letters, and is deleted a minute after the worker stops.
    #[must_use]
    pub fn temporary_queue(
        &self,
        topic: impl Into<String>,
        filters: Vec<v1::RecordFilter>,
    ) -> WorkQueue {
        let mut queue = self.queue(format!("temporary-{}", RequestId::random().0.simple()));
        queue.start.temporary.push(v1::TopicBindings {
            topic: topic.into(),
            filters,
            earlier: Vec::new(),
        });
        queue
    }
}

impl WorkQueue {
    /// Sets the share group. Defaults to the topic name. Every group receives every job, and
    /// distributes the jobs among its workers.
    #[must_use]
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.start.group = name.into();
        self
    }

    /// Adds another topic to take jobs from.
    #[must_use]
    pub fn and_topic(mut self, name: impl Into<String>) -> Self {
        self.start.topics.push(name.into());
        self
    }

    /// Sets the maximum number of jobs this worker holds concurrently. Defaults to 10.
    #[must_use]
    pub fn concurrency(mut self, jobs: usize) -> Self {
        self.at_once = jobs.max(1);
        self
    }

    /// The earlier name of [`concurrency`](Self::concurrency).
    #[must_use]
    pub fn at_once(self, jobs: usize) -> Self {
        self.concurrency(jobs)
    }

    /// Sets how long this worker's leases last without a renewal, from a second to a day. Defaults to
    /// the queue's lease. Requires feature level 6.
    #[must_use]
    pub fn lease(mut self, duration: std::time::Duration) -> Self {
        self.start.lease_ms = Some(u32::try_from(duration.as_millis()).unwrap_or(u32::MAX));
        self
    }

    /// Makes [`run`](Self::run) drop a handler that takes longer than `limit`, and fail its job.
    #[must_use]
    pub fn time_limit(mut self, limit: std::time::Duration) -> Self {
        self.time_limit = Some(limit);
        self
    }

    /// Starts receiving jobs, for use in a custom processing loop.
    #[must_use]
    pub fn open(&self) -> Jobs {
        let (sender, jobs) = mpsc::channel(self.at_once);
        let link = Link::new(self.client.clone(), self.start.clone(), self.at_once);
        let has_connected = link.has_connected.subscribe();
        tokio::spawn(link.run(sender));
        Jobs { jobs, has_connected }
    }

    /// Runs `handle` on each job, processing several jobs concurrently.
    ///
    /// If the handler returns an error, the job is retried after a backoff. The error message is
    /// recorded if the job becomes a dead letter. The lease is renewed automatically until the
    /// handler ends or reaches its [`time_limit`](Self::time_limit).
    ///
    /// # Errors
    ///
    /// Returns only on a non-retriable error, such as `ACCESS_DENIED`. While no node is reachable,
    /// the worker keeps trying to reconnect.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, unfinished jobs are released to other workers.
    pub async fn run<E, F>(&self, handle: impl Fn(Job) -> F) -> Result<(), ClientError>
    where
        E: Display,
        F: Future<Output = Result<(), E>>,
    {
        let mut jobs = self.open();
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                job = jobs.next() => {
                    let Some(job) = job? else { return Ok(()) };
                    let lease = job.lease();
                    let limit = self.time_limit.unwrap_or(std::time::Duration::MAX);
                    let handled = tokio::time::timeout(limit, handle(job));
                    running.push(handled.map(move |outcome| (lease, outcome)));
                }
                Some((lease, outcome)) = running.next() => {
                    let told = match outcome {
                        Ok(Ok(())) => lease.accept(),
                        Ok(Err(error)) => lease.fail(&error.to_string()),
                        Err(_) => lease.fail("the handler exceeded its time limit"),
                    };
                    // The next job need not wait for the answer.
                    drop(told);
                }
            }
        }
    }
}

/// Receives the jobs leased to one worker, for use in a custom processing loop.
///
/// ```no_run
/// # async fn work(client: ottla_client::Client) -> Result<(), ottla_client::ClientError> {
/// let mut jobs = client.work_queue("mails").open();
/// while let Some(job) = jobs.next().await? {
///     println!("{}", job.value_str());
///     job.accept().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Jobs {
    jobs: mpsc::Receiver<Result<Job, ClientError>>,
    has_connected: watch::Receiver<bool>,
}

impl Jobs {
    /// Waits for the next job. A job that is dropped without being acknowledged is released for
    /// redelivery.
    ///
    /// # Errors
    ///
    /// Fails with a non-retriable error such as `ACCESS_DENIED`. Later calls return `None`.
    pub async fn next(&mut self) -> Result<Option<Job>, ClientError> {
        Ok(self.jobs.recv().await.transpose()?.inspect(Job::mark_started))
    }

    /// Waits until the worker has joined its queue for the first time.
    ///
    /// # Errors
    ///
    /// Fails like [`next`](Self::next).
    pub async fn connected(&mut self) -> Result<(), ClientError> {
        if self.has_connected.wait_for(|has| *has).await.is_ok() {
            return Ok(());
        }
        self.next().await.and(Err(ClientError::Closed))
    }

    /// Stops receiving jobs, and returns those that `next` has not returned yet to the queue. Jobs in
    /// progress keep their leases until they are settled.
    pub fn stop(&mut self) {
        self.jobs.close();
        while self.jobs.try_recv().is_ok() {}
    }

    /// Returns the jobs that `next` has not returned yet, and waits a few seconds for pending
    /// settlements. Call it before the process exits, so that no job has to wait for its lease.
    pub async fn close(self) {
        let Self { jobs, mut has_connected } = self;
        drop(jobs);
        // Fails when the link has stopped.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, has_connected.wait_for(|_| false)).await;
    }
}

/// Whether a worker was told that somebody else has its job by now.
pub(crate) fn is_lost(error: &ClientError) -> bool {
    error.is(ErrorReason::JobNotLeased)
}
