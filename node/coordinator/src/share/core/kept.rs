//! What is remembered of a queue, in blocks: a change of a job writes only those near it.

use super::{Death, KeyHash, LeaseId, Millis, Timing};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{Offset, PartitionId, TopicId, v1};
use rangemap::RangeSet;
use std::collections::BTreeMap;

/// Offsets of one block. Jobs are mostly taken and done in their order, so few blocks change at a
/// time, and one with many open jobs is some 700 bytes.
const BLOCK: u64 = 64;

/// An open job as it is remembered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// Where it is in the log.
    pub offset: Offset,
    /// How often it was delivered.
    pub deliveries: u16,
    /// As in [`Job`](super::Job).
    pub key: Option<KeyHash>,
    /// `None` below feature level 6, which stores its results instead.
    pub timing: Option<Timing>,
    pub rank: Millis,
    /// When it expires; 0: never.
    pub expires: Millis,
    /// The duration and the end of a lease whose worker has set them.
    pub lease: Option<(u32, Millis)>,
    /// What is to become of it.
    pub state: KeptState,
    /// The last error that a worker reported.
    pub error: String,
    /// Set if the job was redriven.
    pub letter: Option<LetterRef>,
}

/// See [`v1::DeadLetterRef`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LetterRef {
    pub partition: PartitionId,
    pub offset: Offset,
    pub timestamp_ms: i64,
}

impl LetterRef {
    pub(crate) fn from_wire(letter: &v1::DeadLetterRef) -> Option<Self> {
        let partition =
            PartitionId { topic: TopicId::from_wire(&letter.topic_id)?, index: letter.partition };
        Some(Self { partition, offset: letter.offset, timestamp_ms: letter.timestamp_ms })
    }
}

impl From<LetterRef> for v1::DeadLetterRef {
    fn from(LetterRef { partition, offset, timestamp_ms }: LetterRef) -> Self {
        let topic_id = partition.topic.to_wire().into();
        Self { topic: String::new(), topic_id, partition: partition.index, offset, timestamp_ms }
    }
}

/// What is to become of an open job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeptState {
    /// Somebody may take it.
    #[default]
    Waiting,
    /// Somebody may take it from this time on.
    Later(Millis),
    /// Leased to a worker. A lease of the default duration restarts on load.
    Leased(LeaseId),
    /// Its dead letter is to be written.
    Dead(Death),
    /// It is not read yet, and will be done then.
    Cancelled,
}

/// What is known of a queue beside its jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The first record that was not read yet.
    pub end: Offset,
    /// Unread offsets below `end`.
    pub gaps: RangeSet<Offset>,
    pub totals: Totals,
    pub letters: Letters,
    /// The queue accounts for the partition's losses up to this leader epoch.
    pub loss_epoch: ottla_proto::LeaderEpoch,
    /// For each dead-letter partition, the first sequence number that no redrive has used.
    pub redrives: BTreeMap<PartitionId, u64>,
}

/// The counters of [`ListedShareGroup`](ottla_proto::v1::ListedShareGroup).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub dead_letters: u64,
    pub skipped: u64,
    pub unparsable: u64,
    pub lost: u64,
    pub expired: u64,
    pub overflowed: u64,
    pub duplicates: u64,
    pub cancelled: u64,
    pub redriven_for_others: u64,
}

/// The write of dead letters that is in flight.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Letters {
    pub pending: Vec<Offset>,
    /// 0: none yet.
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The jobs of the previous write, until their blocks are stored.
    pub written: Vec<Offset>,
}

/// A part of what is remembered that is another now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// What is known of the whole.
    Head(Head),
    /// All that is known of a block of offsets.
    Block {
        /// Its number.
        number: u64,
        /// Open jobs. None before the end that are not here.
        jobs: Vec<Kept>,
        /// Ids of jobs, with their offsets and the times at which they were sent.
        ids: Vec<(Offset, u128, Millis)>,
    },
}

impl Change {
    /// Removes what a feature level does not store. At level 4, a key also means that order matters.
    #[must_use]
    pub fn at_level(mut self, level: FeatureLevel, is_ordered: bool) -> Self {
        let (has_timing, has_routing) =
            (level >= FeatureLevel::JOB_TIMING, level >= FeatureLevel::QUEUE_ROUTING);
        match &mut self {
            Self::Head(_) if has_timing => {}
            Self::Head(head) if has_routing => {
                let Totals { dead_letters, skipped, unparsable, lost, .. } = head.totals;
                head.totals =
                    Totals { dead_letters, skipped, unparsable, lost, ..Totals::default() };
            }
            Self::Head(head) => {
                head.totals =
                    Totals { dead_letters: head.totals.dead_letters, ..Totals::default() };
                head.letters = Letters::default();
            }
            Self::Block { jobs, .. } if has_timing => {
                jobs.iter_mut().for_each(|job| (job.rank, job.expires) = (0, 0))
            }
            Self::Block { jobs, .. } => {
                for job in jobs {
                    (job.timing, job.lease) = (None, None);
                    if !has_routing {
                        (job.key, job.expires) = (job.key.filter(|_| is_ordered), 0);
                    }
                    match &mut job.state {
                        KeptState::Dead(_) if has_routing => {}
                        KeptState::Dead(death) => {
                            (*death, job.error) = (Death::Failed, String::new())
                        }
                        _ => job.error.clear(),
                    }
                }
            }
        }
        self
    }
}

/// All that is remembered of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remembered {
    pub(super) head: Head,
    pub(super) blocks: BTreeMap<u64, Block>,
}

pub(super) type Block = (Vec<Kept>, Vec<(Offset, u128, Millis)>);

impl Remembered {
    /// Of a queue that begins here.
    #[must_use]
    pub fn from(end: Offset) -> Self {
        Self { head: Head { end, ..Head::default() }, ..Self::default() }
    }

    /// Remembers a change.
    pub fn apply(&mut self, change: Change) {
        match change {
            Change::Head(head) => self.head = head,
            Change::Block { number, jobs, ids } if jobs.is_empty() && ids.is_empty() => {
                self.blocks.remove(&number);
            }
            Change::Block { number, jobs, ids } => {
                self.blocks.insert(number, (jobs, ids));
            }
        }
    }

    /// Numbers of the blocks with anything in them.
    pub fn blocks(&self) -> impl Iterator<Item = u64> {
        self.blocks.keys().copied()
    }
}

/// The block that an offset is in.
pub(super) fn block_of(offset: Offset) -> u64 {
    offset / BLOCK
}

/// The offsets of a block.
pub(super) fn offsets_of(block: u64) -> std::ops::Range<Offset> {
    let first = block.saturating_mul(BLOCK);
    first..first.saturating_add(BLOCK)
}
