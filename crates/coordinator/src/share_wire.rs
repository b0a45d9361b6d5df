//! Requests about share groups and their answers, as nodes send them to each other.

use crate::groups::{GroupId, MemberId};
use crate::records::{UnreadableFact, lists, partitions};
use crate::share_request::{Settlement, ShareAnswer, ShareRequest, Taken};
use crate::shares::{self, Handed, Leased, Member, Verdict};
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, PartitionId};
use std::ops::Range;
use wire::share_request::Request;
use wire::share_response::Answer;

fn malformed(error: UnreadableFact) -> ApiError {
    ApiError::new(ErrorReason::InvalidRequest, format!("not between these releases: {error}"))
}

fn verdict(of: Verdict) -> (v1::Verdict, Option<u64>) {
    match of {
        Verdict::Accept => (v1::Verdict::Accept, None),
        Verdict::Release(pause) => (v1::Verdict::Release, pause),
        Verdict::Reject => (v1::Verdict::Reject, None),
        Verdict::Extend | Verdict::Renew => (v1::Verdict::Extend, None),
        Verdict::Return => (v1::Verdict::Return, None),
    }
}

/// What a worker says of a job.
///
/// # Errors
/// INVALID_REQUEST: there is no such verdict.
pub fn read_verdict(verdict: i32, pause_ms: Option<u64>) -> Result<Verdict, ApiError> {
    match v1::Verdict::try_from(verdict) {
        Ok(v1::Verdict::Unspecified | v1::Verdict::Accept) => Ok(Verdict::Accept),
        Ok(v1::Verdict::Release) => Ok(Verdict::Release(pause_ms)),
        Ok(v1::Verdict::Reject) => Ok(Verdict::Reject),
        Ok(v1::Verdict::Extend) => Ok(Verdict::Extend),
        Ok(v1::Verdict::Return) => Ok(Verdict::Return),
        Err(_) => {
            let what =
                format!("verdict {verdict} is unknown: accept, release, reject, extend or return");
            Err(ApiError::new(ErrorReason::InvalidRequest, what))
        }
    }
}

fn settlement(one: Settlement) -> wire::ShareSettlement {
    let (verdict, pause_ms) = verdict(one.verdict);
    wire::ShareSettlement {
        partition: partition(one.of.partition),
        offset: one.of.lease.offset,
        deliveries: one.of.lease.deliveries.into(),
        verdict: verdict.into(),
        pause_ms,
        cause: one.cause,
        lease_id: one.of.lease.id,
        keeps_owner: one.verdict == Verdict::Renew,
    }
}

fn handed(
    of: Option<wire::SharePartitionKey>,
    offset: u64,
    deliveries: u32,
    id: u32,
) -> Result<Handed, ApiError> {
    // No job has more.
    let deliveries = u16::try_from(deliveries).unwrap_or(u16::MAX);
    let partition = read_partition(of)?;
    Ok(Handed { partition, lease: Leased { offset, deliveries, id } })
}

fn leases(taken: Vec<Taken>) -> Vec<wire::ShareLease> {
    let lease = |(one, _): Taken| wire::ShareLease {
        partition: partition(one.partition),
        offset: one.lease.offset,
        deliveries: one.lease.deliveries.into(),
        lease_id: one.lease.id,
    };
    taken.into_iter().map(lease).collect()
}

/// Without their records: the node that asked reads them itself.
fn read_leases(all: Vec<wire::ShareLease>) -> Result<Vec<Taken>, ApiError> {
    let read = |one: wire::ShareLease| {
        Ok((handed(one.partition, one.offset, one.deliveries, one.lease_id)?, None))
    };
    all.into_iter().map(read).collect()
}

impl ShareRequest {
    /// For the coordinator of this group on another node. `wait_ms`: how long a worker waits for a
    /// job.
    #[must_use]
    pub fn encode(self, group: &GroupId, wait_ms: u32) -> wire::ShareRequest {
        let keeps_leases = matches!(self, Self::Detach(_));
        let request = match self {
            Self::Join(member, Member { client_id, host, partitions }) => {
                let (member_id, partitions) = (member.to_string(), lists(&partitions));
                Request::Join(wire::ShareJoin { member_id, client_id, host, partitions })
            }
            Self::Take { member, most, only, has_none_of, metadata_offset } => {
                Request::Take(wire::ShareTake {
                    member_id: member.to_string(),
                    most: u32::try_from(most).unwrap_or(u32::MAX),
                    wait_ms,
                    partitions: only.map(|only| lists(&only)).unwrap_or_default(),
                    has_none_of: lists(&has_none_of),
                    metadata_offset,
                })
            }
            Self::Settle { member, settlements, take } => Request::Settle(wire::ShareSettle {
                member_id: member.to_string(),
                settlements: settlements.into_iter().map(settlement).collect(),
                take: u32::try_from(take).unwrap_or(u32::MAX),
            }),
            Self::Leave(member) | Self::Detach(member) => Request::Leave(member.to_string()),
            Self::Alter(options, replace) => {
                let (group, options) = (group.to_string(), Some(*options));
                Request::Alter(v1::AlterShareGroupRequest {
                    group,
                    options,
                    replace,
                    ..Default::default()
                })
            }
            Self::Subscribe(all) => {
                let one = |(id, Range { start, end })| wire::ShareOffsets {
                    partition: partition(id),
                    start,
                    end,
                };
                let partitions = all.into_iter().map(one).collect();
                Request::Subscribe(wire::ShareSubscribe { partitions })
            }
            Self::Cancel { partition: of, offset, all_before } => {
                let partition = partition(of);
                Request::Cancel(wire::ShareCancel { partition, offset, all_before })
            }
            Self::Fenced(token, change) => {
                return wire::ShareRequest {
                    fencing_token: Some(token),
                    ..change.encode(group, wait_ms)
                };
            }
            Self::Describe => {
                Request::Describe(v1::DescribeShareGroupRequest { group: group.to_string() })
            }
            Self::Delete => Request::Delete(v1::DeleteShareGroupRequest {
                group: group.to_string(),
                fencing_token: None,
            }),
        };
        wire::ShareRequest {
            group: group.to_string(),
            request: Some(request),
            keeps_leases,
            ..Default::default()
        }
    }

