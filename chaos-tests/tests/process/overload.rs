//! Clients write more than the disks can take. Needs root, as `in_a_world` says, and a system
//! that can slow a disk down.

mod memory;
mod starvation;

use crate::network::{in_a_world, not_tried};
use ottla_chaos::process::world::Disk;
use ottla_chaos::process::{Cluster, Node, ottla};
use serde_json::Value;

const MIB: u64 = 1024 * 1024;

/// Bytes a second that the disk of each node takes.
const DISK: u64 = 8 * MIB;

/// Ten times as much, in records of 10 KiB, from clients that together hold four times what a
/// node may.
const LOAD: [&str; 10] = [
    "--rate",
    "8192",
    "--record-size",
    "10240",
    "--producers",
    "4",
    "--partitions",
    "12",
    "--buffer-bytes",
    "8388608",
];

/// The lowest limit of a node's memory for writes.
const BOUNDS: &str = "max_in_flight_produce_bytes = 8388608\nhot_tail_bytes = 8388608\n";

/// How much more memory a node may use for twice the load: some fragmentation of the
/// allocator, and a third of what the load writes.
const NOISE: u64 = 32 * MIB;

/// Clients that write ten times what the disks take are slowed down, get no error, and make no
/// node's memory grow.
#[test]
#[ignore = "minutes: .ci/long faults"]
fn ten_times_what_disks_take_is_throttled() -> anyhow::Result<()> {
    if let Err(missing) = Disk::write_limits() {
        return not_tried(&missing);
    }
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, BOUNDS).await?;
        for node in cluster.nodes() {
            node.disk()?.slow_down(DISK)?;
        }
        let peaks = || cluster.nodes().iter().map(Node::peak_memory).collect::<Result<Vec<_>, _>>();
        write(&cluster, "4s")?;
        let first = peaks()?;
        write(&cluster, "8s")?;
        let second = peaks()?;
        let grew = first.iter().zip(&second).any(|(first, second)| *second > first + NOISE);
        assert!(!grew, "nodes grew from {first:?} to {second:?} bytes");
        cluster.wait_healthy().await
    })
}

/// Every record that was sent is acknowledged, at the speed of the disks.
fn write(cluster: &Cluster, duration: &str) -> anyhow::Result<()> {
    let times = ["--warm-up", "1s", "--duration", duration];
    let report = ottla(&cluster.bootstrap(), &[&["bench", "produce"], &LOAD[..], &times].concat())?;
    let (records, measured): (&Value, &Value) = (&report["records"], &report["measured"]);
    assert_eq!(records["failed"], 0, "{report}");
    assert_eq!(records["in_the_log"], records["sent"], "{report}");
    assert!(records["due_and_not_sent"].as_u64() > records["sent"].as_u64(), "{report}");
    let written = measured["bytes_per_second"].as_u64().unwrap_or_default();
    assert!((DISK / 4..DISK * 3 / 2).contains(&written), "{report}");
    Ok(())
}
