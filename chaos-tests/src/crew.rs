//! Workers do the jobs of a topic, whatever happens to the nodes. Each job that was sent ends once,
//! done or as a dead letter; one that is done does not come again; and jobs with the same key are
//! done one after the other.
//!
//! Not its job: the faults.

mod ledger;

pub use ledger::Figures;

use crate::progress;
use crate::transfers::values;
use anyhow::Context as _;
use ledger::{Heard, Ledger, Said};
use ottla_client::{Client, ClientError, IsolationLevel, Job, ProducerRecord, StartPosition, v1};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

/// The topic of the jobs, for the caller to create. The group has the same name.
pub const TOPIC: &str = "jobs";

/// Its partitions.
pub const PARTITIONS: u32 = 2;

/// The topic of the dead letters, for the caller to create, with one partition.
pub const DEAD_LETTERS: &str = "jobs-dead";

/// Jobs with the same key follow each other.
const OF_A_KEY: u64 = 4;

/// One job in so many fails at first.
const FAILS_ONE_IN: u64 = 7;

/// One job in so many is never done.
const REJECTED_ONE_IN: u64 = 13;

/// Deliveries before a job is given up.
const MOST_DELIVERIES: u32 = 5;

/// How long a lease is. A worker that is cut off loses its jobs within a fault.
const LEASE: Duration = Duration::from_secs(2);

/// Pause before a job that failed comes again.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// Pause between two jobs that are sent.
const PAUSE: Duration = Duration::from_millis(40);

/// How long a job takes.
const WORK: Duration = Duration::from_millis(3);

/// How long a worker stays before it goes without a word, and is back at once.
const STAYS: Duration = Duration::from_secs(4);

/// How often the group is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Pause before a worker that could not connect tries again.
const AGAIN: Duration = Duration::from_secs(1);

/// A sender, workers, and somebody who watches them.
pub struct Crew {
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
    closes: watch::Sender<bool>,
    sender: JoinSet<anyhow::Result<()>>,
    others: JoinSet<anyhow::Result<()>>,
}

impl Crew {
    /// Begins to work, with a worker for each of these clients.
    ///
    /// # Errors
    /// The group cannot be set up.
    pub async fn open(
        client: Client,
        workers: impl IntoIterator<Item = Client>,
    ) -> anyhow::Result<Self> {
        let ms = |time: Duration| u32::try_from(time.as_millis()).ok();
        let options = v1::ShareGroupOptions {
            ordered: Some(true),
            lease_ms: ms(LEASE),
            first_pause_ms: ms(FIRST_PAUSE),
            max_deliveries: Some(MOST_DELIVERIES),
            ..Default::default()
        };
        client.admin().alter_share_group(TOPIC, options, false).await?;
        let (ledger, closes) = (Arc::<Mutex<Ledger>>::default(), watch::Sender::new(false));
        let (mut sender, mut others) = (JoinSet::new(), JoinSet::new());
        sender.spawn(send(client.clone(), Arc::clone(&ledger), closes.subscribe()));
        others.spawn(look(client.clone(), Arc::clone(&ledger)));
        for client in workers {
            others.spawn(Worker(Arc::clone(&ledger)).come_and_go(client));
        }
        Ok(Self { client, ledger, closes, sender, others })
    }

    /// Another worker, for the caller to run and to kill.
    #[must_use]
    pub fn worker(&self) -> Worker {
        Worker(Arc::clone(&self.ledger))
    }

