//! Reads from the cluster while no transaction commits.
//!
//! The coordinators pause commits and finish the markers of those already decided. The pause only
//! makes success likely: it expires, and a new coordinator does not know it. The proof is that each
//! coordinator reports the same commit version before and after the read.

use ottla_client::{Admin, v1};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest pause that nodes accept. Commits wait this long only if the backup is killed, or
/// a node does not respond.
const PAUSE: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Fails unless `read` saw each transaction entirely or not at all.
pub(crate) async fn without_commits<T>(
    admin: &Admin,
    read: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let paused = async { anyhow::Ok((pause(admin).await?, read.await?)) }.await;
    let resumed = admin.pause_commits(Duration::ZERO).await;
    let (before, value) = paused?;
    let unchanged = settled_versions(&resumed?).is_ok_and(|after| after == before);
    anyhow::ensure!(
        unchanged,
        "a transaction committed during the pause, or its coordinator moved"
    );
    Ok(value)
}

async fn pause(admin: &Admin) -> anyhow::Result<BTreeMap<u32, u64>> {
    let started = Instant::now();
    loop {
        let responses = admin.pause_commits(PAUSE.saturating_sub(started.elapsed())).await?;
        match settled_versions(&responses) {
            // The other half is for the read.
            Err(_) if started.elapsed() < PAUSE / 2 => sleep(POLL_INTERVAL).await,
            settled => return settled,
        }
    }
}

/// The commit version of every partition of `__transaction_state`, if all markers are written.
fn settled_versions(responses: &[v1::PauseCommitsResponse]) -> anyhow::Result<BTreeMap<u32, u64>> {
    let mut versions = BTreeMap::new();
    for progress in responses.iter().flat_map(|response| &response.partitions) {
        anyhow::ensure!(
            !progress.completing,
            "a committed transaction still lacks markers (see `ottla transaction list`)"
        );
        let other = versions.insert(progress.partition, progress.commit_version);
        anyhow::ensure!(other.is_none(), "a transaction coordinator is moving");
    }
    let count = responses.iter().map(|response| response.partition_count as usize).max();
    anyhow::ensure!(count == Some(versions.len()), "a transaction coordinator is unavailable");
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(partition_count: u32, led: &[(u32, bool)]) -> v1::PauseCommitsResponse {
        let progress = |&(partition, completing)| v1::CommitProgress {
            partition,
            commit_version: 7,
            completing,
        };
        v1::PauseCommitsResponse {
            header: None,
            partition_count,
            partitions: led.iter().map(progress).collect(),
        }
    }

    #[test]
    fn every_coordinator_must_report_that_its_markers_are_written() {
        let with = |other| settled_versions(&[node(2, &[(0, false)]), node(2, other)]).ok();
        assert_eq!(with(&[(1, false)]), Some([(0, 7), (1, 7)].into()));
        assert_eq!(with(&[(1, true)]), None);
        assert_eq!(with(&[]), None);
        assert_eq!(with(&[(0, false), (1, false)]), None);
        assert!(settled_versions(&[]).is_err());
        assert!(settled_versions(&[node(0, &[])]).is_ok(), "no transaction was ever started");
    }
}
