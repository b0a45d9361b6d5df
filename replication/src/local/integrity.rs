//! Keeps this node's stored data intact: `scrubber` and `removals` find damage, and `repair` fixes it.

mod copies;
mod divergence;
mod removals;
mod repair;
mod scrubber;

use crate::local::Context;
use crate::local::state::health::Integrity;
use std::sync::Arc;

/// The most problems that a report describes.
const MAX_PROBLEMS: usize = 20;

/// Scrubs and repairs until the node stops. Nothing here changes a log after this returns.
pub(crate) async fn run(context: Arc<Context>) {
    let checks = futures::future::join3(
        scrubber::run(&context),
        divergence::run(&context),
        removals::run(&context),
    );
    tokio::join!(
        context.stop.run_until_cancelled(checks),
        repair::run(&context),
        repair::clear_suspicions(&context)
    );
}

pub(crate) fn report(context: &Context) -> Integrity {
    let mut report = context.integrity.lock().clone();
    let skew_ms = context.cluster.clock().skew_ms();
    report.clock_skew_ms = skew_ms;
    if skew_ms != 0 {
        let (seconds, side) =
            (skew_ms.unsigned_abs() / 1000, if skew_ms > 0 { "ahead of" } else { "behind" });
        report.problems.push(format!("its clock is {seconds} s {side} the other nodes' clocks"));
    }
    for partition in context.all_partitions() {
        let Some((status, log)) = partition.status().zip(partition.log()) else { continue };
        let mut add = |problem: String| {
            if report.problems.len() < MAX_PROBLEMS {
                report.problems.push(format!("{} {problem}", context.name(partition.id)));
            }
        };
        partition.divergence.lock().iter().cloned().for_each(&mut add);
        if let Some(hole) = partition.holes.lock().first() {
            add(format!(
                "has no intact copy of {} on a running node: see `ottla cluster accept-loss`",
                ottla_proto::health::name_offsets(hole.start, hole.end, false)
            ));
        }
        if let Some(damage) = log.damage().first() {
            let end = log.segment_ends().into_iter().find(|end| *end >= damage.offset);
            let next = end.map(|end| format!("; the next segment starts at offset {}", end + 1));
            add(format!(
                "is damaged at offset {} and not yet repaired: {}{}",
                damage.offset,
                damage.reason,
                next.unwrap_or_default()
            ));
        }
        if let Some(error) = log.config().key_index.and(partition.index_error.lock().as_ref())
            && !error.metadata.contains_key(super::indexer::DISK_FULL_KEY)
        {
            add(format!("cannot index its keys: {}", error.message));
        }
        if log.has_lost_producers() {
            add("has lost producer state, which is not yet repaired".to_owned());
        }
        if let Some(from) = status.rejected_truncation {
            add(format!("keeps committed records from offset {from} that its leader lacks"));
        }
        if log.has_lost_tail() && status.leader.is_none() && !status.was_in_sync {
            let hint = context.journal_dir.as_ref().map(|dir| {
                format!("; first check that the journal volume {} is mounted", dir.display())
            });
            add(format!(
                "may have lost records, and waits for a complete replica or for `ottla cluster accept-loss`{}",
                hint.unwrap_or_default()
            ));
        } else if log.is_suspect() && !status.was_in_sync {
            add("may have lost records, and waits for the other replicas".to_owned());
        } else if log.is_suspect() && !log.has_lost_producers() {
            add("is in sync again, but is still marked as suspect on disk".to_owned());
        }
    }
    report
}
