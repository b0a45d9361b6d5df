//! Finds a partition's leader, repeatedly if need be. Hints and news from the metadata watch
//! are followed at once, everything else after a pause.

use crate::backoff::{Backoff, Deadline};
use crate::channel::Connection;
use crate::client::is_cut_short;
use crate::error::{lost, obstacle, timed_out, unknown_topic};
use crate::metadata::{FoundLeader, LeaderLookup};
use crate::unknown_topic::UnknownTopicRetry;
use crate::{Client, ClientError};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::time::Duration;
use tokio::time::sleep;
use tonic::Status;

/// Hints in a row that need no request for metadata. Two nodes that point at each other must not
/// cause a tight loop.
const HINTS_IN_A_ROW: u32 = 3;

/// How long a replaced leader may still take to answer earlier requests. An orderly transfer
/// needs less; a leader that hangs never answers.
const SUPERSEDED_GRACE: Duration = Duration::from_millis(100);

/// Wait state carried over to the next search after the same failure. It continues the
/// backoff, and does not mistake the old leader for a new one.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    backoff: Backoff,
    unknown: UnknownTopicRetry,
    /// Epoch of the last leader found.
    found: Option<u32>,
}

/// Finds the leader of a partition, for one call or one batch, and again after each failure.
pub(crate) struct LeaderSearch<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: u32,
    deadline: Deadline,
    waits: Waits,
    hints: u32,
}

impl<'a> LeaderSearch<'a> {
    pub(crate) fn new(
        client: &'a Client,
        topic: &'a str,
        partition: u32,
        deadline: Deadline,
    ) -> Self {
        Self { client, topic, partition, deadline, waits: Waits::default(), hints: 0 }
    }

    /// Continues the state of an earlier search for the same leader, with this one's deadline.
    pub(crate) fn instead_of(self, earlier: Self) -> Self {
        Self { deadline: self.deadline, ..earlier }
    }

    pub(crate) fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// Continues the waits of an earlier search.
    pub(crate) fn after(mut self, waits: Waits) -> Self {
        self.waits = waits;
        self
    }

    pub(crate) fn into_waits(self) -> Waits {
        self.waits
    }

    /// The leader has done what it was asked. The next failure is a new one, and its waits
    /// begin as short as the first.
    pub(crate) fn succeeded(&mut self) {
        let found = self.waits.found;
        self.waits = Waits { found, ..Waits::default() };
        self.hints = 0;
    }

    /// Returns the leader, as soon as there is one.
    pub(crate) async fn find(&mut self) -> Result<FoundLeader, ClientError> {
        loop {
            let error = match self.client.metadata().leader(self.topic, self.partition) {
                LeaderLookup::Known(leader) => {
                    self.waits.found = Some(leader.epoch);
                    return Ok(leader);
                }
                LeaderLookup::None => {
                    let message = format!("{}-{} has no leader", self.topic, self.partition);
                    ApiError::new(ErrorReason::LeaderNotAvailable, message).into()
                }
                LeaderLookup::UnknownTopic => {
                    let error = unknown_topic(self.topic);
                    self.waits.unknown.check(&error, self.deadline)?;
                    error
                }
                LeaderLookup::UnknownPartition { partitions } => {
                    let error = unknown_partition(self.topic, self.partition, partitions);
                    self.waits.unknown.check(&error, self.deadline)?;
                    error
                }
            };
            if self.deadline.is_over() {
                return Err(error);
            }
            // The cache is empty before the first request, so that one needs no backoff.
            let is_first = self.waits.unknown.take_first_look();
            if !is_first && self.pause().await == News::Yes {
                continue;
            }
            let time_left = self.deadline.remaining();
            match self.ask().await {
                Err(timeout) if !is_first && is_cut_short(&timeout, time_left) => {
                    return Err(error);
                }
                result => result?,
            }
        }
    }

