//! The commands that change mirrors.
//!
//! Each requests a state, so it can be repeated without a request id. Checkpoints are frequent, and
//! would evict the ids of operators' requests.

use crate::records::{MirrorCheckpoint, MirrorLink, MirrorOptions, MirrorSource};
use ottla_proto::{LeaderEpoch, PartitionId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorCommand {
    /// The mirror's name.
    pub name: String,
    pub action: MirrorAction,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorAction {
    /// `adopt` has existing topics, with their ids at the source.
    Create {
        link: MirrorLink,
        adopt: Vec<(TopicId, [u8; 16])>,
    },
    Alter(AlterMirror),
    Delete,
    SyncTopic(SourceTopic),
    /// Replaces [`MirrorLink::copied_acls`].
    CopiedAcls(BTreeSet<u64>),
    /// Replaces [`MirrorLink::groups`].
    Groups(crate::records::MirroredGroups),
    /// From a partition's leader. A checkpoint with a stale leader epoch or version is ignored.
    Checkpoints(Vec<(PartitionId, LeaderEpoch, MirrorCheckpoint)>),
    /// `None` promotes the whole mirror.
    Promote(Option<Vec<TopicId>>),
    /// The same with its time, from feature level 6 on.
    PromoteAt(Option<Vec<TopicId>>, i64),
    /// Clears the markers of a partition whose topic was adopted at this offset.
    MarkersWritten(PartitionId, u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterMirror {
    pub source: Option<MirrorSource>,
    pub options: Option<MirrorOptions>,
    pub paused: Option<bool>,
    pub accept_loss: Vec<String>,
    /// Adopted topics, with the source's `promoted_epochs`.
    pub reversed: Vec<(String, Vec<u32>)>,
    /// Those of them that the promotion has found equal, each with that time.
    #[serde(default)]
    pub verified: BTreeMap<String, i64>,
}

/// A topic as the source has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    pub source_id: [u8; 16],
    pub partitions: u32,
    pub configs: BTreeMap<String, String>,
    /// Further options, which a new topic gets if they work in this cluster.
    #[serde(default)]
    pub own_configs: BTreeMap<String, String>,
    /// The id and the placement of the topic, if it is new here.
    pub new_id: TopicId,
    pub placement_seed: u64,
}
