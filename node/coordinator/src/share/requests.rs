//! The requests about a share group, and their responses.
//!
//! An administrative change with a `fencing_token` is checked by the group's
//! [fence](crate::fence).

use super::core::{AcquiredRecord, LeaseId, LetterRef, Member, Selection, Verdict, records};
use crate::group::consumer::MemberId;
use crate::request::malformed;
use ottla_commitlog::Held;
use ottla_proto::internal::v1::{SharePartitionKey, ShareUser};
use ottla_proto::{ApiError, Offset, PartitionId, RequestId, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Adds a worker, or changes its partitions. Returns the duration of a lease in milliseconds.
#[derive(Clone, Debug)]
pub struct Join {
    pub member_id: MemberId,
    pub member: Member,
}

/// Acquires jobs for a worker. Waits for the first one, and returns none at the deadline.
#[derive(Clone, Debug, Default)]
pub struct Take {
    pub member: MemberId,
    /// Most jobs to acquire.
    pub most: usize,
    /// Restricts the jobs to these partitions. `None` means all that the worker has joined for.
    pub only: Option<BTreeSet<PartitionId>>,
    /// Partitions in which the worker holds no job, whatever was leased to it: it no longer
    /// fetches from the node that would have delivered them.
    pub has_none_of: BTreeSet<PartitionId>,
    /// Version of the metadata in which the sender leads `only`, or 0 if unknown.
    pub metadata_offset: u64,
    /// The id of the new leases, by which the sender returns them if the response is lost. 0: any.
    pub lease_id: LeaseId,
    /// Applies only on the coordinator's own node.
    pub selection: Selection,
    /// Joins the group until the take has jobs. A member that follows the group's topics names them.
    pub join: Option<(Member, Vec<String>)>,
}

/// Reports the outcome of jobs, and acquires more if any are ready.
#[derive(Clone, Debug, Default)]
pub struct Acknowledge {
    pub member: MemberId,
    pub acknowledgements: Vec<Acknowledgement>,
    /// Most jobs to acquire.
    pub take: usize,
    /// See [`Take::lease_id`].
    pub lease_id: LeaseId,
    /// The id of leases to return without counting their delivery.
    pub unreceived: Option<LeaseId>,
    /// See [`Take::join`].
    pub join: Option<(Member, Vec<String>)>,
}

/// Removes a worker.
#[derive(Clone, Debug)]
pub struct Leave {
    pub member: MemberId,
    /// Whether its leases stay valid.
    pub keep_leases: bool,
}

/// Sets options, and creates the group if necessary.
#[derive(Clone, Debug)]
pub struct Alter {
    pub options: v1::ShareGroupOptions,
    /// Resets all other options to their defaults.
    pub replace: bool,
    pub fencing_token: Option<u64>,
    /// Becomes the user who set the length limit.
    pub user: Option<ShareUser>,
}

/// Replaces a group's options, bindings or jobs with those of a backup.
#[derive(Clone, Debug)]
pub struct Restore {
    pub request: v1::RestoreShareGroupRequest,
    pub user: Option<ShareUser>,
}

/// Creates queues for partitions before any worker asks for them.
#[derive(Clone, Debug)]
pub struct Subscribe {
    /// Each with its current range of offsets.
    pub partitions: Vec<(PartitionId, Range<Offset>)>,
}

/// Makes each partition's queue start at an offset, and drops the state of its jobs. Creates the
/// group and its queues if necessary. Writes nothing for a queue that is already in that state.
///
/// Fails with `GROUP_NOT_EMPTY` while the group has workers, and with `UNKNOWN_PARTITION` if the
/// coordinator does not know a partition. Nothing is changed then.
#[derive(Clone, Debug)]
pub struct SetStart {
    /// An offset may be beyond the end of its log. The queue then waits for the log to reach it.
    pub partitions: Vec<(PartitionId, Offset)>,
}

/// Removes topics, with their queues, from a group that has no workers. Returns those that it had.
#[derive(Clone, Debug)]
pub struct Unsubscribe {
    pub topics: Vec<String>,
}

/// Cancels jobs, and returns how many.
#[derive(Clone, Copy, Debug)]
pub struct Cancel {
    pub partition: PartitionId,
    pub offset: Offset,
    /// Cancels all jobs before `offset`, instead of the one at it.
    pub all_before: bool,
    /// Requests with the same id, other than 0, return the sum of their counts.
    pub request_id: u64,
    pub fencing_token: Option<u64>,
}

/// Returns the group's options, queues and workers.
#[derive(Clone, Copy, Debug)]
pub struct Describe;

/// Like [`Describe`], and starts to count the unread jobs of these partitions.
#[derive(Clone, Debug)]
pub struct Count(pub BTreeSet<PartitionId>);

/// Deletes a group that has no workers.
#[derive(Clone, Copy, Debug)]
pub struct Delete {
    pub fencing_token: Option<u64>,
}

/// Starts the cause of a job that is returned because its record cannot be read.
pub const UNREADABLE_PREFIX: &str = "cannot read jobs: ";

/// The outcome of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub record: AcquiredRecord,
    pub verdict: Verdict,
    /// The error message of a failed job.
    pub cause: String,
    /// The new duration of a lease that is extended.
    pub lease_ms: Option<u32>,
}

/// A lease and its record.
pub type Delivery = (AcquiredRecord, JobRecord);

#[derive(Clone, Debug)]
pub enum JobRecord {
    Cached(v1::ConsumedRecord),
    /// In this dead letter, or else at the job's offset.
    Stored(Option<LetterRef>),
}

impl JobRecord {
    #[must_use]
    pub fn letter(&self) -> Option<LetterRef> {
        if let Self::Stored(letter) = self { *letter } else { None }
    }
}

/// The response to [`Take`] and [`Acknowledge`].
#[derive(Clone, Debug, Default)]
pub struct Acquired {
    /// For each acknowledgement in the request, whether the worker held the lease.
    pub held: Vec<bool>,
    pub deliveries: Vec<Delivery>,
    /// The duration of the new and the extended leases, in milliseconds.
    pub lease_ms: u32,
}

/// Generates an id for a worker that has none.
#[must_use]
pub fn member_id() -> MemberId {
    RequestId::random().0.to_string().into()
}

/// Generates the id for the leases of one request.
#[must_use]
pub fn lease_id() -> LeaseId {
    (RequestId::random().0.as_u64_pair().1 as LeaseId).max(1)
}

/// The records that groups still need.
pub type Needed = BTreeMap<PartitionId, Held>;

/// Decodes a partition from another node.
///
/// # Errors
/// INVALID_REQUEST.
pub fn read_partition(key: Option<SharePartitionKey>) -> Result<PartitionId, ApiError> {
    records::read_partition(key).map_err(malformed)
}
