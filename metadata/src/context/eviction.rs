//! Why a node cannot be part of its cluster, at least until it is restarted.

use crate::error::MetadataError;
use crate::options::MetadataOptions;
use crate::quorum::incompatible::Incompatible;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;

/// Why a node is no longer part of the cluster, with the detail to report.
#[derive(Clone, Debug)]
pub(crate) enum Evicted {
    /// It lost its disk, and with it the record of its votes.
    BlankDisk(String),
    /// It was removed, or its directory was retired.
    Removed(String),
    /// Its release is too old or too new for the cluster.
    Incompatible(String),
    /// Its Raft has stopped, and cannot be restarted within this process. The node's metadata
    /// is frozen: it would go on as leader of partitions that others lead by now.
    Failed(String),
    /// Following the leader would discard committed entries.
    Diverged(String),
    /// It belongs to another cluster.
    Foreign(String),
}

impl From<&Incompatible> for Evicted {
    fn from(why: &Incompatible) -> Self {
        match why {
            Incompatible::History(_) => Self::Diverged(why.to_string()),
            _ => Self::Incompatible(why.to_string()),
        }
    }
}

impl Evicted {
    /// The eviction that an error from the controller stands for, if any.
    pub(crate) fn by(error: &ApiError) -> Option<Self> {
        match error.reason {
            ErrorReason::BlankDiskOfKnownVoter => Some(Self::BlankDisk(error.message.clone())),
            ErrorReason::NodeRemoved => Some(Self::Removed(error.message.clone())),
            ErrorReason::UnsupportedFeatureLevel => Some(Self::Incompatible(error.message.clone())),
            _ => None,
        }
    }

    pub(crate) fn into_error(self, options: &MetadataOptions) -> MetadataError {
        let (node_id, directory) = (options.node_id, options.directory_id);
        match self {
            Self::BlankDisk(detail) => {
                MetadataError::BlankDiskOfKnownVoter { node_id, directory, detail }
            }
            Self::Removed(detail) => MetadataError::Removed { node_id, detail },
            Self::Incompatible(detail) => MetadataError::Incompatible { node_id, detail },
            Self::Diverged(detail) => MetadataError::Diverged { node_id, detail },
            Self::Foreign(detail) => MetadataError::WrongCluster { node_id, detail },
            Self::Failed(detail) => MetadataError::Failed { node_id, detail },
        }
    }
}
