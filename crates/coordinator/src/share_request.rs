//! What share groups are asked, and what they answer.

use crate::groups::MemberId;
use crate::shares::{Handed, Member, Verdict};
use ottla_proto::{Offset, PartitionId, v1};
use std::collections::BTreeSet;
use std::ops::Range;

/// A request about a share group.
#[derive(Clone, Debug)]
pub enum ShareRequest {
    /// A worker begins, goes on, or takes jobs of other partitions than before.
    Join(MemberId, Member),
    /// Jobs for a worker. Answered once there is one.
    Take {
        /// Who asks.
        member: MemberId,
        /// How many jobs it takes.
        most: usize,
        /// Only of these partitions; `None`: of all that it has joined for.
        only: Option<BTreeSet<PartitionId>>,
        /// Partitions of which it has no job, whatever was leased to it: the node that would have
        /// told it is not asked any more.
        has_none_of: BTreeSet<PartitionId>,
        /// Version of the metadata in which the sender leads `only`; 0: unknown.
        metadata_offset: u64,
    },
    /// What became of jobs, and a worker's wish for others.
    Settle {
        /// The worker.
        member: MemberId,
        /// In the order of the answer.
        settlements: Vec<Settlement>,
        /// How many jobs it takes if they are ready: it does not wait for them.
        take: usize,
    },
    /// A worker is gone.
    Leave(MemberId),
    /// A worker is gone, but its leases stay valid.
    Detach(MemberId),
    /// Other options. With `true` all others get their defaults.
    Alter(Box<v1::ShareGroupOptions>, bool),
    /// The records of these partitions are jobs, also before a worker asks for them. With the
    /// offsets that each has now.
    Subscribe(Vec<(PartitionId, Range<Offset>)>),
    /// Nobody is to work on a job; with `all_before` nor on any before it.
    Cancel {
        /// Where it is.
        partition: PartitionId,
        /// Where it is there.
        offset: Offset,
        /// All jobs before it, but not it.
        all_before: bool,
    },
    /// Describe the group.
    Describe,
    /// Forget it.
    Delete,
    /// An administrative change with its [fencing token](crate::shares::Fence).
    Fenced(u64, Box<Self>),
}

impl ShareRequest {
    /// This change, fenced if the client sent a token.
    #[must_use]
    pub fn fenced(self, token: Option<u64>) -> Self {
        match (token, &self) {
            (Some(token), Self::Alter(..) | Self::Cancel { .. } | Self::Delete) => {
                Self::Fenced(token, Box::new(self))
            }
            _ => self,
        }
    }
}

/// What became of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// Which one.
    pub of: Handed,
    /// What the worker says.
    pub verdict: Verdict,
    /// Why it failed, for people.
    pub cause: String,
}

/// A lease, with its record if that is in memory.
pub type Taken = (Handed, Option<v1::ConsumedRecord>);

/// What a coordinator answers about share groups.
#[derive(Clone, Debug)]
pub enum ShareAnswer {
    /// To a worker that joins: how long a lease is.
    Joined {
        /// Milliseconds.
        lease_ms: u32,
    },
    /// Jobs for the worker that asked, and how many milliseconds each lease is.
    Taken(Vec<Taken>, u32),
    /// To a worker that has settled jobs.
    Settled {
        /// For each of them whether the worker had it.
        held: Vec<bool>,
        /// Its next ones.
        taken: Vec<Taken>,
        /// How many milliseconds their leases are, and those that were extended.
        lease_ms: u32,
    },
    /// So many jobs are cancelled.
    Cancelled(u64),
    /// The change was made, and there is no more to say.
    Done,
    /// The one that was asked for, or all.
    Described(Vec<v1::DescribeShareGroupResponse>),
}
