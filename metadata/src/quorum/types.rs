//! Types for openraft, and the MessagePack encoding of its messages on the wire and on disk.
//!
//! Not its job: what a metadata record means.

use crate::quorum::incompatible::Fact;
use crate::quorum::runtime::RaftRuntime;
use crate::records::MetadataRecord;
use ottla_proto::MetadataOffset;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io;

openraft::declare_raft_types!(
    /// Type configuration of the metadata quorum's Raft. Leader ids are (term, node), so if
    /// two candidates tie in one term the higher node id wins without another round.
    pub(crate) TypeConfig:
        D = Proposal,
        R = Outcome,
        NodeId = u64,
        Node = Peer,
        AsyncRuntime = RaftRuntime,
);

pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type Membership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;

/// Address of a voter's gRPC services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// A batch of records, valid only on top of the image it was decided on. It is applied as a
/// whole or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) decided_on: MetadataOffset,
    /// With `decided_on`, it identifies that image. From feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history_id: Option<u64>,
    pub(crate) records: Vec<Fact>,
}

impl Proposal {
    pub(crate) fn new(decided_on: MetadataOffset, records: Vec<MetadataRecord>) -> Self {
        Self {
            decided_on,
            history_id: None,
            records: records.into_iter().map(Fact::Known).collect(),
        }
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records on {}", self.records.len(), self.decided_on)
    }
}

/// Result of applying a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// Offset of the image after the entry.
    Applied(MetadataOffset),
    /// The image had already moved on to this offset, so nothing was applied.
    Conflict(MetadataOffset),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// Encodes as MessagePack with field names, so that fields can be added while old and new
/// releases run together.
pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

/// Decodes what [`encode`] wrote. Anything unreadable is `InvalidData`.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
