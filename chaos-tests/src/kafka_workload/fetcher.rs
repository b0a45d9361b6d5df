//! Reads one partition with `isolation.level=read_committed`, in a fetch session.

use super::client::{Client, FetchSession, Route};
use super::key;
use crate::history::{Call, Outcome, Records};
use anyhow::Context as _;
use ottla_commitlog::format::{TxnOutcome, batch_headers, decode_marker, decode_records};
use ottla_kafka::messages::*;
use std::collections::BTreeSet;

/// Clients whose name ends with an odd digit use topic ids.
fn fetch_version(client: &Client) -> i16 {
    if client.name.ends_with(['1', '3', '5', '7', '9']) { 18 } else { 12 }
}
const MAX_WAIT_MS: i32 = 250;

/// `max.partition.fetch.bytes`.
const MAX_BYTES: i32 = 1 << 20;

pub(super) struct Fetcher {
    topic: &'static str,
    pub(super) partition: i32,
    /// The next offset to read.
    pub(super) position: u64,
    /// Of the latest response.
    high_watermark: Option<u64>,
}

impl Fetcher {
    pub(super) fn new(topic: &'static str, partition: i32, position: u64) -> Self {
        Self { topic, partition, position, high_watermark: None }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.high_watermark.is_some_and(|end| self.position >= end)
    }

    /// Fetches the next records, and adds them to the history.
    pub(super) async fn poll(&mut self, client: &mut Client) -> anyhow::Result<Records> {
        let (key, started) = (key(self.topic, self.partition), client.context.now());
        if self.high_watermark.is_none() {
            let seek = Call::Seek { key: key.clone(), offset: self.position };
            client.record(started, seek, Outcome::Ok);
        }
        let route = Route::Leader(self.topic, self.partition);
        let response = loop {
            // After an error the next request starts a new session.
            let session = client.node(route).and_then(|node| client.sessions.remove(&node));
            let request = self.request(session.filter(|_| self.high_watermark.is_some()))?;
            let next_epoch = request.session_epoch + 1;
            let response = client.attempt(route, fetch_version(client), request).await;
            if let Some(response) = response.with_context(|| format!("reading {key}"))? {
                let (id, partition) = (response.session_id, (self.topic, self.partition));
                let session = FetchSession { id, next_epoch, partition, offset: self.position };
                client.sessions.extend(client.node(route).map(|node| (node, session)));
                anyhow::ensure!(id != 0, "no fetch session for {key}");
                break response;
            }
        };
        // A partition that has not changed is omitted.
        let fetched = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let records = fetched.map(|fetched| self.consume(fetched)).transpose()?.unwrap_or_default();
        if !records.is_empty() {
            client.record(started, Call::Poll([(key, records.clone())].into()), Outcome::Ok);
        }
        Ok(records)
    }

    /// Names only what differs from the session.
    fn request(&self, session: Option<FetchSession>) -> anyhow::Result<FetchRequest> {
        let partitions = vec![FetchPartition {
            index: self.partition,
            fetch_offset: self.position.try_into()?,
            max_bytes: MAX_BYTES,
            ..Default::default()
        }];
        let mut request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            isolation_level: 1,
            session_epoch: 0,
            topics: vec![FetchTopic {
                name: self.topic.to_owned(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        if let Some(FetchSession { id, next_epoch, partition: (topic, index), offset }) = session {
            (request.session_id, request.session_epoch) = (id, next_epoch);
            if (topic, index) != (self.topic, self.partition) {
                let forgotten = ForgottenTopic {
                    name: topic.to_owned(),
                    partitions: vec![index],
                    ..Default::default()
                };
                request.forgotten_topics.push(forgotten);
            } else if offset == self.position {
                request.topics.clear();
            }
        }
        Ok(request)
    }

    /// Advances past a response. Drops a producer's batches from the first offset of an aborted
    /// transaction up to its abort marker.
    fn consume(&mut self, fetched: FetchedPartition) -> anyhow::Result<Records> {
        self.high_watermark = Some(fetched.high_watermark.try_into()?);
        let mut upcoming = fetched.aborted_transactions.unwrap_or_default();
        let (mut aborted, mut records) = (BTreeSet::new(), Records::new());
        for batch in batch_headers(&fetched.records) {
            let (header, range) = batch?;
            let (batch, last) = (fetched.records.slice(range), header.last_offset().try_into()?);
            let started = upcoming.extract_if(.., |transaction| transaction.first_offset <= last);
            aborted.extend(started.map(|transaction| transaction.producer_id));
            if header.is_control() {
                if decode_marker(&batch)?.kind == TxnOutcome::Abort {
                    aborted.remove(&header.producer_id);
                }
            } else if !(header.is_transactional() && aborted.contains(&header.producer_id)) {
                for record in decode_records(&batch) {
                    let record = record?;
                    // The first batch may start before the position.
                    if record.offset >= self.position {
                        let value = record.value.context("a record without a value")?;
                        records.push((record.offset, String::from_utf8(value.to_vec())?));
                    }
                }
            }
            self.position = header.next_offset();
        }
        Ok(records)
    }
}