    /// The other way, with how long a worker waits for a job.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(asked: wire::ShareRequest) -> Result<(GroupId, Self, u32), ApiError> {
        let request = asked.request.ok_or_else(|| malformed(UnreadableFact::Unknown))?;
        let mut wait = 0;
        let request = match request {
            Request::Join(wire::ShareJoin { member_id, client_id, host, partitions: of }) => {
                let partitions = partitions(of).map_err(malformed)?;
                Self::Join(member_id.into(), Member { client_id, host, partitions })
            }
            Request::Take(take) => {
                wait = take.wait_ms;
                let only = partitions(take.partitions).map_err(malformed)?;
                Self::Take {
                    member: take.member_id.into(),
                    most: take.most as usize,
                    only: (!only.is_empty()).then_some(only),
                    has_none_of: partitions(take.has_none_of).map_err(malformed)?,
                    metadata_offset: take.metadata_offset,
                }
            }
            Request::Settle(wire::ShareSettle { member_id, settlements, take }) => {
                let read = |one: wire::ShareSettlement| {
                    Ok::<_, ApiError>(Settlement {
                        of: handed(one.partition, one.offset, one.deliveries, one.lease_id)?,
                        verdict: match read_verdict(one.verdict, one.pause_ms)? {
                            Verdict::Extend if one.keeps_owner => Verdict::Renew,
                            verdict => verdict,
                        },
                        cause: one.cause,
                    })
                };
                let settlements = settlements.into_iter().map(read).collect::<Result<_, _>>()?;
                Self::Settle { member: member_id.into(), settlements, take: take as usize }
            }
            Request::Leave(member) if asked.keeps_leases => Self::Detach(member.into()),
            Request::Leave(member) => Self::Leave(member.into()),
            Request::Alter(v1::AlterShareGroupRequest { options, replace, .. }) => {
                Self::Alter(Box::new(options.unwrap_or_default()), replace)
            }
            Request::Subscribe(wire::ShareSubscribe { partitions }) => {
                let read = |one: wire::ShareOffsets| {
                    Ok((read_partition(one.partition)?, one.start..one.end))
                };
                Self::Subscribe(partitions.into_iter().map(read).collect::<Result<_, ApiError>>()?)
            }
            Request::Cancel(wire::ShareCancel { partition, offset, all_before }) => {
                let partition = read_partition(partition)?;
                Self::Cancel { partition, offset, all_before }
            }
            Request::Describe(_) => Self::Describe,
            Request::Delete(_) => Self::Delete,
        };
        Ok((asked.group.into(), request.fenced(asked.fencing_token), wait))
    }
}

impl ShareAnswer {
    /// For the node that asked. It reads the records itself.
    #[must_use]
    pub fn encode(self) -> wire::ShareResponse {
        let answer = match self {
            Self::Joined { lease_ms } => Some(Answer::LeaseMs(lease_ms)),
            Self::Taken(taken, lease_ms) => {
                Some(Answer::Taken(wire::ShareTaken { leases: leases(taken), lease_ms }))
            }
            Self::Settled { held, taken, lease_ms } => {
                Some(Answer::Settled(wire::ShareSettled { held, taken: leases(taken), lease_ms }))
            }
            Self::Cancelled(count) => Some(Answer::Cancelled(count)),
            Self::Done => None,
            // Nobody asks another node for all.
            Self::Described(all) => all.into_iter().next().map(Answer::Described),
        };
        wire::ShareResponse { answer }
    }

    /// The other way.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn decode(told: wire::ShareResponse) -> Result<Self, ApiError> {
        let Some(answer) = told.answer else { return Ok(Self::Done) };
        Ok(match answer {
            Answer::LeaseMs(lease_ms) => Self::Joined { lease_ms },
            Answer::Taken(wire::ShareTaken { leases, lease_ms }) => {
                Self::Taken(read_leases(leases)?, lease_ms)
            }
            Answer::Settled(wire::ShareSettled { held, taken, lease_ms }) => {
                Self::Settled { held, taken: read_leases(taken)?, lease_ms }
            }
            Answer::Cancelled(count) => Self::Cancelled(count),
            Answer::Described(one) => Self::Described(vec![one]),
        })
    }
}

/// A partition, for other nodes.
#[must_use]
pub fn partition(id: PartitionId) -> Option<wire::SharePartitionKey> {
    shares::partition(id)
}

/// The other way.
///
/// # Errors
/// INVALID_REQUEST.
pub fn read_partition(key: Option<wire::SharePartitionKey>) -> Result<PartitionId, ApiError> {
    shares::read_partition(key).map_err(malformed)
}

/// The id of a worker that has none of its own.
#[must_use]
pub fn member_id() -> MemberId {
    ottla_proto::RequestId::random().0.to_string().into()
}
