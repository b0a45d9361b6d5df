//! Finds disks that hang or are very slow, and partitions that commit nothing.
//!
//! A disk is probed with a sync of its own, because a node that has given up its replicas still has
//! to notice the recovery. Waits are counted in ticks, so that a frozen process is not mistaken for a
//! hung disk.

use crate::local::Context;
use crate::local::state::health::Stalls;
use futures::future::join_all;
use ottla_commitlog::vfs::Vfs;
use ottla_host::blocking;
use ottla_metadata::DiskState;
use ottla_metadata::records::Durability;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const PROBE_FILE: &str = "disk-probe";
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Ticks in `disk_timeout_ms`. A probe that takes a tick is slow.
const TIMEOUT_TICKS: u32 = 5;

/// A disk lags if two consecutive probes take this long.
const LAGGING_PROBE: Duration = Duration::from_millis(300);

const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Longer than the removal of a stuck follower takes by default.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

fn update(context: &Context, change: impl FnOnce(&mut Stalls)) {
    let mut stalls = context.stalls.lock();
    change(&mut stalls);
    let worst = (0..context.data_dirs.count()).map(|directory| stalls.of(directory)).max();
    context.cluster.report_disks(worst.unwrap_or_default());
}

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let probes =
        context.online_directories().map(|(index, path)| probe_disk(&context, index, path));
    let all = futures::future::join(join_all(probes), scan_leaders(&context));
    context.stop.run_until_cancelled(all).await;
}

async fn probe_disk(context: &Context, directory: usize, path: PathBuf) {
    let tick = || context.limits().disk_timeout / TIMEOUT_TICKS;
    let set = |state| {
        update(context, |stalls| {
            let before = stalls.probed.insert(directory, state).unwrap_or_default();
            if before != state && before.max(state) >= DiskState::Slow {
                tracing::warn!(path = %path.display(), ?state, "a disk's responsiveness changed");
            }
        });
    };
    // Ticks since a probe was last fast.
    let mut slow_ticks = 0_u32;
    let mut lagged = [false; 2];
    loop {
        if slow_ticks == 0 {
            set(if lagged == [true; 2] { DiskState::Lagging } else { DiskState::Responsive });
            sleep(PROBE_INTERVAL).await;
        }
        let (mut ticks, started) = (0, Instant::now());
        if !tick().is_zero() {
            let volume = context.journals.get(directory).and_then(|it| it.journal.volume());
            let files =
                Vec::from_iter(volume.into_iter().chain([&*path]).map(|dir| dir.join(PROBE_FILE)));
            let shared = Arc::clone(&context.shared);
            // An error is a response too. Logs report their own errors.
            let mut probe = blocking(move || {
                files.iter().for_each(|file| drop(sync_probe(shared.vfs(), file)))
            });
            while !tick().is_zero() && timeout(tick(), &mut probe).await.is_err() {
                ticks += 1;
                if ticks >= TIMEOUT_TICKS {
                    set(DiskState::Hung);
                }
            }
        }
        lagged = [lagged[1], started.elapsed() >= LAGGING_PROBE];
        slow_ticks = if ticks == 0 { 0 } else { slow_ticks.saturating_add(ticks) };
        if ticks < TIMEOUT_TICKS && slow_ticks >= TIMEOUT_TICKS {
            set(DiskState::Slow);
        }
    }
}

fn sync_probe(vfs: &dyn Vfs, path: &Path) -> io::Result<()> {
    let file = vfs.open(path).or_else(|_| vfs.create(path))?;
    file.write_all_at(0, &[&[0]])?;
    file.sync_data()
}

/// For how long each partition has been stuck at an offset.
type Ages = BTreeMap<(PartitionId, LeaderEpoch, Offset), Duration>;

async fn scan_leaders(context: &Context) {
    let (mut syncs, mut commits) = (Ages::new(), Ages::new());
    loop {
        sleep(SCAN_INTERVAL).await;
        let before = (std::mem::take(&mut syncs), std::mem::take(&mut commits));
        // A log may have far more to sync than a probe.
        let (image, sync_timeout) = (context.image(), 2 * context.limits().disk_timeout);
        let (mut unsynced, mut uncommitted) = (BTreeSet::new(), Vec::new());
        for partition in context.all_partitions() {
            let Some(status) = partition.leading() else { continue };
            let age = |offset, before: &Ages, now: &mut Ages| {
                let key = (partition.id, status.leader_epoch, offset);
                *now.entry(key)
                    .or_insert(before.get(&key).map_or(Duration::ZERO, |it| *it + SCAN_INTERVAL))
            };
            if status.high_watermark >= status.log_end {
                continue;
            }
            if age(status.high_watermark, &before.1, &mut commits) >= COMMIT_TIMEOUT {
                uncommitted.push(partition.id);
            }
            let topic = image.topics.get(&partition.id.topic);
            if topic.is_some_and(|it| it.config.durability == Durability::Disk)
                && status.synced < status.log_end
                && !sync_timeout.is_zero()
                && age(status.synced, &before.0, &mut syncs) >= sync_timeout
            {
                unsynced.extend(partition.directory());
            }
        }
        uncommitted.sort_unstable();
        update(context, |stalls| (stalls.unsynced, stalls.uncommitted) = (unsynced, uncommitted));
    }
}
