//! Checks that the source still has the end of the local log: by its leader epoch, and by its last
//! record. Epochs repeat if a topic is re-created, or its cluster returns to an older disk image.

use super::Cursor;
use super::fetch::{Observation, Observed};
use crate::Result;
use crate::core::batches::{Decoded, decode};
use crate::core::checkpoint::{ExpectedEpoch, expected_epoch};
use crate::link::Link;
use crate::source::{Connection, by_topic, explain, sample, unavailable};
use ottla_commitlog::Log;
use ottla_commitlog::format::{BatchHeader, Record};
use ottla_host::blocking;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::image::Image;
use ottla_proto::Offset;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Earlier versions of OffsetForLeaderEpoch need the permission of a broker.
const MIN_EPOCH_VERSION: i16 = 3;

/// How many batches are searched for the last record.
const MAX_BATCHES: usize = 64;

/// Gives a position to each cursor without one whose log the source still has. A cursor whose log
/// it lacks gets one too, but also an observation that stops it.
pub(super) async fn run(
    link: &Link,
    image: &Image,
    connection: &mut Connection,
    cursors: &mut [Cursor],
) -> Result<Observed> {
    let (mut epochs, mut logs) = (Vec::new(), Vec::new());
    for (index, cursor) in cursors.iter_mut().enumerate() {
        let checkpoint = image.mirrors.checkpoint(cursor.id);
        let led = link.node.replicas.led_log(cursor.id);
        let Some((status, log)) = led.filter(|(it, _)| {
            checkpoint.rewind.is_none_or(|rewind| rewind.epoch <= it.leader_epoch)
        }) else {
            cursor.fail(link, "the partition's leader is not ready".to_owned());
            continue;
        };
        if cursor.position.is_none() || cursor.leader_epoch != status.leader_epoch {
            (cursor.position, cursor.leader_epoch) = (Some(status.log_end), status.leader_epoch);
            epochs.extend(
                expected_epoch(&checkpoint, status.log_end).map(|it| (index, it, status.log_end)),
            );
            logs.push((index, log));
        }
    }
    if logs.is_empty() {
        return Ok(Vec::new());
    }
    let mut observed = check_epochs(link, connection, cursors, epochs).await?;
    let lasts =
        move || Vec::from_iter(logs.iter().filter_map(|(at, log)| Some((*at, last_record(log)?))));
    let lasts = blocking(lasts).await.map_err(unavailable)?;
    let name = |cursor: &Cursor| (cursor.topic.to_string(), cursor.id.index);
    let wanted = lasts
        .iter()
        .map(|(index, ((offset, _), bytes))| (name(&cursors[*index]), (*offset, *bytes)))
        .collect();
    let first =
        |it: std::result::Result<Decoded, String>| Some(digest(&it.ok()?.records.front()?.1));
    let mut found = sample(connection, wanted, first).await?;
    for (index, (last, _)) in lasts {
        let cursor = &mut cursors[index];
        let is_compacted = image
            .topics
            .get(&cursor.id.topic)
            .is_some_and(|it| it.config.cleanup_policy.compacts());
        let has_id =
            image.mirrors.following(cursor.id.topic).is_some_and(|it| it.source_id != [0; 16]);
        match found.remove(&name(cursor)) {
            Some(Ok(first)) if first == Some(last) => {}
            // Compaction, or a queue that removes finished jobs, explains a missing record.
            Some(Ok(first)) if (is_compacted || has_id) && first.is_none_or(|it| it.0 > last.0) => {
            }
            Some(Ok(_)) => observed.push((index, Observation::Diverged { source_end: -1 })),
            // The fetch shows whether the source has deleted the record, or ends before it.
            Some(Err(ErrorCode::OffsetOutOfRange)) => {}
            // The record may be in a bucket that is unavailable. The id and the epoch must suffice.
            None | Some(Err(ErrorCode::StorageError | ErrorCode::CorruptMessage)) if has_id => {}
            None => {
                cursor.fail(link, "the source has not returned the last copied record".to_owned())
            }
            Some(Err(code)) => cursor.fail(link, explain(code)),
        }
    }
    Ok(observed)
}

fn digest(Record { offset, timestamp_ms, key, value, .. }: &Record) -> (Offset, u64) {
    let mut hasher = DefaultHasher::new();
    (timestamp_ms, key, value).hash(&mut hasher);
    (*offset, hasher.finish())
}

/// The digest of the last record that is in no transaction, and the size of its batch. Blocks.
fn last_record(log: &Log) -> Option<((Offset, u64), usize)> {
    let mut end = log.bounds().end;
    for _ in 0..MAX_BATCHES {
        let batch = log.read(end.checked_sub(1)?, end, 1).ok()?;
        let header = BatchHeader::parse(&batch).ok()?;
        if !header.is_transactional()
            && let Some((_, last)) = decode(&batch, &[], 0).ok()?.records.back()
        {
            return Some((digest(last), batch.len()));
        }
        end = header.base_offset;
    }
    None
}

async fn check_epochs(
    link: &Link,
    connection: &mut Connection,
    cursors: &mut [Cursor],
    unchecked: Vec<(usize, ExpectedEpoch, Offset)>,
) -> Result<Observed> {
    if unchecked.is_empty()
        || connection.version::<OffsetForLeaderEpochRequest>() < Some(MIN_EPOCH_VERSION)
    {
        return Ok(Vec::new());
    }
    let partitions = unchecked.iter().map(|(index, expected, _)| {
        let Cursor { topic, id, source, .. } = &cursors[*index];
        let (index, current_leader_epoch) = (id.index.cast_signed(), source.epoch);
        (&**topic, EpochPartition { index, current_leader_epoch, leader_epoch: expected.epoch })
    });
    let topics = by_topic(partitions, |name, partitions| EpochTopic { name, partitions });
    let response = connection.call(&OffsetForLeaderEpochRequest { replica_id: -1, topics }).await?;
    let ends = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|end| ((&*topic.name, end.index.cast_unsigned()), end))
    });
    let (ends, mut observed): (BTreeMap<_, _>, _) = (ends.collect(), Vec::new());
    for (index, expected, position) in unchecked {
        let cursor = &mut cursors[index];
        match ends.get(&(&*cursor.topic, cursor.id.index)).map(|end| (end.error_code, *end)) {
            Some((ErrorCode::None, end)) => {
                if !expected.is_met((end.leader_epoch, end.end_offset), position) {
                    observed.push((index, Observation::Diverged { source_end: end.end_offset }));
                }
            }
            failed => {
                let code = failed.map_or(ErrorCode::UnknownServerError, |(code, _)| code);
                cursor.fail(link, explain(code));
            }
        }
    }
    Ok(observed)
}
