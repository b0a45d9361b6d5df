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
use ottla_proto::v1::ErrorReason;
use std::fmt::Display;
use tokio::sync::mpsc;

/// Jobs that one worker has at the same time, unless it says otherwise.
const AT_ONCE: usize = 10;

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
    group: String,
    topics: Vec<String>,
    at_once: usize,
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
        let (client, group) = (self.clone(), topic.clone());
        WorkQueue { client, group, topics: vec![topic], at_once: AT_ONCE }
    }
}

impl WorkQueue {
    /// Sets the share group. Defaults to the topic name. Every group receives every job, and
    /// distributes the jobs among its workers.
    #[must_use]
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = name.into();
        self
    }

    /// Adds another topic to take jobs from.
    #[must_use]
    pub fn and_topic(mut self, name: impl Into<String>) -> Self {
        self.topics.push(name.into());
        self
    }

    /// Sets the maximum number of jobs this worker holds concurrently. Defaults to 10.
    #[must_use]
    pub fn at_once(mut self, jobs: usize) -> Self {
        self.at_once = jobs.max(1);
        self
    }

    /// Starts receiving jobs, for use in a custom processing loop.
    #[must_use]
    pub fn open(&self) -> Jobs {
        let (sender, jobs) = mpsc::channel(self.at_once);
        let link = Link::new(self.client.clone(), &self.group, &self.topics, self.at_once);
        tokio::spawn(link.run(sender));
        Jobs(jobs)
    }

    /// Runs `handle` on each job, processing several jobs concurrently.
    ///
    /// If the handler returns an error, the job is retried after a backoff. The error message is
    /// recorded if the job becomes a dead letter. A handler can run for any length of time, because
    /// the lease is renewed automatically.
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
                    running.push(handle(job).map(move |outcome| (lease, outcome)));
                }
                Some((lease, outcome)) = running.next() => {
                    let told = match outcome {
                        Ok(()) => lease.accept(),
                        Err(error) => lease.fail(&error.to_string()),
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
pub struct Jobs(mpsc::Receiver<Result<Job, ClientError>>);

impl Jobs {
    /// Waits for the next job. A job that is dropped without being acknowledged is released for
    /// redelivery.
    ///
    /// # Errors
    ///
    /// Fails with a non-retriable error such as `ACCESS_DENIED`. Later calls return `None`.
    pub async fn next(&mut self) -> Result<Option<Job>, ClientError> {
        self.0.recv().await.transpose()
    }
}

/// Whether a worker was told that somebody else has its job by now.
pub(crate) fn is_lost(error: &ClientError) -> bool {
    error.is(ErrorReason::JobNotLeased)
}
