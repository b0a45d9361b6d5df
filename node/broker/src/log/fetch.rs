//! Reads of one partition for a client, within its quota and its connection's memory budget.

use super::{FetchParams, Format, filter, payload};
use crate::auth::Permission;
use crate::connection::{Budget, Charge, LARGE_MESSAGE_BYTES, MIN_CHARGED_BYTES, Reservation};
use crate::metrics::RequestKind;
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use crate::{Broker, RequestContext};
use bytes::Bytes;
use ottla_access::Operation::Read;
use ottla_commitlog::AbortedTxn;
use ottla_filter::Filter;
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason, fetch_response::Payload};
use ottla_proto::{LeaderEpoch, PartitionId};
use ottla_replication::{Fetched, Isolation};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The backoff for a client that does not read its responses.
const BUDGET_BACKOFF: Duration = Duration::from_millis(100);

/// Which records a client gets, and in which format.
pub struct Selection {
    format: Format,
    filter: Option<Arc<Filter>>,
    max_decoded_bytes: usize,
    /// The leader epoch in which the client reached its offset.
    epoch: Option<LeaderEpoch>,
}

impl Selection {
    pub fn new(format: Format, filter: Option<&v1::RecordFilter>) -> Result<Self, ApiError> {
        Ok(Self {
            format,
            filter: filter.map(Filter::parse).transpose()?.map(Arc::new),
            max_decoded_bytes: usize::MAX,
            epoch: None,
        })
    }

    /// Makes a read fail if offsets before its own were reused after this leader epoch.
    #[must_use]
    pub fn continuing(self, epoch: Option<u32>) -> Self {
        Self { epoch: epoch.map(LeaderEpoch), ..self }
    }

    /// Limits the size of decoded records, unless `bytes` is 0.
    #[must_use]
    pub fn with_max_decoded_bytes(self, bytes: u32) -> Self {
        if bytes == 0 { self } else { Self { max_decoded_bytes: bytes as usize, ..self } }
    }
}

/// One read. It is rejected if the client ignores its quota.
pub struct Fetch(pub FetchParams, pub Selection);

/// Opens a [`Consumer`].
pub struct Consume(pub FetchParams, pub Selection);

pub struct FetchResult {
    pub response: v1::FetchResponse,
    pub bytes: usize,
    pub records: u64,
    /// To be kept until the response is encoded or, if it is large, sent.
    pub reservation: Option<Reservation>,
}

impl Operation for Fetch {
    type Response = FetchResult;

    async fn execute(self, call: Call<'_>) -> Result<FetchResult, ApiError> {
        let Self(mut params, selection) = self;
        call.context.quota.admit(Quota::ConsumerBytes)?;
        params.max_bytes = call.context.quota.limit_read(params.max_bytes);
        read_as(call.broker, call.context, &params, &selection, u64::MAX, Some(call.deadline)).await
    }
}

/// Reads a partition sequentially, and waits for its quota.
pub struct Consumer {
    broker: Arc<Broker>,
    context: RequestContext,
    params: FetchParams,
    selection: Selection,
}

impl Operation for Consume {
    type Response = Consumer;

    async fn execute(self, Call { broker, context, .. }: Call<'_>) -> Result<Consumer, ApiError> {
        let Self(params, selection) = self;
        Ok(Consumer { broker: Arc::clone(broker), context: context.clone(), params, selection })
    }
}

impl Consumer {
    /// Waits until the position advances. Only decoded records are limited to `max_records`.
    pub async fn next(
        &mut self,
        max_bytes: usize,
        max_records: u64,
    ) -> Result<FetchResult, ApiError> {
        let Self { broker, context, params, selection } = self;
        loop {
            params.max_bytes = context.quota.limit_read(max_bytes);
            context.quota.wait_to_read().await;
            let result = read_as(broker, context, params, selection, max_records, None).await?;
            if result.response.next_offset != params.offset {
                params.offset = result.response.next_offset;
                selection.epoch = Some(LeaderEpoch(result.response.leader_epoch));
                return Ok(result);
            }
        }
    }

    /// Completes when the caller may no longer read the topic.
    pub fn revoked(&self) -> impl Future<Output = ApiError> + use<> {
        let (context, topic) = (self.context.clone(), self.params.topic.clone());
        async move { context.revoked(Permission::topic(Read, &topic)).await }
    }
}

/// Stored batches that were read for a client.
pub(crate) struct ClientRead {
    pub(crate) fetched: Fetched,
    pub(crate) next: u64,
    pub(crate) memory: Option<(Reservation, Charge)>,
}

/// Reads stored batches and charges them to the client, which was authorized before.
pub(crate) async fn read(
    broker: &Broker,
    context: &RequestContext,
    params: &FetchParams,
    deadline: Instant,
) -> Result<ClientRead, ApiError> {
    let (fetched, memory) = fetch(broker, context, params, Some(deadline)).await?;
    let (records, next) = payload::extent(&fetched.batches, params.offset)?;
    charge(broker, context, fetched.batches.len(), records);
    Ok(ClientRead { fetched, next, memory })
}

