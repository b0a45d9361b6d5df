//! The names of objects, relative to the bucket's prefix.

use ottla_metadata::records::ObjectId;
use ottla_proto::{MetadataOffset, PartitionId, TopicId};

pub(crate) const OWNER: &str = "owner";
pub(crate) const CATALOGS: &str = "catalogs";
pub(crate) const POSITIONS: &str = "positions";
pub(crate) const TOPICS: &str = "topics";

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Records,
    Page,
    Manifest,
}

pub(crate) fn topic_dir(topic: TopicId) -> String {
    format!("{TOPICS}/{}", topic.0.simple())
}

pub(crate) fn topic_of(dir: &str) -> Option<TopicId> {
    let id = TopicId(dir.strip_prefix(TOPICS)?.strip_prefix('/')?.parse().ok()?);
    (topic_dir(id) == dir).then_some(id)
}

pub(crate) fn partition_dir(id: PartitionId) -> String {
    format!("{}/{}", topic_dir(id.topic), id.index)
}

impl Kind {
    fn extension(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Page => "page",
            Self::Manifest => "manifest",
        }
    }
}

pub(crate) fn is(name: &str, kind: Kind) -> bool {
    name.rsplit_once('.').is_some_and(|(_, extension)| extension == kind.extension())
}

pub(crate) fn object(partition: PartitionId, id: ObjectId, kind: Kind) -> String {
    let extension = kind.extension();
    format!("{}/{:012}-{:016x}.{extension}", partition_dir(partition), id.version, id.nonce)
}

/// Returns `None` for a name that [`object`] does not produce.
pub(crate) fn object_id(name: &str) -> Option<ObjectId> {
    let (stem, extension) = name.rsplit_once('/')?.1.split_once('.')?;
    let (version, nonce) = stem.split_once('-')?;
    let id =
        ObjectId { version: version.parse().ok()?, nonce: u64::from_str_radix(nonce, 16).ok()? };
    ["records", "page", "manifest"].contains(&extension).then_some(id)
}

pub(crate) fn catalog_dir(incarnation: u64) -> String {
    format!("{CATALOGS}/{incarnation:016x}")
}

pub(crate) fn incarnation_of(dir: &str) -> Option<u64> {
    let incarnation = u64::from_str_radix(dir.rsplit_once('/')?.1, 16).ok()?;
    (catalog_dir(incarnation) == dir).then_some(incarnation)
}

/// Exists once another cluster was restored from this one. It is never deleted.
pub(crate) fn superseded(incarnation: u64) -> String {
    format!("{}/superseded", catalog_dir(incarnation))
}

/// Exists once the cluster has found a catalog outside its history, until an operator removes it.
pub(crate) fn diverged(incarnation: u64) -> String {
    format!("{}/diverged", catalog_dir(incarnation))
}

/// Sorted by metadata offset first, so that a deposed controller's catalog is never the newest.
pub(crate) fn catalog(incarnation: u64, offset: MetadataOffset, time_ms: i64) -> String {
    format!("{}/{:020}-{time_ms:014}", catalog_dir(incarnation), offset.0)
}

pub(crate) fn catalog_time(name: &str) -> Option<i64> {
    let (offset, time_ms) = name.rsplit_once('/')?.1.split_once('-')?;
    offset.parse::<u64>().ok().and(time_ms.parse().ok())
}

pub(crate) fn positions_dir(incarnation: u64) -> String {
    format!("{POSITIONS}/{incarnation:016x}")
}

/// One version of the positions in a coordinator partition, whose name is `slot`.
pub(crate) fn positions(incarnation: u64, slot: &str, time_ms: i64) -> String {
    format!("{}/{slot}.{time_ms:014}", positions_dir(incarnation))
}

/// The only version below feature level 6.
pub(crate) fn unversioned_positions(slot: &str) -> String {
    format!("{POSITIONS}/{slot}")
}

/// The slot and the time in a name of either kind. An unversioned one has the time 0.
pub(crate) fn positions_version(name: &str) -> Option<(&str, i64)> {
    let file = name.rsplit_once('/')?.1;
    let (slot, time_ms) = file.split_once('.').unwrap_or((file, "0"));
    let ("groups" | "queues", index) = slot.split_once('-')? else { return None };
    index.parse::<u32>().ok().and(Some(slot).zip(time_ms.parse().ok()))
}
