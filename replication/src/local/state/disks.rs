//! The free space of each data directory at its last check.

use crate::room::{Levels, Room};
use ottla_commitlog::vfs::Space;
use parking_lot::RwLock;

/// State of the disk under a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) space: Option<Space>,
    pub(crate) room: Room,
    pub(crate) levels: Levels,
}

/// One disk for each data directory, in the same order.
pub(crate) struct Disks(pub(crate) Vec<RwLock<Disk>>);

impl Disks {
    /// State of the disk under a data directory, given by number.
    pub(crate) fn of(&self, directory: usize) -> Disk {
        self.0.get(directory).map_or_else(Disk::default, |disk| *disk.read())
    }
}
