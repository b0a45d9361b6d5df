//! Validation of batches from clients and from other clusters.

use super::conditions::{Conditions, KeyChecks};
use super::encode::{compress, seal};
use super::header::{forget_producer, know_no_epoch};
use super::normalize::{normalize_header, renumber};
use super::records::parse_record;
use super::varint::{Cursor, Input};
use super::{
    BatchHeader, CRC_START, Compression, FormatError, HEADER_LEN, MAX_HEADERS_PER_BATCH,
    MAX_RECORDS_PER_BATCH, Placeholder, Premise, TimestampType, check_batch, codec,
    codec::Inflated, decode_marker, encode_placeholder,
};
use bytes::BytesMut;
use ottla_proto::{LeaderEpoch, MAX_BATCH_BYTES, Offset};
use std::ops::Range;

/// Exactly one whole batch, checked to the last record: a leader appends nothing else. Its
/// leader epoch has no meaning before the append, nor has its base offset unless it is mirrored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidBatch {
    bytes: BytesMut,
    header: BatchHeader,
    records: Records,
    premise: Premise,
    is_pipelined: bool,
    origin: Origin,
    starts_log: bool,
    pub(crate) keys: Option<Box<KeyChecks>>,
}

/// Which logs accept a batch. Only a producer's batch gets new offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Producer,
    Mirror,
    Import,
}

/// Properties of all records that the header does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Records {
    have_keys: bool,
    min_timestamp: i64,
    max_timestamp: i64,
    inflated_len: usize,
}

impl Records {
    /// Of a marker or a placeholder.
    fn of_node(header: &BatchHeader) -> Self {
        let (timestamp, inflated_len) = (header.max_timestamp, header.total_len() - HEADER_LEN);
        Self { have_keys: true, min_timestamp: timestamp, max_timestamp: timestamp, inflated_len }
    }
}

impl ValidBatch {
    /// Validates `bytes`, which come from a client, and takes them. A `Bytes` that shares its
    /// buffer is copied, so that it can be stamped. Compressed records are decompressed for
    /// the check and stay compressed. As in Kafka, the leader corrects the maximum timestamp, the
    /// timestamp type and the offsets of the records.
    ///
    /// # Errors
    /// Anything but exactly one batch of at most `max_batch_bytes`, of magic 2, with a valid
    /// CRC, with at least one record, with every record well-framed; and a control batch.
    pub fn new(bytes: impl Into<BytesMut>, max_batch_bytes: usize) -> Result<Self, FormatError> {
        let mut bytes = bytes.into();
        know_no_epoch(&mut bytes);
        normalize_header(&mut bytes);
        let mut header = check_whole(&bytes, max_batch_bytes)?;
        if header.is_control() {
            return Err(FormatError::Control);
        }
        check_counts(&header)?;
        let records = match check_records(&header, &bytes) {
            Err(FormatError::OffsetDelta { .. }) => {
                bytes = renumber(&header, bytes.freeze())?;
                header = check_whole(&bytes, max_batch_bytes)?;
                check_records(&header, &bytes)?
            }
            records => records?,
        };
        Ok(Self::checked(bytes, header, records))
    }

    /// Validates a committed batch of another cluster, which must keep its offsets. It may be
    /// compacted. Its producer is removed, because the id may mean another one here.
    ///
    /// # Errors
    /// Anything but exactly one batch of magic 2 with a valid CRC and well-framed records.
    pub fn mirrored(batch: &[u8]) -> Result<Self, FormatError> {
        let mut bytes = BytesMut::from(batch);
        know_no_epoch(&mut bytes);
        let header = check_whole(&bytes, MAX_BATCH_BYTES)?;
        if header.is_control() {
            return Err(FormatError::Control);
        }
        check_record_count(&header)?;
        let records = check_records(&header, &bytes)?;
        if header.producer().is_some() {
            forget_producer(&mut bytes);
            seal(&mut bytes);
        }
        let header = BatchHeader::parse(&bytes)?;
        Ok(Self { origin: Origin::Mirror, ..Self::checked(bytes, header, records) })
    }

    /// A placeholder for offsets at which another cluster has no committed records.
    ///
    /// # Panics
    /// If `offsets` is empty, or has more than 2^31 offsets.
    #[must_use]
    pub fn mirrored_gap(offsets: Range<Offset>, timestamp_ms: i64) -> Self {
        let max_timestamp = timestamp_ms.max(-1);
        let bytes = encode_placeholder(&Placeholder {
            base_offset: offsets.start,
            last_offset: offsets.end - 1,
            leader_epoch: LeaderEpoch(0),
            max_timestamp_ms: max_timestamp,
            timestamp_type: TimestampType::CreateTime,
            producer: None,
            transactional: false,
            control: false,
        });
        let header = BatchHeader::parse(&bytes).expect("just encoded");
        let records = Records::of_node(&header);
        Self { origin: Origin::Mirror, ..Self::checked(bytes, header, records) }
    }

