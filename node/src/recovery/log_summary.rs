//! Finds the end of a partition's log without opening it, because opening may truncate it.

use ottla_commitlog::format::{self, BatchHeader, HEADER_LEN, Record};
use ottla_commitlog::inspect::JournaledVfs;
use ottla_commitlog::vfs::Vfs;
use ottla_metadata::recovery::LogSummary;
use ottla_proto::internal::v1::{self as wire, group_record_key, share_record_key};
use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC, TopicId};
use prost::Message;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

/// Bytes at the start of a segment that are searched for a coordinator's records.
const SAMPLE_BYTES: usize = 256 * 1024;

/// Above any batch size. It bounds the memory for a corrupt length.
const MAX_BATCH_BYTES: usize = 256 * 1024 * 1024;

/// Reads the last segment that has records, up to its first invalid batch.
pub(super) fn read(vfs: &JournaledVfs, dir: &Path) -> io::Result<LogSummary> {
    let with_base = |name: String| Some((name.strip_suffix(".log")?.parse::<u64>().ok()?, name));
    let mut segments = Vec::from_iter(vfs.list(dir)?.into_iter().filter_map(with_base));
    segments.sort_unstable();
    let mut summary = LogSummary::default();
    while let Some((base, name)) = segments.pop().filter(|_| summary.last_epoch.is_none()) {
        let path = dir.join(name);
        let mut file = BufReader::new(File::open(&path)?).chain(vfs.tail(&path));
        let (mut end, mut position) = (base, 0);
        while let Some((header, batch)) = next_batch(&mut file)? {
            if header.base_offset < end {
                break;
            }
            (end, summary.last_epoch) = (header.next_offset(), Some(header.leader_epoch));
            summary.max_producer_id = summary.max_producer_id.max(header.producer_id);
            position += batch.len();
            if position < SAMPLE_BYTES && summary.resembles.is_none() {
                let batch = batch.into();
                let mut records = format::decode_records(&batch).map_while(Result::ok);
                summary.resembles = records.find_map(internal_topic).map(str::to_owned);
            }
        }
        summary.end = summary.end.max(end);
    }
    Ok(summary)
}

fn next_batch(file: &mut impl Read) -> io::Result<Option<(BatchHeader, Vec<u8>)>> {
    let mut batch = Vec::new();
    file.take(HEADER_LEN as u64).read_to_end(&mut batch)?;
    let Ok(header) = BatchHeader::parse(&batch) else { return Ok(None) };
    let rest = header.total_len().min(MAX_BATCH_BYTES).saturating_sub(HEADER_LEN);
    file.take(rest as u64).read_to_end(&mut batch)?;
    Ok(format::check_batch(&batch).ok().map(|header| (header, batch)))
}

/// Decodes a message that has no unknown fields.
fn exactly<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    M::decode(bytes).ok().filter(|message| message.encoded_len() == bytes.len())
}

fn internal_topic(record: Record) -> Option<&'static str> {
    let (key, value) = (record.key?, record.value?);
    if let Some(group_record_key::Fact::OffsetOf(offset)) =
        exactly::<wire::GroupRecordKey>(&key).and_then(|key| key.fact)
    {
        return TopicId::from_wire(&offset.topic_id).map(|_| GROUPS_TOPIC);
    }
    if let Some(share_record_key::Fact::QueueOf(queue)) =
        exactly::<wire::ShareRecordKey>(&key).and_then(|key| key.fact)
    {
        return TopicId::from_wire(&queue.topic_id).map(|_| SHARES_TOPIC);
    }
    exactly::<wire::TransactionKey>(&key)?;
    exactly::<wire::TransactionValue>(&value)?.producer.map(|_| TRANSACTIONS_TOPIC)
}