    /// Handles a retriable failure: follows its hint at once, or pauses and requests metadata.
    pub(crate) async fn failed(&mut self, error: &ClientError) -> Result<(), ClientError> {
        if let Some(leader) = error.api().and_then(|api| api.leader.as_ref()) {
            let is_new = self.client.metadata().learn_leader(self.topic, self.partition, leader);
            // Others know already that this node leads now, and it will soon.
            let is_outdated = self.waits.found.is_some_and(|found| leader.epoch.0 < found);
            if (is_new || is_outdated) && self.hints < HINTS_IN_A_ROW {
                self.hints += 1;
                if is_outdated {
                    self.pause().await;
                }
                return Ok(());
            }
        }
        self.hints = 0;
        if error.is_unknown() {
            self.waits.unknown.check(error, self.deadline)?;
        }
        if let Some(wait) = error.retry_after() {
            self.deadline.sleep(wait).await;
        }
        // An overloaded node is still the leader.
        if self.pause().await == News::Yes || error.is(ErrorReason::Overloaded) {
            return Ok(());
        }
        // `find` uses what this brings, and the caller notices the deadline.
        match self.ask().await {
            Err(error) if !matches!(error, ClientError::DeadlineExceeded { .. }) => Err(error),
            _ => Ok(()),
        }
    }

    /// The same for a call that gives up at the deadline.
    ///
    /// # Errors
    /// What the call is to report.
    pub(crate) async fn again(
        &mut self,
        what: &str,
        error: &ClientError,
    ) -> Result<(), ClientError> {
        let last = Some(error.clone());
        match self.failed(error).await {
            Err(error) => Err(self.conclude(what, error, last)),
            // `find` knows a leader that does not answer as well as one that does.
            Ok(()) if self.deadline.is_over() => Err(timed_out(what, self.deadline, false, last)),
            Ok(()) => Ok(()),
        }
    }

    /// Waits for the backoff time, or until a newer leader is known.
    async fn pause(&mut self) -> News {
        let wait = self.waits.backoff.next();
        tokio::select! {
            biased;
            () = self.news() => News::Yes,
            () = self.deadline.sleep(wait) => News::No,
        }
    }

    /// Requests metadata, until a newer leader is known: the node that is asked may be the one
    /// that hangs.
    async fn ask(&self) -> Result<(), ClientError> {
        tokio::select! {
            biased;
            () = self.news() => Ok(()),
            answered = self.client.refresh_metadata(Some(self.topic), self.deadline) => answered,
        }
    }

    /// Waits until the metadata watch brings a newer leader than the last one found.
    async fn news(&self) {
        let found = self.waits.found;
        self.client.metadata().leader_after(self.topic, self.partition, found).await;
    }

