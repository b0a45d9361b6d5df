//! A workload whose results depend on a log's indexes: unordered timestamps, as a backfill writes them,
//! and aborted transactions on a compacted topic.
//!
//! The expected results come from the records alone, so they are those of an undamaged cluster.

use anyhow::{Context as _, ensure};
use ottla_client::{
    Client, IsolationLevel, NewTopic, PartitionReader, Producer, ProducerOptions, ProducerRecord,
    ReaderOptions, Record, StartPosition, TopicChange,
};
use std::collections::BTreeMap;
use std::fmt;

const DAY_MS: i64 = 86_400_000;
const KEYS: u64 = 5;

/// Rounds that fill a segment of old records, and one whose only recent record is in the middle.
pub const MIN_ROUNDS: u64 = 24;

/// A wrong result. Any other error may be temporary.
#[derive(Debug)]
pub struct WrongResult(String);

impl fmt::Display for WrongResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for WrongResult {}

/// Two topics with one partition each, and what was written to them.
pub struct Backfill {
    client: Client,
    /// Has unordered timestamps.
    pub events: String,
    /// Is written in transactions.
    pub state: String,
    producer: Producer,
    transactional: Producer,
    today_ms: i64,
    rounds: u64,
    /// The offset of the first acknowledged record that is less than a day old.
    first_recent: Option<u64>,
    /// The last round that committed each key.
    committed: BTreeMap<u64, u64>,
}

impl Backfill {
    /// The workload on the topics `NAME-events` and `NAME-state`.
    #[must_use]
    pub fn new(client: &Client, name: &str, today_ms: i64) -> Self {
        let options =
            ProducerOptions { transactional_id: Some(name.to_owned()), ..Default::default() };
        Self {
            client: client.clone(),
            events: format!("{name}-events"),
            state: format!("{name}-state"),
            producer: client.producer(),
            transactional: Producer::new(client, options),
            today_ms,
            rounds: 0,
            first_recent: None,
            committed: BTreeMap::new(),
        }
    }

