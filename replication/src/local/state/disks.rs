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
    /// The free space that moves must leave.
    pub(crate) headroom: u64,
}

impl Disk {
    pub(crate) fn pauses_moves(&self) -> bool {
        self.spare_bytes().is_some_and(|it| it < 0)
    }

    fn spare_bytes(&self) -> Option<i128> {
        Some(i128::from(self.space?.free) - i128::from(self.headroom))
    }
}

/// One disk for each data directory, in the same order.
pub(crate) struct Disks(pub(crate) Vec<RwLock<Disk>>);

impl Disks {
    /// The directory for a new log, if space matters more than an even number of logs.
    pub(crate) fn preferred(&self, is_copy: bool) -> Option<usize> {
        let all = || (0..self.0.len()).map(|index| (index, self.of(index)));
        let (_, emptiest) =
            all().filter_map(|(index, disk)| Some((disk.spare_bytes()?, index))).max()?;
        (is_copy || all().any(|(_, disk)| disk.pauses_moves())).then_some(emptiest)
    }

    /// State of the disk under a data directory, given by number.
    pub(crate) fn of(&self, directory: usize) -> Disk {
        self.0.get(directory).map_or_else(Disk::default, |disk| *disk.read())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_and_logs_beside_a_nearly_full_disk_go_to_the_emptiest() {
        let disks = |free: [u64; 3]| {
            Disks(
                free.map(|free| {
                    RwLock::new(Disk {
                        space: Some(Space { free, total: 100 }),
                        headroom: 10,
                        ..Disk::default()
                    })
                })
                .into(),
            )
        };
        assert_eq!(disks([20, 50, 30]).preferred(true), Some(1));
        assert_eq!(disks([20, 50, 30]).preferred(false), None);
        assert_eq!(disks([9, 20, 30]).preferred(false), Some(2));
    }
}