    fn checked(mut bytes: BytesMut, mut header: BatchHeader, records: Records) -> Self {
        // Retention and searches by time trust the header. For records without a time, see
        // `set_arrival_time`.
        if records.max_timestamp >= 0
            && records.max_timestamp != header.max_timestamp
            && header.timestamp_type() == TimestampType::CreateTime
        {
            header.set_max_timestamp(&mut bytes, records.max_timestamp);
        }
        let premise = Premise::Nothing;
        Self {
            bytes,
            header,
            records,
            premise,
            is_pipelined: false,
            origin: Origin::Producer,
            starts_log: false,
            keys: None,
        }
    }

    /// Whether it is a copy from another cluster, and is appended only at its own base offset.
    #[must_use]
    pub fn is_mirrored(&self) -> bool {
        self.origin != Origin::Producer
    }

    /// Whether it keeps its offsets in a log that is not a mirror.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        self.origin == Origin::Import
    }

    #[must_use]
    pub fn into_imported(self) -> Self {
        Self { origin: Origin::Import, ..self }
    }

    #[must_use]
    pub fn into_mirrored(self) -> Self {
        Self { origin: Origin::Mirror, ..self }
    }

    /// A placeholder that makes a log without offsets continue at `end`, which must be positive.
    #[must_use]
    pub fn mirrored_start(end: Offset) -> Self {
        Self { starts_log: true, ..Self::mirrored_gap(end - 1..end, -1) }
    }

    /// The offset to which a log without offsets is reset before this batch.
    #[must_use]
    pub fn log_start(&self) -> Option<Offset> {
        self.starts_log.then_some(self.header.base_offset)
    }

    /// Validates `bytes`, a transaction marker that a node made, and takes them.
    ///
    /// # Errors
    /// Anything but exactly one batch with one such marker.
    pub fn marker(bytes: impl Into<BytesMut>) -> Result<Self, FormatError> {
        let bytes = bytes.into();
        let header = check_whole(&bytes, MAX_BATCH_BYTES)?;
        if !header.is_transactional() {
            return Err(FormatError::NotMarker("the batch is not transactional"));
        }
        let bytes = bytes.freeze();
        decode_marker(&bytes)?;
        check_counts(&header)?;
        let records = Records::of_node(&header);
        Ok(Self::checked(bytes.into(), header, records))
    }

    /// Whether every record has a key, as compacted topics require.
    #[must_use]
    pub fn every_record_has_a_key(&self) -> bool {
        self.records.have_keys
    }

    /// The length of the records after decompression.
    #[must_use]
    pub fn inflated_len(&self) -> usize {
        self.records.inflated_len
    }

    /// Smallest timestamp of any record, ms. The header has the largest.
    #[must_use]
    pub fn min_timestamp(&self) -> i64 {
        self.records.min_timestamp
    }

    /// Sets `now_ms` as the timestamp of all its records, by attribute bit 3 and the largest
    /// timestamp. The records stay unchanged.
    pub fn set_append_time(&mut self, now_ms: i64) {
        self.header.set_append_time(&mut self.bytes, now_ms);
    }

    /// Gives the header `now_ms` if no record has a time after 1970. The records keep theirs, and
    /// retention does not take them for ancient.
    pub(crate) fn set_arrival_time(&mut self, now_ms: i64) {
        if self.records.max_timestamp < 0
            && !self.header.is_placeholder()
            && self.header.timestamp_type() == TimestampType::CreateTime
        {
            self.header.set_max_timestamp(&mut self.bytes, now_ms);
        }
    }

    /// The same records compressed by `codec`, whatever they are compressed by now. Where that
    /// makes them no smaller they are not compressed.
    ///
    /// # Errors
    /// None for a batch that [`new`](Self::new) took: its records could be decompressed.
    pub fn recompressed(self, codec: Compression) -> Result<Self, FormatError> {
        let before = self.header.compression()?;
        if before == codec {
            return Ok(self);
        }
        let mut bytes = self.bytes;
        let packed = bytes.split_off(HEADER_LEN).freeze();
        bytes.extend_from_slice(&codec::decompress(before, packed)?);
        bytes[CRC_START + 1] ^= before.code();
        compress(&mut bytes, codec);
        seal(&mut bytes);
        Ok(Self { header: check_batch(&bytes)?, bytes, ..self })
    }

    /// Appended only if this holds.
    #[must_use]
    pub fn only_if(self, premise: Premise) -> Self {
        Self { premise, ..self }
    }

    /// Sets whether the batch follows an unacknowledged batch of its producer on the same connection.
    #[must_use]
    pub fn pipelined(self, is_pipelined: bool) -> Self {
        Self { is_pipelined, ..self }
    }

    /// Makes the append conditional.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.keys.get_or_insert_default().conditions = Some(conditions);
    }

    #[must_use]
    pub fn conditions(&self) -> Option<&Conditions> {
        self.keys.as_ref()?.conditions.as_ref()
    }

    pub(crate) fn is_pipelined(&self) -> bool {
        self.is_pipelined
    }

    pub(crate) fn premise(&self) -> Premise {
        self.premise
    }

    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of the batch, header included.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "a batch is never empty")]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether its buffer has no spare capacity.
    pub(crate) fn fills_buffer(&self) -> bool {
        self.bytes.capacity() == self.bytes.len()
    }

    /// The encoded batch.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The encoded batch, to be written.
    pub(crate) fn into_bytes(self) -> BytesMut {
        self.bytes
    }

    /// Sets offset and epoch for the append.
    pub(crate) fn stamp(&mut self, base_offset: u64, epoch: LeaderEpoch) {
        self.header.stamp(&mut self.bytes, base_offset, epoch);
    }
}