    /// How many jobs are done.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.ledger.lock().accepted()
    }

    /// To be called after the last fault. Sends one more job, waits for the backlog for as long as
    /// it shrinks, and checks the outcome of every job.
    ///
    /// # Errors
    /// A step makes no progress for `max_stall`, or a rule is broken.
    pub async fn close(mut self, max_stall: Duration) -> anyhow::Result<Figures> {
        self.closes.send_replace(true);
        while let Some(sent) =
            timeout(max_stall, self.sender.join_next()).await.context("the last job is not sent")?
        {
            sent.context("the sender panicked")??;
        }
        for partition in 0..PARTITIONS {
            let end = self.client.offset_of(TOPIC, partition, StartPosition::End).await?;
            let start = || async { self.ledger.lock().start(partition) };
            let drained = progress::wait_for(start, end, max_stall);
            drained.await.with_context(|| format!("{TOPIC}-{partition}"))?;
        }
        self.others.abort_all();
        while let Some(ended) = self.others.join_next().await {
            match ended {
                Err(error) if error.is_cancelled() => {}
                ended => ended.context("a worker panicked")??,
            }
        }
        let letters = values(&self.client, DEAD_LETTERS, 0, IsolationLevel::ReadCommitted);
        let letters =
            timeout(max_stall, letters).await.context("cannot read the dead letters")??;
        let dead: BTreeSet<u64> =
            letters.values().map(|it| it.parse()).collect::<Result<_, _>>()?;
        let ledger = std::mem::take(&mut *self.ledger.lock());
        ledger.judge(&dead).map_err(anyhow::Error::msg)
    }
}

/// Sends jobs until one is acknowledged that was sent after the last fault.
async fn send(
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
    closes: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let producer = client.producer();
    let topic = producer.topic(TOPIC).await?;
    let mut ticks = interval(PAUSE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 0_u64.. {
        ticks.tick().await;
        let is_last = *closes.borrow();
        let key = (number / OF_A_KEY).to_string();
        let sent = topic.send_and_wait(ProducerRecord::keyed(key, number.to_string())).await;
        if sent.is_ok() {
            ledger.lock().sent(number);
            if is_last {
                break;
            }
        }
    }
    Ok(())
}

/// Asks the group how far it is, for ever.
async fn look(client: Client, ledger: Arc<Mutex<Ledger>>) -> anyhow::Result<()> {
    let mut looks = interval(LOOK_EVERY);
    loop {
        looks.tick().await;
        // Nobody may be there to answer.
        let Ok(group) = client.admin().describe_share_group(TOPIC).await else { continue };
        let mut ledger = ledger.lock();
        group.partitions.iter().for_each(|queue| ledger.starts(queue.partition, queue.start));
    }
}

/// A worker of the crew.
#[derive(Clone)]
pub struct Worker(Arc<Mutex<Ledger>>);

impl Worker {
    async fn come_and_go(self, client: Client) -> anyhow::Result<()> {
        loop {
            // Its jobs go to others.
            if let Ok(ended) = timeout(STAYS, self.work(&client)).await {
                ended?;
            }
        }
    }

    /// Works until it is dropped.
    ///
    /// # Errors
    /// One that no fault explains.
    pub async fn live<F>(self, connect: impl Fn() -> F) -> anyhow::Result<()>
    where
        F: Future<Output = Result<Client, ClientError>>,
    {
        loop {
            match connect().await {
                Ok(client) => return self.work(&client).await,
                Err(_) => sleep(AGAIN).await,
            }
        }
    }

    async fn work(&self, client: &Client) -> anyhow::Result<()> {
        let mut jobs = client.work_queue(TOPIC).at_once(4).open();
        while let Some(job) = jobs.next().await.context("a worker gets no jobs")? {
            self.does(&job).await?;
        }
        Ok(())
    }

    async fn does(&self, job: &Job) -> anyhow::Result<()> {
        let (place, deliveries) = ((job.partition.partition, job.offset), job.deliveries);
        let number: u64 = job.value_str().parse()?;
        let what = (number, &*job.key_str());
        self.0.lock().begins(place, what, deliveries, MOST_DELIVERIES);
        sleep(WORK).await;
        if number.is_multiple_of(FAILS_ONE_IN) && deliveries == 1 {
            // Whether it is heard makes no difference: it comes again.
            let _ = job.fail("at first it always fails").await;
            return Ok(());
        }
        let said = match number.is_multiple_of(REJECTED_ONE_IN) {
            true => Said::Reject,
            false => Said::Accept,
        };
        let asked = self.0.lock().says(place, deliveries, said);
        let answer = match said {
            Said::Accept => job.accept().await,
            Said::Reject => job.reject("nobody can do it").await,
        };
        let heard = match answer {
            Ok(()) => Heard::Yes(asked),
            Err(error) if error.is_indefinite() => return Ok(()),
            Err(_) => Heard::No,
        };
        self.0.lock().hears(place, deliveries, (said, heard));
        Ok(())
    }
}
