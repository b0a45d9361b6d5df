//! Repairs of a replica that has purged tombstones, from replicas that will never be compacted.

use super::cluster::{PATIENCE, Three};
use super::full_disk::until;
use crate::Acks;
use bytes::Bytes;
use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, decode_records, encode_batch};
use ottla_commitlog::vfs::Vfs;
use ottla_commitlog::{Cleaner, Cleanup, Log, LogConfig};
use ottla_proto::{MAX_BATCH_BYTES, NodeId, Offset, PartitionId};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// The batches of each segment. A leading `-` makes a tombstone.
const SEGMENTS: [&[&[&str]]; 4] = [
    &[&["a", "x"], &["b", "y"]],
    &[&["c", "z"], &["-x"]],
    &[&["d"], &["-y", "-z"], &["e"]],
    &[&["f"]],
];

fn log(three: &Three, node: NodeId, id: PartitionId) -> Arc<Log> {
    Arc::clone(three.node(node).partition(id).log().expect("open"))
}

fn segment(log: &Log, base: Offset) -> PathBuf {
    log.dir().join(format!("{base:020}.log"))
}

fn batch(keys: &[&str]) -> ValidBatch {
    let record = |key: &&str| NewRecord {
        key: Some(Bytes::copy_from_slice(key.trim_start_matches('-').as_bytes())),
        value: (!key.starts_with('-')).then(|| Bytes::from_static(b"value")),
        timestamp_ms: 1_000,
        ..NewRecord::default()
    };
    let bytes = encode_batch(&Vec::from_iter(keys.iter().map(record)), &BatchOptions::default());
    ValidBatch::new(bytes.expect("encodes"), MAX_BATCH_BYTES).expect("valid")
}

/// Writes [`SEGMENTS`] to a topic that is not compacted, except on the returned replica.
async fn purged_once(three: &Three, topic: &str, is_leader: bool) -> (NodeId, PartitionId) {
    let id = three.quorum.create_topic(topic, &[("retention.ms", "-1")]);
    three.until_isr(id, &ALL).await;
    let leader = three.quorum.leader(id);
    let node = if is_leader { leader } else { three.quorum.followers(id)[0] };
    for (index, batches) in SEGMENTS.iter().enumerate() {
        for keys in *batches {
            let sent = three.node(leader).send(topic, batch(keys), Acks::All, PATIENCE);
            sent.await.expect("acknowledged");
        }
        let log = log(three, node, id);
        log.finish_segment().expect("rolls");
        // The first compaction marks the tombstones, and the second one purges them.
        if index >= 2 {
            let (config, cleanup) = (log.config(), Cleanup { delete: false, compact: true });
            log.configure(LogConfig { cleanup, segment_bytes: 1, ..config });
            let (now_ms, proceed) = ((index as i64) << 40, &mut |_| ControlFlow::Continue(()));
            log.compact(now_ms, Offset::MAX, &mut Cleaner::new(1 << 20), proceed).expect("works");
            log.configure(config);
        }
    }
    assert_eq!(log(three, node, id).purge_horizon(), 10);
    (node, id)
}

fn scrub(log: &Log) {
    let mut next = 0;
    while let Some(step) = log.scrub(next, 1) {
        next = step.next;
    }
}

fn live_keys(three: &Three, node: NodeId, id: PartitionId) -> String {
    let batches = three.node(node).log_bytes(id);
    let records = decode_records(&batches).map(|it| it.expect("valid"));
    let latest: BTreeMap<_, _> = records.map(|it| (it.key.expect("a key"), it.value)).collect();
    latest.iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key[0] as char).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_below_the_horizon_is_repaired_and_revives_no_key() {
    let three = Three::without_memory().await;
    let mut damaged = Vec::new();
    for case in 0..12 {
        let (base, is_leader, is_emptied) = ([0, 4, 7][case % 3], case % 2 == 0, case < 6);
        let (node, id) = purged_once(&three, &format!("t{case}"), is_leader).await;
        let (vfs, log) = (&three.machine(node).vfs, log(&three, node, id));
        if is_emptied {
            vfs.open(&segment(&log, base)).and_then(|file| file.set_len(0)).expect("exists");
        } else {
            vfs.corrupt(&segment(&log, base), 30, 1).expect("exists");
        }
        scrub(&log);
        damaged.push((node, id, log, base));
    }
    for (node, id, log, base) in damaged {
        until("the replica is repaired", || log.damage().is_empty()).await;
        assert_eq!((live_keys(&three, node, id), log.purge_horizon()), ("abcdef".into(), base));
    }
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_intact_replica_repairs_two_that_are_purged_differently() {
    let three = Three::without_memory().await;
    let mut damaged = Vec::new();
    for follower in 0..2 {
        let (leader, id) = purged_once(&three, &format!("t{follower}"), true).await;
        let follower = three.quorum.followers(id)[follower];
        // The leader loses its first batch, and the follower two tombstones.
        let tombstone = log(&three, follower, id).read(0, 8, usize::MAX).expect("reads").len();
        for (node, position) in [(leader, 0), (follower, tombstone as u64)] {
            let (vfs, log) = (&three.machine(node).vfs, log(&three, node, id));
            vfs.corrupt(&segment(&log, 0), position + 30, 1).expect("exists");
            scrub(&log);
            damaged.push((node, id, log));
        }
    }
    for (node, id, log) in damaged {
        until("the replica is repaired", || log.damage().is_empty()).await;
        assert_eq!(live_keys(&three, node, id), "abcdef");
    }
    three.end().await;
}
