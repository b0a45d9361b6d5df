//! The applied image in a database (sled). It has one key for each broker, topic, partition,
//! voter, retired directory and broker with offline replicas, so that an apply writes only
//! what changed, and a start need not replay the log.
//!
//! Nothing here is durable for certain: sled's flush is no barrier against power loss.
//! Anything doubtful is wiped, and the image is rebuilt from snapshot and log. Every value is
//! a metadata record, so loading is replaying.

use crate::image::Image;
use crate::quorum::incompatible::Incompatible;
use crate::quorum::storage::applied_keys::changes;
use crate::quorum::storage::database::{Database, DatabaseError, Databases};
use crate::quorum::types::{self, LogId, Membership, SnapshotMeta};
use crate::records::{DecodeError, MetadataRecord, SnapshotEnded};
use ottla_proto::MetadataOffset;
use serde::{Deserialize, Serialize};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Version of the layout of keys and values. Any other causes a rebuild.
const FORMAT: u32 = 3;

const HEAD: &[u8] = b"head";

/// An image, and the log position and membership that belong to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Applied {
    pub(crate) image: Image,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: Membership,
}

impl Applied {
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// Written in the same batch as the entities it describes.
#[derive(Serialize, Deserialize)]
struct Head {
    format: u32,
    offset: MetadataOffset,
    last: Option<LogId>,
    membership: Membership,
    /// Sum of [`fingerprint`] over all entities. sled drops what it cannot read, and a lost
    /// key must not be mistaken for a deleted topic.
    checksum: u64,
}

/// The database that stores a node's image.
pub(crate) struct AppliedStore {
    path: PathBuf,
    open: Option<Open>,
}

struct Open {
    entities: Box<dyn Database>,
    checksum: u64,
}

#[derive(Debug, thiserror::Error)]
enum Doubt {
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error("{0}")]
    Content(String),
    #[error(transparent)]
    Incompatible(Incompatible),
}

fn fingerprint(key: &[u8], value: &[u8]) -> u64 {
    let low = crc32c::crc32c_append(crc32c::crc32c(key), value);
    let high = crc32c::crc32c_append(crc32c::crc32c(value), key);
    u64::from(high) << 32 | u64::from(low)
}

fn unread(error: DecodeError) -> Doubt {
    match error {
        DecodeError::UnknownVersion { .. } => {
            let place = "the applied metadata".to_owned();
            Doubt::Incompatible(Incompatible::Record { place, error })
        }
        error => Doubt::Content(error.to_string()),
    }
}

impl AppliedStore {
    /// Opens the database and reads its image. If anything is damaged, both start empty. If
    /// the contents are intact but only another release can read them, that is an error, and
    /// they are left alone. Blocks on the disk.
    pub(crate) fn open(
        databases: Arc<dyn Databases>,
        path: &Path,
    ) -> Result<(Self, Applied), Incompatible> {
        // sled panics on some damage that it does not expect.
        let load = AssertUnwindSafe(|| Open::load(&*databases, path));
        let loaded = std::panic::catch_unwind(load)
            .unwrap_or_else(|_| Err(Doubt::Content("the database panicked".to_owned())));
        match loaded {
            Ok((open, applied)) => Ok((Self { path: path.to_owned(), open: Some(open) }, applied)),
            Err(Doubt::Incompatible(incompatible)) => Err(incompatible),
            Err(doubt) => {
                tracing::warn!(path = %path.display(), %doubt, "rebuilding the applied image");
                Ok((Self::wiped(databases, path.to_owned()), Applied::default()))
            }
        }
    }

    /// Replaces the database by an empty one. If that fails, the image is kept in memory only
    /// until the next start.
    fn wiped(databases: Arc<dyn Databases>, path: PathBuf) -> Self {
        let opened = databases.remove(&path).and_then(|()| Open::new(&*databases, &path));
        if let Err(error) = &opened {
            tracing::error!(path = %path.display(), %error, "keeping the applied image in memory only");
        }
        Self { path, open: opened.ok() }
    }

    /// Writes what changed between two images, in one batch. After a failure the database is
    /// not used until the next start; the caller gets no error.
    pub(crate) fn write(&mut self, before: &Image, after: &Applied) {
        let Some(open) = &mut self.open else { return };
        if let Err(error) = open.write(before, after) {
            tracing::error!(
                path = %self.path.display(),
                %error,
                "no longer updating the stored applied image"
            );
            self.open = None;
            // The database is now older than the applied image, but consistent. The next start
            // replays the rest from the log.
        }
    }
}

