//! Produce requests that are too long to buffer.
//!
//! Each batch is queued at its partition before the next one is read, and an oversized batch is
//! discarded as it arrives. So the connection holds one batch at a time, of a size that its topic
//! allows.

use super::{Client, CloseReason, encode_produced};
use crate::socket::Socket;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_broker::connection::ClientStream;
use ottla_broker::log::Discarded;
use ottla_commitlog::format::HEADER_LEN;
use ottla_kafka::messages::*;
use ottla_kafka::{Malformed, ProduceScanner, Request as _, ScannedPartition, header};
use tokio::io::ReadHalf;

/// Fits the fields before the first topic, with the longest client id and transactional id.
const START_WINDOW_BYTES: usize = 72 * 1024;

/// Fits the fields between two batches, with the longest valid topic name.
const PARTITION_WINDOW_BYTES: usize = 1024;

/// Limits the memory for the response.
const MAX_PARTITIONS: usize = 20_000;

impl Client {
    /// Reads a request of `length` bytes and queues its writes. Returns the future of its response.
    pub(super) async fn long_produce(
        &mut self,
        socket: &mut Socket<ReadHalf<ClientStream>>,
        length: usize,
    ) -> Result<BoxFuture<'static, Result<Vec<Bytes>, CloseReason>>, CloseReason> {
        let too_large = || CloseReason::TooLarge(i32::try_from(length).unwrap_or(i32::MAX));
        let mut unread = Unread { socket, left: length, window: 0 };
        let (header, mut window) = header(unread.window(START_WINDOW_BYTES).await?)?;
        self.admit(&header)?;
        if self.sasl.is_raw() || header.api_key != ProduceRequest::API.key {
            return Err(too_large());
        }
        let (mut scanner, fields) = ProduceScanner::start(&header, &mut window)?;
        unread.advance_to(&window).await?;
        let handler = self.handler(header.version);
        let mut parts = Vec::new();
        loop {
            let mut window = unread.window(PARTITION_WINDOW_BYTES).await?;
            let Some(partition) = scanner.next_partition(&mut window)? else { break };
            if parts.len() == MAX_PARTITIONS {
                return Err(too_large());
            }
            unread.advance_to(&window).await?;
            let ScannedPartition { topic, topic_id, index, records_len } = partition;
            let name =
                handler.requested_name::<ProduceRequest>(&topic, topic_id).unwrap_or_default();
            let len = records_len.unwrap_or(0);
            let is_oversized = self.broker.catalog().is_oversized(&name, len);
            // The header of a discarded batch has its producer's sequence.
            let kept = if is_oversized { HEADER_LEN } else { len };
            // Once the batch is queued, the node's produce memory covers it.
            let _reservation = self.connection.incoming.reserve(kept).await;
            unread.count(kept)?;
            let (batch, _charge) =
                unread.socket.charged_frame(kept, &self.connection.request_memory).await?;
            unread.skip(len - kept).await?;
            let records = records_len.is_some().then_some(batch);
            let partitions = vec![ProducePartition { index, records }];
            let topics = vec![ProduceTopic { name: topic, topic_id, partitions }];
            let request = ProduceRequest { topics, ..fields.clone() };
            let discarded = is_oversized.then_some(Discarded::Oversized(len));
            parts.push(handler.produce(request, discarded, &mut self.produce).boxed().await);
        }
        let rest = unread.left;
        unread.skip(rest).await?;
        let (id, version, acks) = (header.correlation_id, header.version, fields.acks);
        let response = async move {
            let mut response = ProduceResponse::default();
            for part in parts {
                merge(&mut response, part.await);
            }
            encode_produced(id, version, acks, response)
        };
        Ok(response.boxed())
    }
}

fn merge(response: &mut ProduceResponse, part: ProduceResponse) {
    response.throttle_time_ms = part.throttle_time_ms;
    for topic in part.topics {
        match response.topics.last_mut() {
            Some(last) if last.name == topic.name && last.topic_id == topic.topic_id => {
                last.partitions.extend(topic.partitions)
            }
            _ => response.topics.push(topic),
        }
    }
}

/// The rest of a request.
struct Unread<'a> {
    socket: &'a mut Socket<ReadHalf<ClientStream>>,
    left: usize,
    /// The length of the last window.
    window: usize,
}

impl Unread<'_> {
    /// Returns up to `bytes` without consuming them.
    async fn window(&mut self, bytes: usize) -> Result<Bytes, CloseReason> {
        self.window = bytes.min(self.left);
        Ok(self.socket.peek(self.window).await?)
    }

    /// Consumes the last window, except for its `rest`.
    async fn advance_to(&mut self, rest: &Bytes) -> Result<(), CloseReason> {
        self.skip(self.window - rest.len()).await
    }

    async fn skip(&mut self, bytes: usize) -> Result<(), CloseReason> {
        self.count(bytes)?;
        Ok(self.socket.skip(bytes).await?)
    }

    /// Counts bytes as read. Fails if they reach into the next request.
    fn count(&mut self, wanted: usize) -> Result<(), Malformed> {
        let left = self.left;
        self.left = left.checked_sub(wanted).ok_or(Malformed::Short { wanted, left })?;
        Ok(())
    }
}
