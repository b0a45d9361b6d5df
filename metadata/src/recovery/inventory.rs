//! What one stopped node can contribute to a recovery, and its encoding as a file.
//!
//! ```text
//! magic "OTI1" · CRC-32C of the body u32 LE · body (MessagePack)
//! ```

use crate::image::Image;
use crate::quorum::types::{self, LogId};
use ottla_proto::{ClusterIdentity, DirectoryId, LeaderEpoch, NodeId, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

const MAGIC: &[u8; 4] = b"OTI1";

/// The metadata and the partition logs of a stopped node. It contains the metadata's secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct Inventory {
    pub cluster_id: String,
    pub node_id: NodeId,
    /// The id of its first data directory.
    pub directory: DirectoryId,
    /// Its advertised host and port.
    pub address: (String, u16),
    pub remains: Remains,
    pub logs: BTreeMap<PartitionId, LogSummary>,
}

/// The end of a partition's log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogSummary {
    pub last_epoch: Option<LeaderEpoch>,
    pub end: Offset,
    /// The highest in its last segment.
    pub max_producer_id: i64,
    /// The internal topic that its records appear to belong to.
    pub resembles: Option<String>,
    /// It returns to service only if the recovered metadata has its partition.
    pub is_set_aside: bool,
}

/// The metadata that a node still has.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Remains {
    pub(crate) identity: Option<ClusterIdentity>,
    /// The result of the Raft log up to `last`.
    #[serde(with = "as_records")]
    pub image: Image,
    pub(crate) voters: BTreeSet<NodeId>,
    pub(crate) last: Option<LogId>,
    pub(crate) committed: Option<LogId>,
    #[serde(with = "as_records")]
    pub(crate) catalog: Image,
    /// The highest Raft term in any file.
    pub(crate) term: u64,
    /// The highest Raft index in any file.
    pub(crate) index: u64,
}

impl Inventory {
    /// # Errors
    /// If MessagePack cannot represent it.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let body = types::encode(self)?;
        Ok([MAGIC, &crc32c::crc32c(&body).to_le_bytes(), &body[..]].concat())
    }

    /// # Errors
    /// `InvalidData` for anything that [`encode`](Self::encode) did not write.
    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk) {
            Some((crc, body)) if u32::from_le_bytes(*crc) == crc32c::crc32c(body) => {
                types::decode(body)
            }
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "not a complete inventory")),
        }
    }
}

mod as_records {
    use crate::image::Image;
    use crate::quorum::incompatible::Fact;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(image: &Image, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(image.to_records().into_iter().map(Fact::Known))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Image, D::Error> {
        let facts = Vec::<Fact>::deserialize(from)?;
        let records: Result<Vec<_>, _> = facts.iter().map(|it| it.read(&"the inventory")).collect();
        Image::from_records(records.map_err(D::Error::custom)?).map_err(D::Error::custom)
    }
}