/// Reads a response and charges it to the client. A large response is read again if it has to wait
/// for memory, because its size is known only after a read.
async fn read_as(
    broker: &Broker,
    context: &RequestContext,
    params: &FetchParams,
    selection: &Selection,
    max_records: u64,
    deadline: Option<Instant>,
) -> Result<FetchResult, ApiError> {
    let mut large = None;
    let (mut result, scanned) = loop {
        let (mut result, scanned) =
            read_once(broker, context, params, selection, max_records, deadline).await?;
        let memory = result.bytes.max(scanned);
        let budget = match &context.connection {
            Some(connection) if memory > LARGE_MESSAGE_BYTES => &connection.large.outgoing,
            _ => break (result, scanned),
        };
        if let Some(reservation) = large.take().or_else(|| budget.try_reserve(memory)) {
            result.reservation = Some(reservation);
            break (result, scanned);
        }
        drop(result);
        large = Some(reserve(budget, memory, deadline).await?);
    };
    if selection.filter.is_some() {
        context.quota.charge(Quota::ConsumerBytes, scanned.saturating_sub(result.bytes));
    }
    result.response.throttle_ms = charge(broker, context, result.bytes, result.records);
    Ok(result)
}

/// After a lost tail, a client that continues at its offset would skip the new records before it.
fn check_not_reused(
    image: &Image,
    params: &FetchParams,
    epoch: LeaderEpoch,
) -> Result<(), ApiError> {
    let FetchParams { topic, partition, offset, .. } = params;
    let id = image.topic_ids.get(topic).map(|&topic| PartitionId { topic, index: *partition });
    let Some(from) =
        id.and_then(|id| image.losses.reused_after(id, epoch)).filter(|it| it < offset)
    else {
        return Ok(());
    };
    let message = format!(
        "{topic}-{partition} has lost its records from offset {from} on, and new records reuse \
         those offsets: continue at {from} instead of {offset}"
    );
    Err(ApiError::new(v1::ErrorReason::OffsetOutOfRange, message).with("reused_from", from))
}

/// Reads a response. Also returns the size of the stored batches.
async fn read_once(
    broker: &Broker,
    context: &RequestContext,
    params: &FetchParams,
    selection: &Selection,
    max_records: u64,
    deadline: Option<Instant>,
) -> Result<(FetchResult, usize), ApiError> {
    let read = fetch(broker, context, params, deadline).await;
    let log_start = match &read {
        Ok((fetched, _)) => Some(fetched.log_start),
        Err(error) => (error.reason == v1::ErrorReason::OffsetOutOfRange).then_some(0),
    };
    if let Some(epoch) = selection.epoch.filter(|_| log_start.is_some_and(|it| it < params.offset))
    {
        check_not_reused(&broker.metadata.image(), params, epoch)?;
    }
    let (fetched, memory) = read?;
    let (reservation, charge) = memory.unzip();
    let Fetched { mut batches, aborted, .. } = fetched;
    let (stored, mut skipped) = (batches.len(), None);
    if let Some(filter) = selection.filter.clone().filter(|_| stored > 0) {
        let (all, aborted, from) = (batches, aborted.clone(), params.offset);
        let select = move || filter::select(&filter, &all, &aborted, from);
        let (selected, end) = broker.partitions.decompression.read(select).await??;
        skipped = Some(payload::extent(&selected, from)?.1..end);
        batches = selected;
    }
    let (mut payload, aborted, bytes, records, next_offset) = match selection.format {
        Format::Batches => {
            let ((records, next), bytes) =
                (payload::extent(&batches, params.offset)?, batches.len());
            (Payload::RecordBatches(batches), aborted_transactions(&aborted), bytes, records, next)
        }
        Format::Records => {
            let decoded = broker.partitions.decompression.records(
                (batches, aborted),
                params.offset,
                payload::DecodeLimits { records: max_records, bytes: selection.max_decoded_bytes },
            );
            let (records, next) = decoded.await?;
            let (count, set) = (records.len() as u64, v1::ConsumedRecordSet { records });
            let bytes = prost::Message::encoded_len(&set);
            (Payload::Records(set), Vec::new(), bytes, count, next)
        }
    };
    if let Some(mut charge) = charge.filter(|_| bytes >= MIN_CHARGED_BYTES)
        && let Some(field) = longest_field(&mut payload)
    {
        charge.resize(bytes);
        *field = charge.in_transfer().attach(std::mem::take(field));
    }
    let next_offset = skipped.filter(|it| it.start == next_offset).map_or(next_offset, |it| it.end);
    let response = v1::FetchResponse {
        filtered: selection.filter.is_some(),
        header: broker.header(),
        high_watermark: fetched.high_watermark,
        log_start_offset: fetched.log_start,
        leader_epoch: fetched.leader_epoch.0,
        next_offset,
        payload: Some(payload),
        throttle_ms: 0,
        last_stable_offset: (params.isolation == Isolation::ReadCommitted)
            .then_some(fetched.last_stable_offset),
        aborted,
    };
    Ok((FetchResult { response, bytes, records, reservation }, stored))
}

