//! What a disk's free space allows. A pure function of free and total bytes, thresholds and
//! the state before.
//!
//! A disk that is completely full takes a node out of the metadata quorum, whose log needs
//! room too. If all disks of a cluster fill up together, no topic could be deleted to make
//! room. So writes end earlier:
//!
//! | free bytes below | effect |
//! |---|---|
//! | `disk_alert_free_bytes` | log line, `/readyz`, `/metrics`, `ottla cluster disk` |
//! | `disk_refuse_free_bytes` | clients' writes are refused with `DISK_FULL` |
//! | half of that | copies of what clients wrote on other leaders are refused too |
//!
//! - **Bytes, with a percentage only as upper bound.** What must fit into the reserve does not
//!   grow with the disk: a segment that compaction copies before it deletes, metadata, offsets
//!   of groups, checkpoints. A percentage of a large disk would waste hundreds of gigabytes; a
//!   fixed number could be all of a small one.
//! - **Followers go on for longer**, because a follower that refuses leaves the ISR. But they
//!   do stop: otherwise a leader with a large disk would fill its followers' small ones, and
//!   take the quorum with them.
//! - **Never refused by a threshold**: reads, administration, commits of offsets, internal
//!   topics and their copies. They go on until the disk is really full.
//! - **The controller moves leaderships** off a disk that rejects writes, if other replicas have space.
//!
//! Not its job: asking the disk, and refusing anything ([`crate::disks`]).

pub(crate) mod set_aside;

use ottla_commitlog::vfs::Space;

/// Upper bound of `disk_alert_free_bytes`, in percent of the disk: on a small disk the
/// configured bytes could be most of it.
const ALERT_PERCENT: u64 = 15;

/// The same for `disk_refuse_free_bytes`.
const REFUSE_PERCENT: u64 = 5;

/// Copies are refused below the threshold for clients' writes divided by this. Until then a
/// follower accepts what its leaders, which may have more room, let clients write. The last
/// part of the disk is for metadata, groups and checkpoints, which are needed to administer
/// and repair the cluster.
const COPIES_LEAVE: u64 = 2;

/// A state ends at this percentage of its threshold. Without the gap, writes would be refused
/// and accepted in turn while a compaction makes and deletes its copy.
const LEAVE_PERCENT: u64 = 125;

/// What a disk's free space allows. Later is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// Everything.
    #[default]
    Enough,
    /// Everything, but an operator should look.
    Low,
    /// No writes of clients. Reads, copies of other leaders' records and the nodes' own writes
    /// go on.
    NoWrites,
    /// No copies of what clients wrote on other leaders, either.
    NoCopies,
}

impl Room {
    const WORST_FIRST: [Self; 3] = [Self::NoCopies, Self::NoWrites, Self::Low];

    /// The next better state.
    fn better(self) -> Self {
        match self {
            Self::Enough | Self::Low => Self::Enough,
            Self::NoWrites => Self::Low,
            Self::NoCopies => Self::NoWrites,
        }
    }

    /// Whether clients' writes are refused.
    #[must_use]
    pub fn refuses_writes(self) -> bool {
        self >= Self::NoWrites
    }

    /// Whether copies of other leaders' records are refused as well.
    #[must_use]
    pub fn refuses_copies(self) -> bool {
        self >= Self::NoCopies
    }
}

/// The configured thresholds, in bytes; 0: none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Thresholds {
    pub(crate) alert: u64,
    pub(crate) refuse: u64,
}

/// The thresholds for one disk, in free bytes; 0: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// Below: an operator should look.
    pub alert: u64,
    /// Below: clients' writes are refused.
    pub writes: u64,
    /// Below: copies of other leaders' records are refused as well.
    pub copies: u64,
}

impl Thresholds {
    /// The thresholds on a disk of `total` bytes.
    pub(crate) fn on(self, total: u64) -> Levels {
        let share = |percent| u128::from(total) * u128::from(percent) / 100;
        let least = |bytes: u64, percent| bytes.min(share(percent).try_into().unwrap_or(u64::MAX));
        let writes = least(self.refuse, REFUSE_PERCENT);
        // An alert always comes before a refusal.
        let alert = match self.alert {
            0 => 0,
            alert => least(alert, ALERT_PERCENT).max(writes),
        };
        Levels { alert, writes, copies: writes / COPIES_LEAVE }
    }
}

impl Levels {
    /// The threshold below which a disk is in the state `room`.
    fn of(self, room: Room) -> u64 {
        match room {
            Room::Enough => u64::MAX,
            Room::Low => self.alert,
            Room::NoWrites => self.writes,
            Room::NoCopies => self.copies,
        }
    }
}

/// The new state: worse at once, better only with some room to spare.
pub(crate) fn room(before: Room, space: Space, levels: Levels) -> Room {
    let crossed = |room: &Room| space.free < levels.of(*room);
    let worst = Room::WORST_FIRST.into_iter().find(crossed).unwrap_or_default();
    let mut now = before;
    while now > worst && has_left(space, levels.of(now)) {
        now = now.better();
    }
    now.max(worst)
}

fn has_left(space: Space, level: u64) -> bool {
    u128::from(space.free) >= u128::from(level) * u128::from(LEAVE_PERCENT) / 100
}

#[cfg(test)]
mod tests;