    /// The error to report after `find` or `failed` returned one.
    pub(crate) fn conclude(
        &self,
        what: &str,
        error: ClientError,
        last: Option<ClientError>,
    ) -> ClientError {
        if self.deadline.is_over() && !error.is_unknown() {
            return timed_out(what, self.deadline, false, Some(obstacle(error, last)));
        }
        error
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum News {
    Yes,
    No,
}

impl Client {
    /// Makes a call to a partition's leader, and follows the leader until the deadline. Only
    /// for calls that change nothing.
    pub(crate) async fn ask_leader<T, F, C>(
        &self,
        what: &str,
        topic: &str,
        partition: u32,
        deadline: Deadline,
        call: C,
    ) -> Result<T, ClientError>
    where
        C: Fn(Connection, Duration) -> F,
        F: Future<Output = Result<T, Status>>,
    {
        self.call_leader(what, (topic, partition), deadline, call, &mut false).await
    }

    /// The same for an idempotent write. Sets `in_doubt` if a failed attempt may have been applied.
    pub(crate) async fn call_leader<T, F, C>(
        &self,
        what: &str,
        (topic, partition): (&str, u32),
        deadline: Deadline,
        call: C,
        in_doubt: &mut bool,
    ) -> Result<T, ClientError>
    where
        C: Fn(Connection, Duration) -> F,
        F: Future<Output = Result<T, Status>>,
    {
        let mut search = LeaderSearch::new(self, topic, partition, deadline);
        let mut last = None;
        loop {
            let leader = match search.find().await {
                Ok(leader) => leader,
                Err(error) => return Err(search.conclude(what, error, last)),
            };
            let patience = deadline.remaining();
            let answer = self.pool().attempt(&leader.endpoint, patience, |c| call(c, patience));
            match self.while_leading(topic, partition, &leader, answer).await {
                Ok(answer) => return Ok(answer),
                Err(error) if !error.is_retriable() => return Err(error),
                Err(error) => {
                    *in_doubt |= error.is_indefinite();
                    search.again(what, &error).await?;
                    last = Some(error);
                }
            }
        }
    }

    /// Waits for a leader's answer, but only briefly once another node leads.
    ///
    /// # Errors
    ///
    /// [`ClientError::Disconnected`] if the leader was replaced and does not answer.
    pub(crate) async fn while_leading<T>(
        &self,
        topic: &str,
        partition: u32,
        leader: &FoundLeader,
        answer: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let superseded = async {
            self.metadata().leader_after(topic, partition, Some(leader.epoch)).await;
            sleep(SUPERSEDED_GRACE).await;
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = superseded => {
                let why = format!("it is unresponsive and no longer leads {topic}-{partition}");
                Err(lost(&leader.endpoint, &why))
            }
        }
    }
}

fn unknown_partition(topic: &str, partition: u32, partitions: u32) -> ClientError {
    let message =
        format!("topic {topic} has {partitions} partitions; partition {partition} does not exist");
    ApiError::new(ErrorReason::UnknownPartition, message).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, TOPIC};
    use crate::{ClientOptions, StartPosition};

    /// A client whose deadline ends before the grace period of an unknown topic.
    async fn impatient(cluster: &Cluster) -> Client {
        let request_timeout = Duration::from_secs(1);
        cluster.client_with(ClientOptions { request_timeout, ..Default::default() }).await
    }

    /// The errors of both kinds of lookup, if the node sends only this many responses to each.
    async fn lookup_errors(responses: Option<usize>) -> [ClientError; 2] {
        let cluster = Cluster::start(1, 1).await;
        let client = impatient(&cluster).await;
        cluster.state.lock().metadata_responses = responses;
        let of_topic = client.partitions("missing").await.expect_err("no such topic");
        cluster.state.lock().metadata_responses = responses;
        let mut search = LeaderSearch::new(&client, "missing", 0, client.deadline());
        let Err(of_leader) = search.find().await else { panic!("no such topic") };
        [of_topic, of_leader]
    }

    #[tokio::test(start_paused = true)]
    async fn a_topic_that_is_unknown_until_the_deadline_is_reported_as_unknown() {
        for error in lookup_errors(None).await {
            assert!(error.is_unknown(), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_in_flight_at_the_deadline_does_not_hide_an_unknown_topic() {
        for error in lookup_errors(Some(1)).await {
            assert!(error.is_unknown(), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_topic_is_not_reported_as_unknown_without_a_response() {
        for error in lookup_errors(Some(0)).await {
            assert!(matches!(error, ClientError::DeadlineExceeded { .. }), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_that_had_enough_time_reports_its_timeout() {
        let cluster = Cluster::start(1, 1).await;
        let client = cluster.client().await;
        cluster.state.lock().metadata_responses = Some(1);
        let error = client.partitions("missing").await.expect_err("no response");
        assert!(matches!(error, ClientError::DeadlineExceeded { .. }), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_gives_up_on_a_leader_that_stays_down() {
        let cluster = Cluster::start(1, 1).await;
        let client = impatient(&cluster).await;
        cluster.elect_a_dead_node(2);
        let asked = client.offset_of(TOPIC, 0, StartPosition::End);
        let answer = tokio::time::timeout(Duration::from_secs(20), asked).await.expect("in time");
        let Err(ClientError::DeadlineExceeded { last: Some(last), .. }) = answer else {
            panic!("{answer:?}")
        };
        assert!(matches!(*last, ClientError::Connect { .. }), "{last}");
    }
}
