//! The load of `bench/keys.py`. Fills a topic of one partition with keys, and then runs the workload
//! that each line of standard input names. Prints one number for each.

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use ottla_client::{Append, Client, ProducerRecord, v1};
use std::io::Write as _;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const WRITERS: usize = 64;
const VALUE: Bytes = Bytes::from_static(&[b'x'; 100]);
const DURATION: Duration = Duration::from_secs(5);
const READS: usize = 5_000;

/// About 16 KiB, the default batch of Kafka's producer.
const FILL_RECORDS: usize = 125;

fn key(number: usize) -> Bytes {
    format!("key.{number}").into()
}

struct Load {
    client: Client,
    topic: String,
    /// By the number of the key.
    versions: Vec<u64>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let [_, topic, keys] = &Vec::from_iter(std::env::args())[..] else {
        bail!("usage: key-load TOPIC KEYS")
    };
    let mut load = Load {
        client: Client::from_env().await?,
        topic: topic.clone(),
        versions: vec![0; keys.parse()?],
    };
    let mut result = load.fill().await?;
    loop {
        writeln!(std::io::stdout(), "{result}")?;
        let Some(line) = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?
        else {
            return Ok(());
        };
        result = match &*line? {
            kind @ ("conditional" | "unconditional" | "producer") => load.write(kind).await?,
            kind @ ("get" | "fetch") => load.read(kind).await?,
            other => bail!("unknown workload {other}"),
        };
    }
}

impl Load {
    /// Each writer's versions, and the number of its first key.
    fn shares(&mut self) -> impl Iterator<Item = (usize, &mut [u64])> {
        let size = self.versions.len().div_ceil(WRITERS);
        (0..).step_by(size).zip(self.versions.chunks_mut(size))
    }

    /// Returns records per second.
    async fn fill(&mut self) -> anyhow::Result<f64> {
        let (topic, started) = (&self.client.keys(&self.topic), Instant::now());
        let writers = self.shares().map(|(first, versions)| async move {
            for (first, batch) in
                (first..).step_by(FILL_RECORDS).zip(versions.chunks_mut(FILL_RECORDS))
            {
                let records =
                    (first..first + batch.len()).map(|it| ProducerRecord::keyed(key(it), VALUE));
                let base = topic.append(Append::new(records)).await?.base_offset;
                batch.iter_mut().zip(base..).for_each(|(version, offset)| *version = offset);
            }
            anyhow::Ok(())
        });
        try_join_all(writers).await?;
        Ok(self.versions.len() as f64 / started.elapsed().as_secs_f64())
    }

    /// Each writer writes random keys of its own, one at a time. Returns records per second.
    async fn write(&mut self, kind: &str) -> anyhow::Result<f64> {
        let (topic, producer) = (&self.client.keys(&self.topic), self.client.producer());
        let (producer, started) = (&producer.topic(&self.topic).await?, Instant::now());
        let writers = self.shares().map(|(first, versions)| async move {
            let mut count = 0.0;
            while started.elapsed() < DURATION {
                let index = rand::random_range(0..versions.len());
                let key = key(first + index);
                let record = ProducerRecord::keyed(key.clone(), VALUE);
                versions[index] = match kind {
                    "producer" => {
                        producer.send_and_wait(record).await?.offset.context("no offset")?
                    }
                    "unconditional" => topic.append(Append::new([record])).await?.last_offset,
                    _ => {
                        topic
                            .append(
                                Append::new([record]).expect_version(key, Some(versions[index])),
                            )
                            .await?
                            .last_offset
                    }
                };
                count += 1.0;
            }
            anyhow::Ok(count)
        });
        Ok(try_join_all(writers).await?.into_iter().sum::<f64>() / started.elapsed().as_secs_f64())
    }

    /// Reads random records, by key or by offset. Returns the p99 in microseconds.
    async fn read(&self, kind: &str) -> anyhow::Result<f64> {
        let (topic, mut latencies) = (self.client.keys(&self.topic), Vec::new());
        for _ in 0..READS {
            let number = rand::random_range(0..self.versions.len());
            let (offset, started) = (self.versions[number], Instant::now());
            if kind == "get" {
                ensure!(
                    topic.get(key(number)).await?.is_some_and(|it| it.offset == offset),
                    "wrong version"
                );
            } else {
                let request = v1::FetchRequest {
                    topic: self.topic.clone(),
                    offset,
                    max_bytes: 1,
                    ..Default::default()
                };
                ensure!(self.client.fetch_raw(&request).await?.next_offset > offset, "no record");
            }
            latencies.push(started.elapsed());
        }
        Ok(latencies.select_nth_unstable(READS * 99 / 100).1.as_secs_f64() * 1e6)
    }
}