impl Open {
    fn new(databases: &dyn Databases, path: &Path) -> Result<Self, DatabaseError> {
        Ok(Self { entities: databases.open(path)?, checksum: 0 })
    }

    fn load(databases: &dyn Databases, path: &Path) -> Result<(Self, Applied), Doubt> {
        let mut open = Self::new(databases, path)?;
        let entries = open.entities.entries()?;
        let Some(head) = open.entities.get(HEAD)? else {
            if entries.is_empty() {
                return Ok((open, Applied::default()));
            }
            return Err(Doubt::Content("there is no head".to_owned()));
        };
        let content = |error: &dyn std::fmt::Display| Doubt::Content(error.to_string());
        let head: Head = types::decode(&head).map_err(|error| content(&error))?;
        if head.format != FORMAT {
            return Err(Doubt::Content(format!("format {}, expected {FORMAT}", head.format)));
        }
        let mut values = Vec::new();
        for (key, value) in entries {
            if key == HEAD {
                continue;
            }
            open.checksum = open.checksum.wrapping_add(fingerprint(&key, &value));
            values.push(value);
        }
        if open.checksum != head.checksum {
            return Err(Doubt::Content("the checksum does not match".to_owned()));
        }
        // Checked after the checksum: damage could look like another release's record.
        let records = values.iter().map(|value| MetadataRecord::decode(value).map_err(unread));
        let mut records: Vec<_> = records.collect::<Result<_, _>>()?;
        records.push(SnapshotEnded { offset: head.offset }.into());
        let image = Image::from_records(&records).map_err(|error| content(&error))?;
        Ok((open, Applied { image, last: head.last, membership: head.membership }))
    }

    fn write(&mut self, before: &Image, after: &Applied) -> Result<(), Doubt> {
        let mut batch = Vec::new();
        for (key, value) in changes(before, &after.image) {
            if let Some(old) = self.entities.get(&key)? {
                self.checksum = self.checksum.wrapping_sub(fingerprint(&key, &old));
            }
            if let Some(value) = &value {
                self.checksum = self.checksum.wrapping_add(fingerprint(&key, value));
            }
            batch.push((key, value));
        }
        let head = Head {
            format: FORMAT,
            offset: after.image.offset,
            last: after.last,
            membership: after.membership.clone(),
            checksum: self.checksum,
        };
        let head = types::encode(&head).map_err(|error| Doubt::Content(error.to_string()))?;
        batch.push((HEAD.to_vec(), Some(head)));
        Ok(self.entities.apply(batch)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::storage::database::SledDatabases;
    use crate::records::{FeatureLevel, FeatureLevelFinalised};

    /// Records of another release are neither rebuilt nor touched. Damage that looks like them
    /// is wiped.
    #[test]
    fn what_only_another_release_reads_is_left_alone() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("image.sled");
        let level = FeatureLevelFinalised { level: FeatureLevel(2), identity: None };
        let mut theirs = MetadataRecord::from(level).encode();
        theirs[0] = 200;
        for whole in [true, false] {
            let (mut store, _) = AppliedStore::open(Arc::new(SledDatabases), &path).expect("opens");
            let open = store.open.as_mut().expect("is open");
            let key = vec![6];
            open.checksum = if whole { fingerprint(&key, &theirs) } else { 7 };
            open.entities.apply(vec![(key, Some(theirs.clone()))]).expect("inserts");
            let mut applied = Applied::default();
            applied.image.offset = MetadataOffset(7);
            store.write(&Image::default(), &applied);
            drop(store);
            if whole {
                for _ in 0..2 {
                    let error =
                        AppliedStore::open(Arc::new(SledDatabases), &path).err().expect("refuses");
                    let Incompatible::Record { error, .. } = error else { panic!("{error}") };
                    assert_eq!(error, DecodeError::UnknownVersion { found: 200 });
                }
                SledDatabases.remove(&path).expect("removes");
            } else {
                let (_, found) =
                    AppliedStore::open(Arc::new(SledDatabases), &path).expect("wipes it");
                assert_eq!(found, Applied::default());
            }
        }
    }
}
