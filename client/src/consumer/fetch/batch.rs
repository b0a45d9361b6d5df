//! Checks the record batches of one answer, and cuts them to the requested range.

use crate::ClientError;
use bytes::Bytes;
use ottla_commitlog::format::{BatchHeader, FormatError, Record, batch_headers, decode_records};
use ottla_proto::v1;

/// Committed records of one partition, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    /// Index of the partition.
    pub partition: u32,
    /// The records. May be empty if the response only updated the high watermark.
    pub records: Vec<Record>,
    /// Offset at which to continue reading.
    pub next_offset: u64,
    /// Records below this offset are committed.
    pub high_watermark: u64,
    /// The first offset that still exists.
    pub log_start_offset: u64,
}

/// Most bytes of records unpacked at a time, except that one batch may exceed it. Compressed
/// data may be a thousand times as large when unpacked.
pub(crate) const MAX_UNPACKED_BYTES: u64 = 8 * 1024 * 1024;

/// The unread part of a fetch answer or consume stream message.
pub(crate) struct Answer {
    pub(crate) batches: Bytes,
    pub(crate) next_offset: u64,
    pub(crate) high_watermark: u64,
    pub(crate) log_start_offset: u64,
    pub(crate) leader_epoch: u32,
    /// Transactions whose records do not count.
    pub(crate) aborted: Vec<v1::AbortedTransaction>,
}

/// The part of the reader's credit that records take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Credit {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// Unpacked bytes of keys and values. They do not count against the node's credit.
    pub(crate) unpacked: u64,
}

impl Credit {
    pub(crate) fn add(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.unpacked += other.unpacked;
    }

    pub(crate) fn subtract(&mut self, other: Self) {
        self.records -= other.records;
        self.bytes -= other.bytes;
        self.unpacked -= other.unpacked;
    }
}

