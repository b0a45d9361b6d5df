//! The Rust client's driver for the fault tests. See README.md.

#![expect(clippy::print_stdout, reason = "the test reads the output")]

use anyhow::{Context as _, bail};
use ottla_client::processing::exactly_once;
use ottla_client::{
    Client, ClientError, ConsumedBatch, Consumer, Job, Producer, ProducerOptions, ProducerRecord,
};
use serde_json::json;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (client, arguments) = (Client::from_env().await?, Vec::from_iter(std::env::args()));
    let (sender, mut input) = channel(1);
    std::thread::spawn(move || {
        std::io::stdin()
            .lines()
            .map_while(Result::ok)
            .all(|line| sender.blocking_send(line).is_ok())
    });
    let member =
        |topic: &str, group: &str| Consumer::builder(&client).group(group).subscribe([topic]);
    match Vec::from_iter(arguments.iter().map(String::as_str))[1..] {
        ["produce", topic] => produce(&client.producer(), topic, input).await,
        ["count", topic] => count(&client, topic, input).await,
        ["consume", topic, group] => {
            let consumer = member(topic, group).build().await?;
            while let Some(it) = tokio::select! {
                record = consumer.next_record() => record?,
                _ = input.recv() => None,
            } {
                let (partition, offset, value) =
                    (it.partition.partition, it.offset, it.value_str());
                println!("{}", json!({ "partition": partition, "offset": offset, "value": value }));
            }
            Ok(consumer.close().await?)
        }
        ["copy", topic, group, target, id] => {
            let consumer = member(topic, group).manual_commit().build().await?;
            let options = ProducerOptions {
                transactional_id: Some(id.to_owned()),
                transaction_timeout: Duration::from_secs(10),
                ..Default::default()
            };
            let producer = Producer::new(&client, options);
            let copy = async |batch: ConsumedBatch| {
                for it in batch.records {
                    drop(
                        producer
                            .send(target, record(batch.partition.partition, &it.value_str()))
                            .await?,
                    );
                }
                anyhow::Ok(())
            };
            tokio::select! {
                ended = exactly_once(&consumer, &producer, copy) => ended?,
                _ = input.recv() => {}
            }
            Ok(consumer.close().await?)
        }
        ["work", queue] => {
            let queue = client.queue(queue).concurrency(4);
            let work = async |job: Job| {
                println!("{}", json!({ "value": job.value_str() }));
                anyhow::Ok(())
            };
            tokio::select! {
                ended = queue.run(work) => Ok(ended?),
                _ = input.recv() => Ok(()),
            }
        }
        _ => bail!("see sdk/conformance/README.md for the arguments"),
    }
}

fn record(partition: u32, value: &str) -> ProducerRecord {
    ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value.to_owned()) }
}

async fn count(client: &Client, topic: &str, mut input: Receiver<String>) -> anyhow::Result<()> {
    let counters = client.keys(topic);
    while let Some(key) = input.recv().await {
        let mut value = 0_u64;
        let updated = counters.update(key.clone(), |latest| {
            let text = latest.and_then(|it| it.value.as_deref()).unwrap_or(b"0");
            value = serde_json::from_slice::<u64>(text)? + 1;
            anyhow::Ok(vec![ProducerRecord::value(value.to_string())])
        });
        let report = match updated.await {
            Ok(_) => json!({ "key": key, "value": value }),
            Err(error) => {
                let it: ClientError = error.downcast()?;
                json!({ "key": key, "error": it.to_string(), "indefinite": it.is_indefinite() })
            }
        };
        println!("{report}");
    }
    Ok(())
}

async fn produce(
    producer: &Producer,
    topic: &str,
    mut input: Receiver<String>,
) -> anyhow::Result<()> {
    let mut reports = JoinSet::new();
    while let Some(line) = input.recv().await {
        let (partition, value) = line.split_once(' ').context("expected PARTITION VALUE")?;
        let (delivery, value) =
            (producer.send(topic, record(partition.parse()?, value)).await?, value.to_owned());
        reports.spawn(async move {
            let mut report = match delivery.await {
                Ok(it) => json!({ "offset": it.offset }),
                Err(it) => json!({ "error": it.to_string(), "indefinite": it.is_indefinite() }),
            };
            report["value"] = value.into();
            println!("{report}");
        });
    }
    reports.join_all().await;
    Ok(())
}
