//! Writes orders keyed by customer, so that each customer's orders stay in sequence, and handles
//! delivery errors.
//!
//!     ottla dev --apply client/examples/cluster.toml    # in another terminal
//!     cargo run -p ottla-client --example orders

#![allow(clippy::print_stdout)] // what it is for

use ottla_client::{Client, ClientError, ProducerRecord};
use std::error::Error;

const CUSTOMERS: [&str; 3] = ["alice", "bob", "carol"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The cluster of OTTLA_BOOTSTRAP or of a profile, otherwise that of `ottla dev`.
    let client = Client::from_env().await?;

    // acks=all, written once, sent again for 30 seconds when a node is gone.
    let producer = client.producer();
    let topic = producer.topic("demo-orders").await?;

    let mut deliveries = Vec::new();
    for number in 0..30 {
        let customer = CUSTOMERS[number % CUSTOMERS.len()];
        // Waits while the producer's buffer is full.
        let record = ProducerRecord::keyed(customer, format!("order {number}"));
        deliveries.push((number, topic.send(record).await?));
    }

    // Nothing lingers any more, and the fate of each is known.
    producer.flush().await;
    for (number, delivery) in deliveries {
        match delivery.await {
            Ok(delivered) => {
                let offset = delivered.offset.unwrap_or_default();
                println!("order {number}: partition {}, offset {offset}", delivered.partition);
            }
            Err(error) => println!("order {number}: {}", advice(&error)),
        }
    }
    producer.shutdown().await;
    Ok(())
}

/// Errors are told apart by what can be done about them.
fn advice(error: &ClientError) -> String {
    if error.is_indefinite() {
        format!("may have been written; look before you send it again: {error}")
    } else if error.is_retriable() {
        format!("was not written; a later attempt may succeed: {error}")
    } else {
        format!("was not written, {}: {error}", error.reason_name())
    }
}
