//! Applies a [`Degradation`] to real hosts.

use super::node::Node;
use super::place::GRPC_PORT;
use super::world::{Disk, Frozen, World, address};
use crate::liveness::{Degradation, DiskFault, LinkFault, SLOW_BYTES_PER_SECOND};

/// About ten syncs a second.
const SLOW_DISK_BYTES_PER_SECOND: u64 = 256 * 1024;

/// A fault that lasts until it is dropped.
pub struct Degraded<'a> {
    world: &'a World,
    frozen: Vec<Frozen>,
    disks: Vec<&'a Disk>,
}

impl<'a> Degraded<'a> {
    pub fn start(
        world: &'a World,
        nodes: impl Iterator<Item = &'a Node>,
        fault: Degradation,
        target: u64,
    ) -> anyhow::Result<Self> {
        let (mut this, mut ids) =
            (Self { world, frozen: Vec::new(), disks: Vec::new() }, Vec::new());
        for node in nodes {
            let disk = node.disk()?;
            ids.push(node.id());
            this.disks.push(disk);
            match fault.disk(node.id() == target) {
                Some(DiskFault::Hung) => this.frozen.push(disk.freeze()?),
                Some(DiskFault::Slow) => disk.slow_down(SLOW_DISK_BYTES_PER_SECOND)?,
                Some(DiskFault::Full) => disk.fill()?,
                None => {}
            }
        }
        for (from, to, fault) in fault.links(target, &ids) {
            world.line(address(from), address(to), |line| match fault {
                LinkFault::Cut => line.cut = true,
                LinkFault::Blocked => line.blocked_port = Some(GRPC_PORT),
                LinkFault::Slow => line.bytes_per_second = SLOW_BYTES_PER_SECOND,
            });
        }
        Ok(this)
    }
}

impl Drop for Degraded<'_> {
    fn drop(&mut self) {
        self.world.heal();
        self.frozen.clear();
        // These fail if there is nothing to undo.
        self.disks.iter().for_each(|disk| drop((disk.slow_down(0), disk.free())));
    }
}
