//! The workload of `ottla bench routing` on a topic exchange with quorum queues.
//!
//! Prints one line when the measurement starts and the report when it ends, so that the caller can
//! sample the servers' CPU time.

#[path = "../../../../cli/src/bin/ottla-bench/routing/workload.rs"]
mod workload;

use anyhow::ensure;
use clap::Parser;
use futures_lite::StreamExt as _;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions,
    ConfirmSelectOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties, Consumer};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;
use workload::{Tally, WORKERS_PER_CONNECTION, Workers, Workload};

/// The built-in durable topic exchange.
const EXCHANGE: &str = "amq.topic";

const PERSISTENT: u8 = 2;

#[derive(Parser)]
struct Args {
    /// Addresses of the servers.
    #[arg(long, value_delimiter = ',', required = true)]
    servers: Vec<String>,

    #[command(flatten)]
    workload: Workload,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { servers, workload } = Args::parse();
    let tally = Arc::new(Tally::new(workload)?);
    let publisher = connect(&servers[0]).await?;
    let channel = publisher.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;

    // A queue's leader is on the node that declares it. Its workers connect to the same node, as
    // Ottla's workers connect to their coordinator.
    let (mut workers, mut connections) = (Workers::new(), Vec::new());
    for (node, server) in servers.iter().enumerate() {
        let mut consumers = 0_u32;
        for queue in (0..workload.queues).skip(node).step_by(servers.len()) {
            for worker in 0..workload.workers {
                if consumers.is_multiple_of(WORKERS_PER_CONNECTION) {
                    connections.push(connect(server).await?);
                }
                consumers += 1;
                let channel = connections[connections.len() - 1].create_channel().await?;
                if worker == 0 {
                    declare(&channel, &workload, queue).await?;
                }
                channel.basic_qos(workload.prefetch, BasicQosOptions::default()).await?;
                let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
                let consumer = channel
                    .basic_consume(name(queue).into(), "".into(), options, arguments)
                    .await?;
                workers.spawn(consume(channel, consumer, queue, Arc::clone(&tally)));
            }
        }
    }

    println!("started");
    let start = Instant::now();
    tokio::try_join!(publish(&channel, &workload), tally.wait(&mut workers))?;
    println!("{}", serde_json::json!({ "measured": workload.report(start.elapsed()) }));

    workload::finish(workers).await?;
    for queue in 0..workload.queues {
        let left = channel.queue_delete(name(queue).into(), QueueDeleteOptions::default()).await?;
        ensure!(left == 0, "queue {queue} has {left} unexpected messages");
    }
    Ok(())
}

fn name(queue: u32) -> String {
    format!("routing-{}-{queue}", std::process::id())
}

async fn connect(server: &str) -> anyhow::Result<Connection> {
    Ok(Connection::connect(&format!("amqp://{server}/%2f"), ConnectionProperties::default())
        .await?)
}

async fn declare(channel: &Channel, workload: &Workload, queue: u32) -> anyhow::Result<()> {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert("x-queue-leader-locator".into(), AMQPValue::LongString("client-local".into()));
    let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(name(queue).into(), options, arguments).await?;
    let (pattern, options) = (workload.pattern(queue).into(), QueueBindOptions::default());
    channel
        .queue_bind(name(queue).into(), EXCHANGE.into(), pattern, options, FieldTable::default())
        .await?;
    Ok(())
}

async fn publish(channel: &Channel, workload: &Workload) -> anyhow::Result<()> {
    let mut in_flight = VecDeque::new();
    for number in 0..workload.records {
        let (key, value) = (workload.routing_key(number).into(), workload.value(number));
        let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        let options = BasicPublishOptions::default();
        in_flight.push_back(
            channel.basic_publish(EXCHANGE.into(), key, options, &value, properties).await?,
        );
        if in_flight.len() >= workload.in_flight as usize
            && let Some(oldest) = in_flight.pop_front()
        {
            ensure!(oldest.await?.is_ack(), "a publish was rejected");
        }
    }
    for confirm in in_flight {
        ensure!(confirm.await?.is_ack(), "a publish was rejected");
    }
    Ok(())
}

/// Takes the channel to keep it open.
async fn consume(
    _channel: Channel,
    mut consumer: Consumer,
    queue: u32,
    tally: Arc<Tally>,
) -> anyhow::Result<()> {
    while let Some(delivery) = consumer.try_next().await? {
        tally.receive(queue, &delivery.data)?;
        delivery.ack(BasicAckOptions::default()).await?;
        tally.acknowledge();
    }
    Ok(())
}