impl Answer {
    /// Whether everything was read.
    pub(crate) fn is_read(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the next records from `position` up to `until`, in whole batches, within the
    /// limit on unpacked bytes. The first batch may begin before `position`.
    pub(crate) fn read(
        &mut self,
        partition: u32,
        position: u64,
        until: Option<u64>,
    ) -> Result<(ReadBatch, Credit), ClientError> {
        if self.next_offset < position {
            return Err(ClientError::UnexpectedAnswer(format!(
                "requested offset {position}, but the next offset in the response is {}",
                self.next_offset
            )));
        }
        let mut credit = Credit::default();
        let mut records = Vec::new();
        let mut expected = None;
        let mut next_offset = self.next_offset;
        let unreadable = |error: FormatError| ClientError::UnexpectedAnswer(error.to_string());
        let batches = std::mem::take(&mut self.batches);
        for found in batch_headers(&batches) {
            let (header, range) = found.map_err(unreadable)?;
            if credit.unpacked >= MAX_UNPACKED_BYTES {
                let behind = expected.unwrap_or(0).max(position);
                if header.base_offset < behind {
                    return Err(out_of_order(header.base_offset, self.next_offset));
                }
                next_offset = header.base_offset;
                self.batches = batches.slice(range.start..);
                break;
            }
            credit.records += u64::from(header.record_count);
            credit.bytes += range.len() as u64;
            // Transaction markers are not records.
            if header.is_control() || self.is_aborted(&header) {
                continue;
            }
            for record in decode_records(&batches.slice(range)) {
                let record = record.map_err(unreadable)?;
                credit.unpacked += length(&record);
                if expected.is_some_and(|expected| record.offset < expected)
                    || record.offset >= self.next_offset
                {
                    return Err(out_of_order(record.offset, self.next_offset));
                }
                expected = Some(record.offset + 1);
                if record.offset >= position && until.is_none_or(|until| record.offset < until) {
                    records.push(record);
                }
            }
        }
        let batch = ReadBatch {
            partition,
            records,
            next_offset,
            high_watermark: self.high_watermark,
            log_start_offset: self.log_start_offset,
        };
        Ok((batch, credit))
    }
}

impl Answer {
    fn is_aborted(&self, batch: &BatchHeader) -> bool {
        let is_of = |one: &v1::AbortedTransaction| {
            one.producer_id == batch.producer_id
                && (one.first_offset..one.last_offset).contains(&batch.base_offset)
        };
        batch.is_transactional() && self.aborted.iter().any(is_of)
    }
}

fn out_of_order(offset: u64, next_offset: u64) -> ClientError {
    let message = format!("record {offset} out of order, before {next_offset}");
    ClientError::UnexpectedAnswer(message)
}

fn length(record: &Record) -> u64 {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len) as u64;
    length(&record.key) + length(&record.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch_at;
    use bytes::BytesMut;
    use ottla_commitlog::format::{
        BatchOptions, Compression, EndTxnMarker, NewRecord, Placeholder, TimestampType, TxnOutcome,
        encode_batch, encode_marker, encode_placeholder,
    };
    use ottla_proto::LeaderEpoch;

    fn answer(batches: Vec<Bytes>, next_offset: u64) -> Answer {
        let batches = Bytes::from(batches.concat());
        let (high_watermark, aborted) = (next_offset, Vec::new());
        Answer {
            batches,
            next_offset,
            high_watermark,
            log_start_offset: 0,
            leader_epoch: 0,
            aborted,
        }
    }

    fn packed_at(base_offset: u64, values: &[&str]) -> Bytes {
        let record = |value: &&str| NewRecord {
            value: Some(Bytes::from((*value).to_owned())),
            ..NewRecord::default()
        };
        let records: Vec<NewRecord> = values.iter().map(record).collect();
        let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
        let mut batch = encode_batch(&records, &options).expect("records");
        batch[..8].copy_from_slice(&base_offset.to_be_bytes());
        batch.freeze()
    }

    fn offsets(batch: &ReadBatch) -> Vec<u64> {
        batch.records.iter().map(|record| record.offset).collect()
    }

    /// A few kilobytes that unpack to many megabytes are delivered completely, but in parts.
    #[test]
    fn what_is_packed_well_is_unpacked_a_part_at_a_time() {
        let value = "x".repeat(1_000_000);
        let values = vec![&*value; 5];
        let batches: Vec<Bytes> = (0..6).map(|n| packed_at(n * 5, &values)).collect();
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        assert!(bytes < 100_000, "{bytes}");
        let mut answer = answer(batches, 30);
        let (mut position, mut parts, mut all) = (2, Vec::new(), Credit::default());
        while !answer.is_read() {
            let (batch, credit) = answer.read(0, position, None).expect("good");
            assert_eq!(batch.records[0].offset, position);
            (position, _) = (batch.next_offset, parts.push(batch.records.len()));
            all.add(credit);
        }
        assert_eq!((parts, position), (vec![8, 10, 10], 30));
        assert_eq!((all.records, all.bytes), (30, bytes as u64), "as the node counts it");
    }

    #[test]
    fn whole_batches_are_cut_to_what_was_asked_for() {
        let batches = vec![batch_at(10, &["a", "b", "c"]), batch_at(13, &["d", "e"])];
        let (batch, credit) = answer(batches, 15).read(0, 11, Some(14)).expect("good");
        assert_eq!(offsets(&batch), [11, 12, 13]);
        assert_eq!(credit.records, 5, "credit is for what was sent, not for what is kept");
    }

    /// Compaction leaves placeholders, and the end of a transaction leaves a marker. The
    /// reader skips them, but counts them against its credit as the node does.
    #[test]
    fn placeholders_and_markers_are_passed_over() {
        let marker = EndTxnMarker { kind: TxnOutcome::Commit, coordinator_epoch: 1 };
        let mut marker = BytesMut::from(&encode_marker(&marker, 7, 0, 0)[..]);
        marker[..8].copy_from_slice(&20_u64.to_be_bytes());
        let gone = encode_placeholder(&Placeholder {
            base_offset: 10,
            last_offset: 19,
            leader_epoch: LeaderEpoch(0),
            max_timestamp_ms: 0,
            timestamp_type: TimestampType::CreateTime,
            producer: None,
            transactional: false,
            control: false,
        });
        let batches = vec![gone.freeze(), marker.freeze()];
        let (batch, credit) = answer(batches.clone(), 21).read(0, 12, None).expect("good");
        assert_eq!((offsets(&batch), batch.next_offset), (vec![], 21));
        assert_eq!(credit.records, 1);
        let batches = [batches, vec![batch_at(21, &["a"])]].concat();
        let (batch, credit) = answer(batches, 22).read(0, 12, None).expect("good");
        assert_eq!((offsets(&batch), credit.records), (vec![21], 2));
    }

    #[test]
    fn going_back_or_out_of_order_is_an_error() {
        assert!(answer(vec![], 9).read(0, 10, None).is_err());
        let swapped = vec![batch_at(2, &["c"]), batch_at(0, &["a", "b"])];
        assert!(answer(swapped, 3).read(0, 0, None).is_err());
        assert!(answer(vec![batch_at(0, &["a", "b"])], 1).read(0, 0, None).is_err());
    }

    #[test]
    fn bytes_that_are_no_batch_are_an_error() {
        let mut bytes = batch_at(0, &["a"]).to_vec();
        bytes.truncate(bytes.len() - 1);
        assert!(answer(vec![bytes.into()], 1).read(0, 0, None).is_err());
    }
}
