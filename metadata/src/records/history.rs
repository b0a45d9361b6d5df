//! Identifies the history of the metadata.

use ottla_proto::MetadataOffset;
use serde::{Deserialize, Serialize};

/// Part of each controller's first entry. A voter whose disk was rolled back can repeat a Raft term, but
/// not a random id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryExtended {
    /// The controller has written the records after this offset.
    pub from: MetadataOffset,
    pub id: u64,
}
