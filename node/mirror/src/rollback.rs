//! Appends the records that followed a promotion to the former source, and moves its groups there.
//!
//! Nothing is stored about the progress. Both logs are read from the promoted end, so whatever an
//! earlier attempt has appended is recognized. The source assigns offsets without this log's gaps.

use crate::Result;
use crate::reader::{Input, LocalPartition, Reader};
use crate::source::{Source, SourcePartition, unavailable};
use ottla_commitlog::format::{
    BatchOptions, Compression, HEADER_LEN, NewRecord, Record, encode_batch, encoded_len_of,
};
use ottla_host::blocking;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{
    OffsetCommitPartition, ProducePartition, ProduceRequest, ProduceTopic,
};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, RollbackCursor};
use ottla_proto::{ApiError, Offset};
use tokio::time::Instant;

/// Below Kafka's default limit.
const BATCH_BYTES: usize = 900_000;

/// Shorter than the connection's timeout.
const PRODUCE_TIMEOUT_MS: i32 = 8_000;

/// Follows both logs, and translates the group offsets that it passes.
struct Translator {
    cursor: RollbackCursor,
    /// The lowest offset is last.
    pending: Vec<v1::RollbackOffset>,
    translated: Vec<v1::RollbackOffset>,
}

impl Translator {
    fn translate(&mut self, up_to: Offset) {
        while let Some(group) = self.pending.pop_if(|it| it.offset <= up_to) {
            let is_shared = self.cursor.offset == self.cursor.source_offset
                && group.offset < self.cursor.offset;
            let offset = if is_shared { group.offset } else { self.cursor.source_offset };
            self.translated.push(v1::RollbackOffset { offset, ..group });
        }
    }

    fn pass(&mut self, offset: Offset, source_offset: Offset) {
        self.translate(offset);
        self.cursor = RollbackCursor { offset: offset + 1, source_offset: source_offset + 1 };
    }
}

/// With `LogAppendTime`, the source replaces timestamps.
fn is_same(one: &Record, other: &Record) -> bool {
    (&one.key, &one.value, &one.headers) == (&other.key, &other.value, &other.headers)
}

pub(crate) async fn run(
    image: &Image,
    local: &LocalPartition<'_>,
    cluster: &mut Source,
    request: v1::RollBackMirrorRequest,
    pause_at: Instant,
) -> Result<v1::RollBackMirrorResponse> {
    let mut source = cluster.partition(local.topic, local.id.index).await?;
    let (mut pending, mut source_end) = (request.offsets, source.offsets.end);
    pending.retain(|it| request.cursor.is_none_or(|cursor| it.offset >= cursor.offset));
    pending.sort_by_key(|it| std::cmp::Reverse(it.offset));
    let cursor = match request.cursor {
        Some(cursor) => cursor,
        None => first_cursor(image, local, &mut source, request.force).await?,
    };
    let mut translator = Translator { cursor, pending, translated: Vec::new() };
    let may_pause = |it: &Translator| it.cursor != cursor && Instant::now() >= pause_at;
    let mut ours = Reader::new(Input::Local(local), cursor.offset..local.stable_end);
    let mut theirs = Reader::new(Input::Source(&mut source), cursor.source_offset..source_end);
    while !may_pause(&translator)
        && let Some(there) = theirs.peek().await?
    {
        match ours.peek().await?.filter(|here| is_same(here, there)) {
            Some(here) => {
                translator.pass(here.offset, there.offset);
                ours.advance();
            }
            None if request.force => {}
            None => {
                return Err(ApiError::invalid(format!(
                    "the source has another record at offset {} of {}-{}: stop its producers, and use --force to append after their records",
                    there.offset, local.topic, local.id.index
                )));
            }
        }
        theirs.advance();
    }
    let limit = BATCH_BYTES.min(image.topics[&local.id.topic].config.max_message_bytes as usize);
    while !may_pause(&translator) && ours.peek().await?.is_some() {
        let (mut records, mut bytes) = (Vec::new(), HEADER_LEN);
        while let Some(Record { offset, timestamp_ms, key, value, headers }) =
            ours.peek().await?.cloned()
        {
            bytes += encoded_len_of(key.as_ref(), value.as_ref(), &headers);
            if bytes > limit && !records.is_empty() {
                break;
            }
            translator.pass(offset, source_end + records.len() as u64);
            records.push(NewRecord { key, value, headers, timestamp_ms });
            ours.advance();
        }
        source_end = append(&mut source, records, source_end).await?;
    }
    let is_complete = !may_pause(&translator);
    if is_complete {
        translator.translate(Offset::MAX);
        translator.cursor.offset = local.stable_end;
    }
    for v1::RollbackOffset { group, offset, metadata } in translator.translated {
        let (index, committed_offset) = (local.id.index.cast_signed(), offset.cast_signed());
        let partition = OffsetCommitPartition {
            index,
            committed_offset,
            committed_metadata: Some(metadata),
            ..Default::default()
        };
        cluster.commit(&group, local.topic, partition).await?;
    }
    let appended_records = source_end - source.offsets.end;
    Ok(v1::RollBackMirrorResponse {
        header: None,
        appended_records,
        cursor: Some(translator.cursor),
        is_complete,
    })
}

