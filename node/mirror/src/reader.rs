//! Reads the committed records of one partition, here or at the source, and pairs them by offset.

use crate::Result;
use crate::core::batches::{Decoded, decode, listed};
use crate::source::{SourcePartition, unavailable};
use ottla_commitlog::Log;
use ottla_commitlog::format::Record;
use ottla_host::blocking;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{FetchPartition, FetchRequest, FetchTopic};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Offset, PartitionId};
use ottla_replication::{FetchOptions, Fetched, Isolation, ReplicaStatus, Replicas};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const FETCH_BYTES: usize = 1024 * 1024;
const FETCH_WAIT: Duration = Duration::from_secs(1);

/// A response is empty while a quota is exceeded, or a bucket is slow.
const MAX_EMPTY_FETCHES: u32 = 10;

/// A partition that this node leads.
pub(crate) struct LocalPartition<'a> {
    replicas: &'a Replicas,
    pub(crate) topic: &'a str,
    pub(crate) id: PartitionId,
    pub(crate) status: ReplicaStatus,
    pub(crate) log: Arc<Log>,
    pub(crate) stable_end: Offset,
}

impl<'a> LocalPartition<'a> {
    pub(crate) fn open(replicas: &'a Replicas, topic: &'a str, id: PartitionId) -> Result<Self> {
        let not_ready = || {
            ApiError::new(
                ErrorReason::LeaderNotAvailable,
                format!("the leader of {topic}-{} is not ready", id.index),
            )
        };
        let (status, log) =
            replicas.led_log(id).filter(|(it, _)| it.watermark_is_current).ok_or_else(not_ready)?;
        Ok(Self {
            replicas,
            topic,
            id,
            stable_end: log.last_stable_offset(status.high_watermark),
            status,
            log,
        })
    }

    /// Fails while the log has records whose outcome is open.
    pub(crate) fn settled(self) -> Result<Self> {
        let message = || {
            format!(
                "{}-{} has an open transaction or uncommitted records here",
                self.topic, self.id.index
            )
        };
        if self.stable_end < self.status.log_end {
            Err(ApiError::new(ErrorReason::OffsetNotAvailable, message()))
        } else {
            Ok(self)
        }
    }

    pub(crate) async fn fetch(&self, offset: Offset) -> Result<Fetched> {
        let options = FetchOptions {
            topic: self.topic,
            partition: self.id.index,
            offset,
            max_bytes: FETCH_BYTES,
            wait: FETCH_WAIT,
            allow_follower: false,
            isolation: Isolation::ReadCommitted,
        };
        Box::pin(self.replicas.fetch(options, async { Ok(()) })).await
    }
}

pub(crate) enum Input<'a> {
    Local(&'a LocalPartition<'a>),
    Source(&'a mut SourcePartition),
    Batches(bytes::Bytes),
}

pub(crate) struct Reader<'a> {
    input: Input<'a>,
    buffer: Decoded,
    until: Offset,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(input: Input<'a>, offsets: Range<Offset>) -> Self {
        Self {
            input,
            buffer: Decoded { next: offsets.start, ..Decoded::default() },
            until: offsets.end,
        }
    }

    pub(crate) async fn peek(&mut self) -> Result<Option<&Record>> {
        let mut empty = 0;
        while self.buffer.records.is_empty() && self.buffer.next < self.until {
            let from = self.buffer.next;
            self.buffer = Box::pin(self.read(from)).await?;
            empty = if self.buffer.next == from { empty + 1 } else { 0 };
            if empty > 0 && matches!(self.input, Input::Batches(_)) {
                self.until = from;
            } else if empty == MAX_EMPTY_FETCHES {
                return Err(unavailable(format!("offset {from} cannot be read")));
            }
        }
        Ok(self.buffer.records.front().map(|(_, it)| it).filter(|it| it.offset < self.until))
    }

    /// Takes the record that [`Self::peek`] has returned, with the base offset of its batch.
    pub(crate) fn advance(&mut self) -> Option<(Offset, Record)> {
        self.buffer.records.pop_front()
    }

    async fn read(&mut self, from: Offset) -> Result<Decoded> {
        let (batches, aborted) = match &mut self.input {
            Input::Batches(batches) => (batches.clone(), Vec::new()),
            Input::Local(local) => {
                local.fetch(from).await.map(|it| (it.batches, listed(&it.aborted)))?
            }
            Input::Source(source) => {
                let (index, max_bytes) = (source.name.1.cast_signed(), FETCH_BYTES as i32);
                let partitions = vec![FetchPartition {
                    index,
                    fetch_offset: from.cast_signed(),
                    max_bytes,
                    ..Default::default()
                }];
                let request = FetchRequest {
                    max_wait_ms: FETCH_WAIT.as_millis() as i32,
                    min_bytes: 1,
                    max_bytes,
                    isolation_level: 1,
                    topics: vec![FetchTopic {
                        name: source.name.0.clone(),
                        partitions,
                        ..Default::default()
                    }],
                    ..Default::default()
                };
                let mut response = source.connection.fetch(&request).await?;
                let found = response
                    .topics
                    .pop()
                    .and_then(|mut it| it.partitions.pop())
                    .unwrap_or_default();
                if found.error_code != ErrorCode::None {
                    return Err(source.error(found.error_code));
                }
                (found.records, found.aborted_transactions.unwrap_or_default())
            }
        };
        blocking(move || decode(&batches, &aborted, from))
            .await
            .map_err(unavailable)?
            .map_err(unavailable)
    }
}

/// What two logs have at one offset.
pub(crate) struct Pair {
    pub(crate) offset: Offset,
    /// The lower base offset of the records' batches.
    pub(crate) batch_start: Offset,
    pub(crate) local: Option<Record>,
    pub(crate) source: Option<Record>,
}

pub(crate) struct Pairs<'a>(pub(crate) [Reader<'a>; 2]);

impl<'a> Pairs<'a> {
    pub(crate) fn new(
        local: &'a LocalPartition<'a>,
        source: Input<'a>,
        offsets: Range<Offset>,
    ) -> Self {
        Self([Input::Local(local), source].map(|input| Reader::new(input, offsets.clone())))
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Pair>> {
        let [local, source] = &mut self.0;
        let offsets =
            [local.peek().await?.map(|it| it.offset), source.peek().await?.map(|it| it.offset)];
        let Some(offset) = offsets.into_iter().flatten().min() else { return Ok(None) };
        let taken = [0, 1]
            .map(|side| (offsets[side] == Some(offset)).then(|| self.0[side].advance()).flatten());
        let batch_start = taken.iter().flatten().fold(offset, |start, (base, _)| start.min(*base));
        let [local, source] = taken.map(|it| it.map(|(_, record)| record));
        Ok(Some(Pair { offset, batch_start, local, source }))
    }
}
