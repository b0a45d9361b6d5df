//! What to send to a follower next, and when: credit, turns and limits. A pure function of
//! events: no clock, no lock, no I/O. [`crate::serve`] reads and sends accordingly.
//!
//! One stream carries all partitions from a leader to a follower's disk, under one credit.
//! Without priorities, a record that a writer waits for would queue behind megabytes for a
//! follower that catches up. Hence:
//!
//! - **The ISR goes first**, and so does a replica that is about to join it: both hold back
//!   the high watermark. They are never limited, however far behind they are. Other followers
//!   can wait. Each kind of [`Traffic`] has its own queue and its own reader, so a slow disk
//!   or a limit stops only that kind.
//! - **The others keep a share**: more than is written to their partitions, and one piece of 64 KiB
//!   after each MiB for in-sync replicas. Otherwise
//!   a leader under full load would never get its followers back.
//! - **Little catch-up data is in flight.** A live record queues behind it in buffers, on the
//!   link and at a slow disk. Half of the credit is reserved for in-sync replicas, and a
//!   congestion window (`window`) bounds what the others use of the rest.
//! - **Batches are cut into pieces** for a follower that catches up, which puts them together
//!   again. So at most one piece is in front of a live record, whatever the size of the batch.
//!   In-sync replicas get only batches above [`MAX_WHOLE_BYTES`] in pieces.
//!   A follower of an older release does not announce that it takes pieces, and gets whole
//!   batches.
//! - **Order.** A follower drops a batch that does not continue its log, and asks again. So a
//!   partition that was read as catch-up is read again as live only once gRPC has taken the
//!   earlier data.
//! - **Limits** are token buckets that are paid afterwards ([`Bucket`]). The default is none:
//!   catch-up yields by itself, and until the follower is back the partition has a replica
//!   less. A limit below a partition's write rate keeps its follower out of the ISR for ever,
//!   as with Kafka's replication throttle.
//!
//! Rejected: a limit by default (no number fits links of 1 and of 25 Gbit/s); a second
//! connection for catch-up (both would share the link's queue, and TCP would fill it); packet
//! priorities (switches are rarely set up for them).
//!
//! Not its job: what is committed, and what a follower may be sent ([`crate::core`]).

mod bucket;
mod schedule;
mod window;

pub use bucket::{Bucket, Micros};
#[cfg(test)]
use schedule::Grant;
pub(crate) use schedule::{CATCH_UP_TURN_BYTES, MAX_WHOLE_BYTES, Schedule, is_whole};
pub(crate) use window::PIECE_BYTES;

/// Why a follower is sent something, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Traffic {
    /// To a replica in or about to join the ISR, from the hot tail in memory.
    Live,
    /// The same, but the next record is only on disk, or very large. Equally urgent, since it
    /// holds back the high watermark, but live traffic must not wait for it.
    Lagging,
    /// To a follower outside the ISR.
    CatchUp,
    /// To a replica that a reassignment adds.
    Moving,
}

impl Traffic {
    pub(crate) const ALL: [Self; 4] = [Self::Live, Self::Lagging, Self::CatchUp, Self::Moving];

    /// Whether the high watermark waits for the receiver: then it goes first and is never
    /// limited.
    pub(crate) fn in_sync(self) -> bool {
        matches!(self, Self::Live | Self::Lagging)
    }

    pub(crate) fn index(self) -> usize {
        match self {
            Self::Live => 0,
            Self::Lagging => 1,
            Self::CatchUp => 2,
            Self::Moving => 3,
        }
    }
}

#[cfg(test)]
mod tests;
