//! Sends notifications through a work queue. Any idle worker takes the next job. A failed job is
//! retried after a backoff, and after several failures becomes a dead letter with the cause
//! attached. Once the cause is fixed, the dead letters are replayed to the queue. A status service
//! handles requests concurrently.
//!
//!     ottla dev --apply client/examples/cluster.toml    # in another terminal
//!     cargo run -p ottla-client --example notifications

#![allow(clippy::print_stdout)] // what it is for

use ottla_client::processing::{Requester, replay_dead_letters, respond};
use ottla_client::{Client, ClientError, Consumer, Producer, ProducerRecord};
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The queue has the same name.
const TOPIC: &str = "demo-notifications";
const NOTIFICATIONS: usize = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Sends to whoever has a mailbox; that of number 7 is full for a while.
#[derive(Default)]
struct Mailer {
    sent: Mutex<BTreeSet<String>>,
    has_room: AtomicBool,
    seen: Mutex<BTreeSet<String>>,
}

impl Mailer {
    async fn send(&self, to: String) -> Result<(), String> {
        if to == "7" && !self.has_room.load(Relaxed) {
            return Err("the mailbox is full".to_owned());
        }
        // Every third fails at first.
        let is_first = self.seen.lock().expect("nobody panics").insert(to.clone());
        if is_first && to.ends_with(['0', '3', '6', '9']) {
            return Err("the line is busy".to_owned());
        }
        self.sent.lock().expect("nobody panics").insert(to);
        Ok(())
    }

    fn sent(&self) -> usize {
        self.sent.lock().expect("nobody panics").len()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::from_env().await?;
    let producer = client.producer();
    let notifications = producer.topic(TOPIC).await?;
    for number in 0..NOTIFICATIONS {
        notifications.send(ProducerRecord::value(number.to_string())).await?;
    }
    producer.flush().await;

    let mailer = Mailer::default();
    notify(&client, &mailer, NOTIFICATIONS - 1).await?;
    println!("sent {}, one is a dead letter", mailer.sent());

    mailer.has_room.store(true, Relaxed);
    let (group, dead) = (format!("{TOPIC}-redrive"), format!("{TOPIC}-dead"));
    let replayed = replay_dead_letters(&client, &producer, &group, &dead, |_, failure| {
        println!("replaying {} of {}: {}", failure.offset, failure.partition, failure.cause);
        true
    });
    let replayed = replayed.await?;
    notify(&client, &mailer, NOTIFICATIONS).await?;
    println!("replayed {replayed}, sent {}", mailer.sent());
    status(&client, &producer, &mailer).await?;
    producer.shutdown().await;
    Ok(())
}

/// Works until `sent` notifications were sent, and the queue has no unfinished jobs.
async fn notify(client: &Client, mailer: &Mailer, sent: usize) -> Result<(), ClientError> {
    let queue = client.work_queue(TOPIC);
    let work = queue.run(|job| mailer.send(job.value_str().into_owned()));
    let done = async {
        loop {
            let is_sent = mailer.sent() >= sent;
            let queue = client.admin().describe_share_group(TOPIC).await?;
            let jobs = queue.group.unwrap_or_default();
            if is_sent && jobs.unread + jobs.ready + jobs.leased + jobs.later + jobs.dead == 0 {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        ended = work => ended,
        done = done => done,
    }
}

/// Asks over a topic how many were sent.
async fn status(
    client: &Client,
    producer: &Producer,
    mailer: &Mailer,
) -> Result<(), Box<dyn Error>> {
    let (requests, replies) = ("demo-status-requests", "demo-status-replies");
    let group = format!("{requests}-service");
    let consumer = Consumer::builder(client).group(group).subscribe([requests]).build().await?;
    let service = respond(&consumer, producer, |_request| async {
        Ok::<_, String>(mailer.sent().to_string().into())
    });
    let requester = Requester::start(client, producer, requests, replies).await?;
    let request = requester.request(ProducerRecord::value("how many?"), Duration::from_secs(30));
    tokio::select! {
        ended = service => ended?,
        reply = request => {
            println!("the service says {}", reply?.value_str());
        }
    }
    consumer.close().await?;
    Ok(())
}
