//! Two consumer groups read the same orders independently. Billing has two members that share the
//! partitions. Shipping processes many customers concurrently while keeping each customer's orders
//! in sequence.
//!
//!     ottla dev --apply client/examples/cluster.toml    # in another terminal
//!     cargo run -p ottla-client --example order_processing

#![allow(clippy::print_stdout)] // what it is for

use ottla_client::processing::Parallel;
use ottla_client::{Client, Consumer, ProducerRecord};
use std::collections::HashMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

const TOPIC: &str = "demo-purchases";
const ORDERS: u64 = 300;
const CUSTOMERS: u64 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::from_env().await?;
    let producer = client.producer();
    let orders = producer.topic(TOPIC).await?;
    // Order numbers increase from one run to the next.
    let first = u64::try_from(UNIX_EPOCH.elapsed()?.as_micros())?;
    for number in first..first + ORDERS {
        let customer = format!("customer {}", number % CUSTOMERS);
        orders.send(ProducerRecord::keyed(customer, number.to_string())).await?;
    }
    producer.flush().await;

    let (billed, shipped) = tokio::join!(bill(&client), ship(&client, first));
    println!("billed {}, shipped {}", billed?, shipped?);
    producer.shutdown().await;
    Ok(())
}

/// Two members: each order is billed by one of them.
async fn bill(client: &Client) -> Result<u64, Box<dyn Error>> {
    let billed = AtomicU64::new(0);
    let member = || async {
        let group = format!("{TOPIC}-billing");
        let consumer = Consumer::builder(client).group(group).subscribe([TOPIC]).build().await?;
        while billed.load(Relaxed) < ORDERS {
            // The other member may have had the last one meanwhile.
            let next = tokio::time::timeout(POLL_INTERVAL, consumer.next_record()).await;
            if let Ok(order) = next
                && order?.is_some()
            {
                billed.fetch_add(1, Relaxed);
            }
        }
        // What was read is committed, and the partitions go to whoever is left.
        consumer.commit().await?;
        consumer.close().await
    };
    let (one, other) = tokio::join!(member(), member());
    one?;
    other?;
    Ok(billed.load(Relaxed))
}

/// Eight customers at once, the orders of each in their order.
async fn ship(client: &Client, first: u64) -> Result<usize, Box<dyn Error>> {
    let group = format!("{TOPIC}-shipping");
    let builder = Consumer::builder(client).group(group).subscribe([TOPIC]);
    let consumer = builder.manual_commit().build().await?;
    let shipped: Arc<Mutex<HashMap<String, Vec<u64>>>> = Arc::default();
    let done = Arc::new(tokio::sync::Notify::new());
    let work = Parallel::new(&consumer, 8).run(|order| {
        let (shipped, done) = (Arc::clone(&shipped), Arc::clone(&done));
        async move {
            let number: u64 = order.value_str().parse()?;
            // An earlier run may have ended before it committed its last orders.
            if number < first {
                return Ok(());
            }
            let mut all = shipped.lock().expect("nobody panics");
            let before = all.entry(order.key_str().into_owned()).or_default();
            assert!(before.last().is_none_or(|last| *last <= number), "in order");
            before.push(number);
            if all.values().map(Vec::len).sum::<usize>() as u64 >= ORDERS {
                done.notify_one();
            }
            Ok::<(), std::num::ParseIntError>(())
        }
    });
    tokio::select! {
        ended = work => ended?,
        () = done.notified() => {}
    }
    consumer.close().await?;
    let shipped = shipped.lock().expect("nobody panics");
    Ok(shipped.values().map(Vec::len).sum())
}