fn check_whole(bytes: &[u8], max_batch_bytes: usize) -> Result<BatchHeader, FormatError> {
    if bytes.len() > max_batch_bytes {
        return Err(FormatError::TooLarge { size: bytes.len(), limit: max_batch_bytes });
    }
    // A message of an older format can be shorter than a header.
    if let Some(magic @ 0..=1) = bytes.get(16) {
        return Err(FormatError::Magic(magic.cast_signed()));
    }
    let header = check_batch(bytes)?;
    let extra = bytes.len() - header.total_len();
    if extra != 0 {
        return Err(FormatError::Trailing { extra });
    }
    Ok(header)
}

fn check_record_count(header: &BatchHeader) -> Result<(), FormatError> {
    if header.is_placeholder() {
        return Err(FormatError::NoRecords);
    }
    if header.record_count > MAX_RECORDS_PER_BATCH {
        return Err(FormatError::TooManyRecords { count: header.record_count as usize });
    }
    Ok(())
}

/// Checks the counts of a client's batch: records without gaps between them.
fn check_counts(header: &BatchHeader) -> Result<(), FormatError> {
    check_record_count(header)?;
    if header.last_offset_delta != header.record_count - 1 {
        let value = i64::from(header.last_offset_delta);
        return Err(FormatError::Field { field: "last offset delta", value });
    }
    Ok(())
}

/// Validates the records of `batch`.
fn check_records(header: &BatchHeader, batch: &[u8]) -> Result<Records, FormatError> {
    let records = &batch[HEADER_LEN..];
    match header.compression()? {
        Compression::None => walk_records(header, &mut Cursor::new(records)),
        codec => walk_records(header, &mut Inflated::new(codec, records)?),
    }
}

fn walk_records(header: &BatchHeader, records: &mut impl Input) -> Result<Records, FormatError> {
    let mut record_headers = 0;
    let (mut min_timestamp, mut max_timestamp) = (i64::MAX, i64::MIN);
    let (mut have_keys, mut next_delta) = (true, 0);
    for index in 0..header.record_count {
        let record = parse_record(records, index)?;
        let delta = record.offset_delta;
        // The highest delta that leaves an offset for each later record: `index`, without gaps.
        let highest = header.last_offset_delta - (header.record_count - 1 - index);
        match u32::try_from(delta) {
            Ok(delta) if (next_delta..=highest).contains(&delta) => next_delta = delta + 1,
            _ => return Err(FormatError::OffsetDelta { index, delta }),
        }
        let timestamp = header
            .base_timestamp
            .checked_add(record.timestamp_delta)
            .ok_or(FormatError::Field { field: "timestamp", value: record.timestamp_delta })?;
        min_timestamp = min_timestamp.min(timestamp);
        max_timestamp = max_timestamp.max(timestamp);
        have_keys &= record.key.is_some();
        record_headers += record.header_count;
        if record_headers > MAX_HEADERS_PER_BATCH {
            let value = record_headers as i64;
            return Err(FormatError::Field { field: "header count", value });
        }
    }
    let inflated_len = records.position();
    records.end()?;
    Ok(Records { have_keys, min_timestamp, max_timestamp, inflated_len })
}