/// Starts at the promoted end. If either side has lost that, it looks for the first later record.
async fn first_cursor(
    image: &Image,
    local: &LocalPartition<'_>,
    source: &mut SourcePartition,
    force: bool,
) -> Result<RollbackCursor> {
    let copy =
        image.mirrors.topics.get(&local.id.topic).filter(|it| it.is_copy_of(source.topic_id));
    let epoch = copy.and_then(|it| it.promoted_epochs.as_ref()?.get(local.id.index as usize));
    // The epochs of evicted records are only in their batches.
    let (mut offset, mut high) = (local.status.log_start, local.stable_end);
    while let Some(epoch) = epoch.filter(|_| offset < high) {
        let middle = offset.midpoint(high);
        let batches = local.fetch(middle).await?.batches;
        let header = ottla_commitlog::format::BatchHeader::parse(&batches).map_err(unavailable)?;
        if header.leader_epoch <= *epoch { offset = middle + 1 } else { high = middle }
    }
    let std::ops::Range { start, end } = source.offsets;
    if (offset > local.status.log_start || offset == 0) && (start..=end).contains(&offset) {
        return Ok(RollbackCursor { offset, source_offset: offset });
    }
    let mut ours = Reader::new(Input::Local(local), offset..local.stable_end);
    if let Some(first) = ours.peek().await? {
        let from = match source.offset(first.timestamp_ms.max(0)).await? {
            Err(ErrorCode::OffsetNotAvailable) => end,
            found => found.map_err(|code| source.error(code))?,
        };
        let mut theirs = Reader::new(Input::Source(source), from..end);
        while let Some(there) = theirs.peek().await? {
            if is_same(first, there) {
                return Ok(RollbackCursor { offset, source_offset: there.offset });
            }
            theirs.advance();
        }
    }
    // The source's retention may have deleted the first records of an earlier attempt.
    if let Some(first) =
        Reader::new(Input::Source(source), start..end).peek().await?.filter(|_| start > offset)
    {
        while let Some(here) = ours.peek().await? {
            if is_same(here, first) {
                return Ok(RollbackCursor { offset: here.offset, source_offset: first.offset });
            }
            ours.advance();
        }
        return Ok(RollbackCursor { offset, source_offset: start });
    }
    if end < offset && !force {
        return Err(ApiError::invalid(format!(
            "the source ends at offset {end}, but the rollback starts at {offset}: use --force to omit the records in between"
        )));
    }
    Ok(RollbackCursor { offset, source_offset: end })
}

/// Appends one batch, which must get the offset `at`. Returns the offset after it.
async fn append(
    source: &mut SourcePartition,
    records: Vec<NewRecord>,
    at: Offset,
) -> Result<Offset> {
    let ((name, index), end) = (source.name.clone(), at + records.len() as u64);
    // A record that fills a batch may fit only with a strong codec. Kafka 2.0 has no zstd.
    let compression = if records.len() == 1 { Compression::Gzip } else { Compression::Lz4 };
    let batch = blocking(move || {
        encode_batch(&records, &BatchOptions { compression, ..Default::default() })
    });
    let records = Some(batch.await.map_err(unavailable)?.map_err(unavailable)?.freeze());
    let topics = vec![ProduceTopic {
        name: name.clone(),
        partitions: vec![ProducePartition { index: index.cast_signed(), records }],
        ..Default::default()
    }];
    let request =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topics };
    let mut response = source.connection.call(&request).await?;
    source.connection.throttle(response.throttle_time_ms);
    let result = response.topics.pop().and_then(|mut it| it.partitions.pop()).unwrap_or_default();
    match result.error_code {
        ErrorCode::None if result.base_offset == at.cast_signed() => Ok(end),
        ErrorCode::None => Err(ApiError::invalid(format!(
            "the source has received other records at offset {at} of {name}-{index}: stop its producers"
        ))),
        ErrorCode::MessageTooLarge => Err(ApiError::invalid(format!(
            "the batch for offset {at} is too large: raise max.message.bytes of `{name}` at the source"
        ))),
        ErrorCode::TopicAuthorizationFailed => Err(unavailable(format!(
            "the source denies access: a rollback needs Write on topic `{name}`"
        ))),
        code => Err(source.error(code)),
    }
}
