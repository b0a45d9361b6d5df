//! Random operations through the Rust client.

use super::context::{Context, partition_of, random_key};
use super::history::{Call, Page, Stored, Write};
use futures::FutureExt as _;
use futures::future::join_all;
use ottla_client::{Append, Client, HistoryOptions, KeyedTopic, Producer, ProducerOptions};
use rand::{random, random_range};
use std::sync::Arc;

pub(super) struct Session {
    context: Arc<Context>,
    topic: KeyedTopic,
    producer: Producer,
}

impl Session {
    pub(super) fn new(context: &Arc<Context>, client: &Client) -> Self {
        let delivery_timeout = client.options().request_timeout;
        let producer =
            Producer::new(client, ProducerOptions { delivery_timeout, ..Default::default() });
        Self {
            context: Arc::clone(context),
            topic: client.keys(context.environment.topic),
            producer,
        }
    }

    /// A session stays with one partition, so that the outage of another does not block it.
    pub(super) async fn run(self, partition: u32) -> anyhow::Result<()> {
        while self.context.pause().await {
            self.step(partition).boxed().await?;
        }
        Ok(())
    }

    async fn step(&self, partition: u32) -> anyhow::Result<()> {
        let (context, key) = (&self.context, &random_key(partition));
        let end = context.partition(key).lock().end;
        let update = || context.compare_and_set(key, context.version(key));
        let writes = match random_range(0..12) {
            0..2 => return self.get(key).await,
            2 => {
                let from = random::<bool>().then(|| random_range(0..=end));
                let options = HistoryOptions {
                    newest_first: random(),
                    from,
                    max_records: random_range(1..6),
                };
                return self.read_pages(key, options, 3).await.map(drop);
            }
            3..5 => {
                self.produce(key).await;
                return self.get(key).await;
            }
            5 => vec![context.compare_and_set(key, None)],
            6 => vec![Write {
                entries: vec![context.entry(key)],
                expected_end: Some(end),
                ..Write::default()
            }],
            7..9 => {
                let (mut write, written, guard) =
                    (update(), random_key(partition), random_key(partition));
                write.entries.push(context.entry(&written));
                write
                    .conditions
                    .extend([written, guard].map(|it| (it.clone(), context.version(&it))));
                vec![write]
            }
            // These share a request, so the leader often checks them in one append to its log.
            9 => vec![update(), update(), update()],
            _ => vec![update()],
        };
        join_all(writes.into_iter().map(|write| self.append(write))).await;
        Ok(())
    }

    /// Reads a key's whole history in both directions, and updates it. Retries until all succeed.
    pub(super) async fn audit(&self, key: String) -> anyhow::Result<()> {
        for newest_first in [false, true] {
            let options = HistoryOptions { newest_first, from: None, max_records: 50 };
            while !self.read_pages(&key, options, usize::MAX).await? {
                self.context.pause().await;
            }
        }
        loop {
            let mut write = self.context.compare_and_set(&key, self.context.version(&key));
            // Compaction could remove a tombstone while the final log is read.
            write.entries[0].value.get_or_insert_default();
            if self.append(write).await {
                return Ok(());
            }
            self.context.pause().await;
        }
    }

    async fn get(&self, key: &str) -> anyhow::Result<()> {
        let start = self.context.tick();
        match self.topic.get(key.to_owned()).boxed().await {
            Ok(record) => {
                let record = record.map(Stored::from_record).transpose()?;
                self.context.record(start, Call::Read(Page::latest(key, record)));
            }
            Err(error) => self.context.log_error(key, &error),
        }
        Ok(())
    }

    /// Returns whether it reached the last page.
    async fn read_pages(
        &self,
        key: &str,
        mut options: HistoryOptions,
        max_pages: usize,
    ) -> anyhow::Result<bool> {
        for _ in 0..max_pages {
            let start = self.context.tick();
            let result = self.topic.history(key.to_owned(), options).boxed().await;
            let Ok(found) = result.inspect_err(|it| self.context.log_error(key, it)) else { break };
            anyhow::ensure!(
                found.records.len() <= options.max_records as usize,
                "{found:?} exceeds {options:?}"
            );
            let is_compacted = self.context.environment.is_compacted;
            anyhow::ensure!(
                found.is_complete || is_compacted,
                "{found:?} is incomplete without cause"
            );
            let page = Page {
                key: key.to_owned(),
                newest_first: options.newest_first,
                from: options.from,
                next: found.next.and_then(|it| it.from),
                version: found.version,
                records: found
                    .records
                    .into_iter()
                    .map(Stored::from_record)
                    .collect::<Result<_, _>>()?,
            };
            self.context.record(start, Call::Read(page));
            let Some(next) = found.next else { return Ok(true) };
            options = next;
        }
        Ok(false)
    }

    /// Returns whether it was acknowledged.
    async fn append(&self, write: Write) -> bool {
        let mut append = Append::new(write.entries.iter().map(|it| it.to_record()));
        for (key, version) in &write.conditions {
            append = append.expect_version(key.clone(), *version);
        }
        if let Some(end) = write.expected_end {
            append = append.expect_end(partition_of(&write.entries[0].key), end);
        }
        let start = self.context.tick();
        let result = self.topic.append(append).boxed().await.map(|it| it.base_offset);
        let is_written = result.is_ok();
        self.context.record_write(start, write, result);
        is_written
    }

    async fn produce(&self, key: &str) {
        let (entry, start) = (self.context.entry(key), self.context.tick());
        let sent = self.producer.send_and_wait(self.context.environment.topic, entry.to_record());
        let result = sent.boxed().await.map(|it| it.offset.expect("acks=all returns an offset"));
        self.context.record_write(
            start,
            Write { entries: vec![entry], ..Write::default() },
            result,
        );
    }
}
