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

/// Workers for the jobs of a topic. Made by [`Client::work_queue`].
#[derive(Clone, Debug)]
pub struct WorkQueue {
    client: Client,
    group: String,
    topics: Vec<String>,
    at_once: usize,
}

impl Client {
    /// Takes the records of a topic as jobs, each for one worker. The records of a topic that does
    /// not exist yet come once it does.
    ///
    /// ```no_run
    /// # async fn work() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = ottla_client::connect("localhost:7401").await?;
    /// let send = async |mail: ottla_client::Job| {
    ///     println!("to {}: {}", mail.key_str(), mail.value_str());
    ///     Ok::<_, String>(()) // An error: try it again later.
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
    /// The group that shares the jobs; by default it has the topic's name. Each group does every
    /// job.
    #[must_use]
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = name.into();
        self
    }

    /// Takes the jobs of another topic as well.
    #[must_use]
    pub fn and_topic(mut self, name: impl Into<String>) -> Self {
        self.topics.push(name.into());
        self
    }

    /// How many jobs this worker has at the same time; 10 by default.
    #[must_use]
    pub fn at_once(mut self, jobs: usize) -> Self {
        self.at_once = jobs.max(1);
        self
    }

    /// Begins to take jobs.
    #[must_use]
    pub fn open(&self) -> Jobs {
        let (sender, jobs) = mpsc::channel(self.at_once);
        let link = Link::new(self.client.clone(), &self.group, &self.topics, self.at_once);
        tokio::spawn(link.run(sender));
        Jobs(jobs)
    }

    /// Does jobs, several at the same time. One whose handler returns an error is tried again
    /// after a pause; the error's text stands in its dead letter. A handler may take as long as it
    /// needs: its lease goes on meanwhile.
    ///
    /// Ends only with an error. If this is dropped, others get the jobs that are not done.
    ///
    /// # Errors
    ///
    /// Such as ACCESS_DENIED. While no node can be reached, it waits for one.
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

/// The jobs of one worker, for a loop of one's own.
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
    /// The next job, once there is one. A job that is dropped goes to another worker.
    ///
    /// # Errors
    ///
    /// Such as ACCESS_DENIED. After that there are no more jobs: `None`.
    pub async fn next(&mut self) -> Result<Option<Job>, ClientError> {
        self.0.recv().await.transpose()
    }
}

/// Whether a worker was told that somebody else has its job by now.
pub(crate) fn is_lost(error: &ClientError) -> bool {
    error.is(ErrorReason::JobNotLeased)
}