/// The field to which the memory of a payload is attached.
pub fn longest_field(payload: &mut Payload) -> Option<&mut Bytes> {
    match payload {
        Payload::RecordBatches(batches) => Some(batches),
        Payload::Records(set) => longest_field_of(&mut set.records),
    }
}

pub(super) fn longest_field_of(records: &mut [v1::ConsumedRecord]) -> Option<&mut Bytes> {
    let fields = records.iter_mut().flat_map(|record| {
        let headers = record.headers.iter_mut().filter_map(|header| header.value.as_mut());
        record.key.iter_mut().chain(&mut record.value).chain(headers)
    });
    fields.max_by_key(|field| field.len())
}

/// Reads within the connection's budget and the node's memory for responses.
async fn fetch(
    broker: &Broker,
    context: &RequestContext,
    params: &FetchParams,
    deadline: Option<Instant>,
) -> Result<(Fetched, Option<(Reservation, Charge)>), ApiError> {
    let (mut memory, mut large_read, mut started) = (None, None, None);
    let admit = async {
        (memory, large_read) =
            admit_read(broker, context, &params.topic, params.max_bytes, deadline).await?;
        started = Some(Instant::now());
        Ok(())
    };
    let fetched = tokio::select! {
        biased;
        fetched = broker.partitions.fetch(params, admit) => fetched,
        error = broker.abandon_if_stale() => Err(error),
    };
    drop(large_read);
    context.reauthorize(&Permission::topic(Read, &params.topic))?;
    let fetched = fetched?;
    match started {
        Some(started) => broker.metrics.succeeded(RequestKind::Fetch, started.elapsed()),
        // Committed records stay valid, but another leader may have more.
        None => broker.check_not_stale()?,
    }
    let memory = memory.map(|(reservation, mut charge)| {
        charge.resize(fetched.batches.len());
        (reservation.release(params.max_bytes.saturating_sub(fetched.batches.len())), charge)
    });
    Ok((fetched, memory))
}

/// Waits for the memory of a read. The second reservation covers a large batch while it is read.
pub(super) async fn admit_read(
    broker: &Broker,
    context: &RequestContext,
    topic: &str,
    max_bytes: usize,
    deadline: Option<Instant>,
) -> Result<(Option<(Reservation, Charge)>, Option<Reservation>), ApiError> {
    let Some(connection) = &context.connection else { return Ok((None, None)) };
    let reservation = reserve(&connection.outgoing, max_bytes, deadline).await?;
    let max_batch = broker.catalog().max_message_bytes(topic).unwrap_or(0);
    let large_read = match max_batch > LARGE_MESSAGE_BYTES {
        true => Some(connection.large.reads.reserve(1).await),
        false => None,
    };
    let charge = connection.response_memory.admit(max_bytes.max(max_batch)).await;
    Ok((Some((reservation, charge)), large_read))
}

/// Reserves memory for a response. Without a deadline it waits indefinitely.
pub(super) async fn reserve(
    budget: &Budget,
    bytes: usize,
    deadline: Option<Instant>,
) -> Result<Reservation, ApiError> {
    match (budget.try_reserve(bytes), deadline) {
        (Some(reserved), _) => Ok(reserved),
        (None, None) => Ok(budget.reserve(bytes).await),
        (None, Some(deadline)) => {
            budget.reserve_until(bytes, deadline).await.ok_or_else(not_reading)
        }
    }
}

fn not_reading() -> ApiError {
    let message = "this connection has too many unread responses";
    ApiError::new(ErrorReason::Overloaded, message).with_retry_after(BUDGET_BACKOFF)
}

/// Counts a read. Returns the client's throttle time in milliseconds.
pub(super) fn charge(broker: &Broker, context: &RequestContext, bytes: usize, records: u64) -> u32 {
    broker.metrics.fetched(bytes, records);
    context.quota.charge(Quota::ConsumerBytes, bytes).ms()
}

pub(super) fn aborted_transactions(aborted: &[AbortedTxn]) -> Vec<v1::AbortedTransaction> {
    let convert = |&AbortedTxn { producer_id, first_offset, last_offset, .. }| {
        v1::AbortedTransaction { producer_id, first_offset, last_offset }
    };
    let mut all: Vec<_> = aborted.iter().map(convert).collect();
    all.sort_unstable_by_key(|one| one.first_offset);
    all
}
