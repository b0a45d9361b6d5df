//! An ordered queue on the indexed topic. It rejects some events, which an operator redrives.

use crate::sim::application::retry;
use crate::sim::load::created;
use crate::sim::shared::TOPIC;
use anyhow::{Context as _, ensure};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ottla_client::processing::{redrive, replayed_for};
use ottla_client::{Bytes, Client, Job, v1};
use ottla_proto::SHARES_TOPIC;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const QUEUE: &str = "projection";
const DEAD_LETTERS: &str = "projection-dead";

/// A partition and an offset.
type Position = (u32, u64);

#[derive(Default)]
pub(super) struct Projection {
    /// The key and value of each event that a worker tried to reject.
    rejected: RefCell<BTreeMap<Position, [Option<Bytes>; 2]>>,
    redelivered: RefCell<BTreeSet<Position>>,
    accepted: RefCell<BTreeSet<Position>>,
}

impl Projection {
    pub(super) async fn create(client: &Client) -> anyhow::Result<Self> {
        for topic in [SHARES_TOPIC, DEAD_LETTERS] {
            created(client, topic, 1).await?;
        }
        let options = v1::ShareGroupOptions {
            ordered: Some(true),
            lease_ms: Some(2_000),
            max_deliveries: Some(1_000),
            dead_letter_topic: Some(DEAD_LETTERS.to_owned()),
            ..Default::default()
        };
        client.admin().alter_share_group(QUEUE, options, false).await?;
        client.admin().subscribe_share_group(QUEUE, [TOPIC]).await?;
        Ok(Self::default())
    }

    /// Ends only with a failure.
    pub(super) async fn run(&self, client: &Client) -> anyhow::Result<()> {
        let work = async {
            let mut jobs = client.queue(QUEUE).at_once(16).open();
            let jobs = stream::unfold(&mut jobs, async |it| Some((it.next().await, it)));
            let jobs = jobs.map(|job| job?.context("the jobs ended"));
            jobs.try_for_each_concurrent(16, |job| self.process(job)).await
        };
        let operate = async {
            let producer = client.producer();
            loop {
                sleep(Duration::from_millis(300)).await;
                let limit = Duration::from_millis(1 << rand::random_range(4..14));
                // Failures and interruptions are expected: `check` verifies the result.
                drop(
                    timeout(
                        limit,
                        redrive(client, &producer, QUEUE, DEAD_LETTERS, "").boxed_local(),
                    )
                    .await,
                );
            }
        };
        tokio::select! {
            biased;
            failed = work => failed,
            never = operate => never,
        }
    }

    async fn process(&self, job: Job) -> anyhow::Result<()> {
        let (at, event) =
            ((job.partition.partition, job.offset), [job.key.clone(), job.value.clone()]);
        if replayed_for(&job).is_some() {
            ensure!(
                self.rejected.borrow().get(&at) == Some(&event),
                "{at:?} was redriven as {event:?}"
            );
            self.redelivered.borrow_mut().insert(at);
        } else if job.offset.is_multiple_of(40) {
            self.rejected.borrow_mut().insert(at, event);
            return job.reject("a bug").await.or(Ok(()));
        }
        ensure!(
            job.accept().await.is_err() || self.accepted.borrow_mut().insert(at),
            "{at:?} was accepted twice"
        );
        Ok(())
    }

    /// Waits until the events that were rejected so far have returned. Returns their number.
    pub(super) async fn check(&self) -> anyhow::Result<usize> {
        let rejected = BTreeSet::from_iter(self.rejected.borrow().keys().copied());
        retry("redriving the events", async || {
            let redelivered = self.redelivered.borrow();
            let missing = &rejected - &redelivered;
            ensure!(missing.is_empty() && !redelivered.is_empty(), "{missing:?} have not returned");
            Ok(redelivered.len())
        })
        .await
    }
}
