//! Appends a round's batches, and waits for them during the next round.

use super::{Cursor, Fetched, Step};
use crate::Result;
use crate::core::topics::follows_deletes;
use crate::link::Link;
use futures::future::join_all;
use ottla_proto::{Offset, PartitionId};
use ottla_replication::{Acks, ProduceOptions, ProduceTicket};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A partition that cannot commit delays the others of its lane by this long at most.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Batches in a partition's queue, and what follows once they are committed.
pub(super) struct Pending {
    id: PartitionId,
    topic: Arc<str>,
    tickets: Vec<ProduceTicket>,
    /// The time at which the source had nothing more.
    synced_at_ms: Option<i64>,
    complete_at_ms: Option<i64>,
    /// The offset at which the log is to start.
    delete_before: Option<Offset>,
}

/// Queues the batches of a step, and advances the cursor as if they were appended.
pub(super) async fn start(link: &Link, cursor: &mut Cursor, step: Step) -> Option<Pending> {
    let fetched = step.fetched?;
    note_source(link, cursor, &fetched, step.checkpoint.start.unwrap_or(0));
    let Fetched { converted, source_start, source_end, source_stable_end, at_ms } = fetched;
    if converted.skipped > 0 {
        let (mirror, topic, partition) = (&link.name, &*cursor.topic, cursor.id.index);
        tracing::warn!(
            mirror,
            topic,
            partition,
            "skipped {} unsupported batches",
            converted.skipped
        );
    }
    let options = ProduceOptions {
        leader_epoch: Some(cursor.leader_epoch),
        ..ProduceOptions::new(Acks::All, Instant::now() + APPEND_TIMEOUT)
    };
    let (replicas, mut tickets) = (&link.node.replicas, Vec::new());
    for batch in converted.batches {
        match replicas.produce(&cursor.topic, cursor.id.index, batch, options.clone()).await {
            Ok(ticket) => tickets.push(ticket),
            Err(error) => {
                cursor.fail(link, error.message);
                return None;
            }
        }
    }
    cursor.position = Some(converted.end);
    let followed = follows_deletes(&link.settings.options, &cursor.topic).then_some(source_start);
    let start = step.checkpoint.start.max(followed).unwrap_or(0).min(converted.end);
    let status = cursor.leading(link)?;
    let is_synced = converted.end >= source_stable_end;
    let will_commit = !tickets.is_empty() || status.high_watermark >= converted.end;
    let is_reached = |(end, _): &(Offset, i64)| will_commit && converted.end >= *end;
    let latest = Some((source_end, at_ms));
    let reached = latest.filter(is_reached).or(cursor.goal.filter(is_reached));
    cursor.goal = cursor.goal.filter(|_| reached.is_none()).or(latest.filter(|it| !is_reached(it)));
    Some(Pending {
        id: cursor.id,
        complete_at_ms: reached.map(|(_, at_ms)| at_ms),
        topic: Arc::clone(&cursor.topic),
        tickets,
        synced_at_ms: (is_synced && will_commit).then_some(at_ms),
        delete_before: (will_commit && start > status.log_start).then_some(start),
    })
}

fn note_source(link: &Link, cursor: &Cursor, fetched: &Fetched, start: Offset) {
    let mut progress = link.state.progress.lock();
    let partition = progress.partitions.entry(cursor.id).or_default();
    partition.source_epoch = Some(cursor.source.epoch);
    partition.is_held_back =
        (fetched.source_stable_end..fetched.source_end).contains(&fetched.converted.end);
    let before = partition.source_end.replace(fetched.source_end).unwrap_or(fetched.source_end);
    let position = cursor.position.unwrap_or(0).max(start);
    progress.counters.arrived_offsets += fetched.source_end.saturating_sub(before);
    progress.counters.copied_offsets += fetched.converted.end.saturating_sub(position);
}

/// Waits until the batches are committed, and returns the result of each partition.
pub(super) async fn settle(link: &Link, all: Vec<Pending>) -> BTreeMap<PartitionId, Result<()>> {
    let results = all.into_iter().map(async |pending| (pending.id, finish(link, pending).await));
    join_all(results).await.into_iter().collect()
}

async fn finish(link: &Link, pending: Pending) -> Result<()> {
    let Pending { id, topic, tickets, synced_at_ms, complete_at_ms, delete_before } = pending;
    for ticket in tickets {
        ticket.wait().await?;
    }
    if let Some(partition) = link.state.progress.lock().partitions.get_mut(&id) {
        partition.synced_at_ms = partition.synced_at_ms.max(synced_at_ms);
        partition.complete_at_ms = partition.complete_at_ms.max(complete_at_ms);
    }
    // The request names the topic, which may have been replaced or promoted since the fetch.
    let is_followed = link.node.metadata.image().mirrors.following(id.topic).is_some();
    if delete_before.is_some() && is_followed {
        let (replicas, deadline) = (&link.node.replicas, Instant::now() + APPEND_TIMEOUT);
        Box::pin(replicas.delete_records(&topic, id.index, delete_before, deadline)).await?;
    }
    Ok(())
}
