//! The requests of a round to the source. Results name their cursor by its index.

use super::Cursor;
use crate::Result;
use crate::core::checkpoint::fetch_offset;
use crate::link::Link;
use crate::source::{Connection, EARLIEST, LATEST, Topology, by_topic, explain, list_offsets};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::image::Image;
use ottla_proto::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// Also how long a partition that is ready again may wait for the next round.
const MAX_WAIT_MS: i32 = 250;

/// Smaller shares would cut most batches short.
const MIN_PARTITION_BYTES: usize = 1024 * 1024;

const READ_COMMITTED: i8 = 1;

pub(super) enum Observation {
    Fetched(FetchedPartition),
    /// The source's epoch ends at this offset, or is unknown to it.
    Diverged {
        source_end: i64,
    },
    /// The source has only these offsets.
    OutOfRange {
        start: Offset,
        end: Offset,
    },
    Failed(ErrorCode),
}

impl Observation {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Fetched(partition) => partition.records.len(),
            _ => 0,
        }
    }
}

pub(super) type Observed = Vec<(usize, Observation)>;

/// Fetches for every cursor with a position.
pub(super) async fn fetch(
    image: &Image,
    connection: &mut Connection,
    cursors: &[Cursor],
    max_bytes: usize,
) -> Result<Observed> {
    let ready =
        cursors.iter().enumerate().filter_map(|(index, it)| Some((index, it, it.position?)));
    let ready: Vec<_> = ready.collect();
    if ready.is_empty() {
        return Ok(Vec::new());
    }
    let share = (max_bytes / ready.len()).max(MIN_PARTITION_BYTES).min(max_bytes);
    let partitions = ready.iter().map(|&(_, cursor, position)| {
        let offset = fetch_offset(&image.mirrors.checkpoint(cursor.id), position);
        let partition = FetchPartition {
            index: cursor.id.index.cast_signed(),
            current_leader_epoch: cursor.source.epoch,
            fetch_offset: offset.cast_signed(),
            max_bytes: share as i32,
            ..Default::default()
        };
        (&*cursor.topic, partition)
    });
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: max_bytes as i32,
        isolation_level: READ_COMMITTED,
        topics: by_topic(partitions, |name, partitions| FetchTopic {
            name,
            partitions,
            ..Default::default()
        }),
        ..Default::default()
    };
    let response = connection.fetch(&request).await?;
    let key = |cursor: &'_ Cursor| (cursor.topic.clone(), cursor.id.index);
    let mut requested: BTreeMap<_, _> =
        ready.iter().map(|(index, it, _)| (key(it), *index)).collect();
    let (mut observed, mut out_of_range) = (Vec::new(), Vec::new());
    for topic in response.topics {
        let name: std::sync::Arc<str> = topic.name.into();
        for partition in topic.partitions {
            let key = (name.clone(), partition.index.cast_unsigned());
            let Some(index) = requested.remove(&key) else { continue };
            match partition.error_code {
                ErrorCode::None => observed.push((index, Observation::Fetched(partition))),
                ErrorCode::OffsetOutOfRange => out_of_range.push(index),
                code => observed.push((index, Observation::Failed(code))),
            }
        }
    }
    // Without an error, an empty response means that the source's quota is exceeded.
    if response.error_code != ErrorCode::None {
        let failed = |index| (index, Observation::Failed(response.error_code));
        observed.extend(requested.into_values().map(failed));
    }
    if !out_of_range.is_empty() {
        observed.extend(ranges(connection, cursors, out_of_range).await?);
    }
    Ok(observed)
}

async fn ranges(
    connection: &mut Connection,
    cursors: &[Cursor],
    indexes: Vec<usize>,
) -> Result<Observed> {
    let partitions = indexes.iter().map(|index| &cursors[*index]);
    let partitions: Vec<_> =
        partitions.map(|it| (&*it.topic, it.id.index, it.source.epoch)).collect();
    let starts = list_offsets(connection, &partitions, EARLIEST, false).await?;
    let ends = list_offsets(connection, &partitions, LATEST, false).await?;
    let observation = |range| match range {
        (Ok(start), Ok(end)) => Observation::OutOfRange { start, end },
        (Err(code), _) | (_, Err(code)) => Observation::Failed(code),
    };
    Ok(indexes.into_iter().zip(starts.into_iter().zip(ends).map(observation)).collect())
}

/// Keeps the first observation of each cursor, if it concerns the mirrored topic. Requests name
/// topics, and a name may have been given to a new one. Ids are never reused, so one that matches
/// after a response also matched before it.
pub(super) async fn confirm(
    link: &Link,
    image: &Image,
    connection: &mut Connection,
    cursors: &mut [Cursor],
    mut observed: Observed,
) -> Result<Observed> {
    let mut seen = BTreeSet::new();
    observed.retain(|(index, observation)| match observation {
        _ if !seen.insert(*index) => false,
        Observation::Failed(code) => {
            cursors[*index].fail(link, explain(*code));
            false
        }
        _ => true,
    });
    let has_effect = |observation: &Observation| {
        observation.bytes() > 0 || !matches!(observation, Observation::Fetched(_))
    };
    let effective = observed.iter().filter(|(_, observation)| has_effect(observation));
    let names: BTreeSet<&str> = effective.map(|(index, _)| &*cursors[*index].topic).collect();
    if names.is_empty() {
        return Ok(observed);
    }
    let topology = Topology::of(connection, &names, &link.settings.source_cluster_id).await?;
    observed.retain(|(index, observation)| {
        let cursor = &mut cursors[*index];
        let mirrored = image.mirrors.following(cursor.id.topic);
        let ids = mirrored.zip(topology.topics.get(&*cursor.topic));
        if has_effect(observation) && !ids.is_some_and(|(it, source)| it.is_copy_of(source.id)) {
            cursor.fail(link, "the source's topic was deleted".to_owned());
        }
        cursor.position.is_some()
    });
    Ok(observed)
}