    /// The topics to create. They delete nothing until [`start_deleting`](Self::start_deleting).
    #[must_use]
    pub fn topics(&self) -> [NewTopic; 2] {
        let topic = |name: &str, options: &[(&str, &str)]| NewTopic {
            configs: options.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
            replication_factor: 3,
            ..NewTopic::new(name, 1)
        };
        let compacted = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "86400000"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("segment.bytes", "4096"),
        ];
        [
            topic(&self.events, &[("retention.ms", "-1"), ("segment.bytes", "16384")]),
            topic(&self.state, &compacted),
        ]
    }

    /// The number of calls of [`write`](Self::write).
    #[must_use]
    pub fn rounds(&self) -> u64 {
        self.rounds
    }

    /// Writes an event, commits a value of a key, and aborts another.
    ///
    /// # Errors
    /// Any part may have been written.
    pub async fn write(&mut self) -> anyhow::Result<()> {
        let round = self.rounds;
        self.rounds += 1;
        let is_recent = round > 10 && round % 10 == 5;
        // Old records mostly go back in time, so the end of a segment does not reveal its largest timestamp.
        let old_ms = self.today_ms - 3 * DAY_MS - 3 * round as i64 + (round * 7 % 11) as i64;
        let timestamp_ms = Some(if is_recent { self.today_ms + round as i64 } else { old_ms });
        let event =
            ProducerRecord { timestamp_ms, ..ProducerRecord::value(format!("{round:01500}")) };
        let offset = self.producer.send_and_wait(&self.events, event).await?.offset;
        self.first_recent = self.first_recent.or(offset.filter(|_| is_recent));

        let (producer, key) = (&self.transactional, round % KEYS);
        let record = |outcome| ProducerRecord::keyed(key.to_string(), format!("{outcome} {round}"));
        let mut transaction = producer.begin().await?;
        producer.send_and_wait(&self.state, record("commit")).await?;
        transaction.commit().await?;
        self.committed.insert(key, round);
        let mut transaction = producer.begin().await?;
        producer.send_and_wait(&self.state, record("abort")).await?;
        Ok(transaction.abort().await?)
    }

    async fn read(&self, topic: &str, isolation: IsolationLevel) -> anyhow::Result<Vec<Record>> {
        let end = self.client.offset_seen(topic, 0, StartPosition::End, isolation).await?;
        let options = ReaderOptions { isolation, ..ReaderOptions::default() };
        let reader = PartitionReader::open(&self.client, topic, 0, StartPosition::Start, options);
        let (mut reader, mut records) = (reader.await?.read_until(end), Vec::new());
        while let Some(batch) = reader.next_batch().await? {
            records.extend(batch.records);
        }
        Ok(records)
    }

    /// Compares lookups by time with the records, and `read_committed` reads with the outcomes.
    /// Returns the numbers of events and of committed values.
    ///
    /// # Errors
    /// [`WrongResult`], or that of a request.
    pub async fn check(&self) -> anyhow::Result<(u64, u64)> {
        Ok((self.check_events().await?, self.check_state().await?))
    }

    async fn check_events(&self) -> anyhow::Result<u64> {
        let events = self.read(&self.events, IsolationLevel::ReadUncommitted).await?;
        if let Some(first) =
            self.first_recent.filter(|first| events.iter().all(|it| it.offset != *first))
        {
            return Err(WrongResult(format!("the recent record at offset {first} is gone")).into());
        }
        // Only a record that is later than all before it can be the result of a lookup.
        let mut largest = i64::MIN;
        for Record { offset, timestamp_ms, .. } in &events {
            if *timestamp_ms <= largest {
                continue;
            }
            largest = *timestamp_ms;
            let found =
                self.client.offset_of(&self.events, 0, StartPosition::Timestamp(largest)).await?;
            if found != *offset {
                // The earliest offset rises only once a deletion is complete, but reads fail earlier.
                let left = self.read(&self.events, IsolationLevel::ReadUncommitted).await?;
                let is_left = left.iter().any(|it| it.offset == *offset);
                ensure!(is_left, "retention deleted records during the check");
                return Err(WrongResult(format!(
                    "a lookup by time found offset {found}, not {offset}"
                ))
                .into());
            }
        }
        Ok(events.len() as u64)
    }

    async fn check_state(&self) -> anyhow::Result<u64> {
        let (records, mut latest) =
            (self.read(&self.state, IsolationLevel::ReadCommitted).await?, BTreeMap::new());
        for record in &records {
            let value = std::str::from_utf8(record.value.as_deref().context("a tombstone")?)?;
            let Some(round) = value.strip_prefix("commit ") else {
                return Err(WrongResult(format!(
                    "an aborted record was read at offset {}",
                    record.offset
                ))
                .into());
            };
            let round: u64 = round.parse()?;
            latest.insert(round % KEYS, round);
        }
        for (key, round) in
            self.committed.iter().filter(|(key, round)| latest.get(key) < Some(round))
        {
            // A commit is acknowledged before its marker is written.
            let is_pending = latest.values().all(|visible| visible < round);
            ensure!(
                is_pending,
                WrongResult(format!("the value of key {key} from round {round} is hidden"))
            );
        }
        ensure!(
            latest.values().max() >= self.committed.values().max(),
            "the last commit is not visible"
        );
        Ok(records.len() as u64)
    }

    /// Lets retention delete the events that are a day old, and compaction the old values.
    ///
    /// # Errors
    /// That of a request.
    pub async fn start_deleting(&self) -> anyhow::Result<()> {
        for (topic, name, value) in
            [(&self.events, "retention.ms", DAY_MS), (&self.state, "min.compaction.lag.ms", 0)]
        {
            let set = [(name.to_owned(), value.to_string())].into();
            self.client
                .admin()
                .alter_topic(topic, TopicChange { set, ..TopicChange::default() })
                .await?;
        }
        Ok(())
    }
}
