//! Snapshots of the image as files: one file, replaced atomically, checked
//! before anything is believed.
//!
//! ```text
//! magic "OTTS" · version u8 · CRC-32C of the body u32 LE · body (MessagePack)
//! ```
//! The same bytes travel to a voter that is too far behind.

use crate::image::Image;
use crate::quorum::incompatible::{Fact, Incompatible};
use crate::quorum::storage::applied::Applied;
use crate::quorum::storage::files::{self, MetadataDir, SNAPSHOT, Stored};
use crate::quorum::types::{self, SnapshotMeta};
use bytes::Bytes;
use ottla_commitlog::checkpoint;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;

const MAGIC: &[u8; 4] = b"OTTS";
const VERSION: u8 = 1;
const HEADER_LEN: usize = 9;

/// Largest snapshot that is accepted from another voter, in bytes. Far above what 10,000
/// partitions need (about 2 MiB), and a bound on the memory that a peer can claim.
pub(crate) const MAX_SNAPSHOT_BYTES: u64 = files::MAX_FILE_BYTES;

/// A complete encoded snapshot.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotBytes(pub(crate) Bytes);

#[derive(Serialize, Deserialize)]
struct Body {
    meta: SnapshotMeta,
    records: Vec<Fact>,
}

/// Encodes an image with its Raft log position and membership.
pub(crate) fn encode(meta: &SnapshotMeta, image: &Image) -> io::Result<SnapshotBytes> {
    let records = image.to_records().into_iter().map(Fact::Known).collect();
    let body = types::encode(&Body { meta: meta.clone(), records })?;
    let mut bytes = Vec::with_capacity(HEADER_LEN + body.len());
    bytes.extend_from_slice(MAGIC);
    bytes.push(VERSION);
    bytes.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
    bytes.extend_from_slice(&body);
    Ok(SnapshotBytes(bytes.into()))
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Checks the header and the CRC, and returns the body.
pub(crate) fn verify(snapshot: &SnapshotBytes) -> io::Result<&[u8]> {
    let bytes = &snapshot.0;
    let (Some(header), Some(body)) = (bytes.get(..HEADER_LEN), bytes.get(HEADER_LEN..)) else {
        return Err(invalid(format!("a snapshot of {} bytes", bytes.len())));
    };
    if &header[..4] != MAGIC {
        return Err(invalid("not a metadata snapshot".to_owned()));
    }
    if header[4] != VERSION {
        let found = header[4];
        return Err(invalid(format!("snapshot version {found}, this release reads {VERSION}")));
    }
    let expected = u32::from_le_bytes([header[5], header[6], header[7], header[8]]);
    let found = crc32c::crc32c(body);
    if expected != found {
        return Err(invalid(format!("snapshot CRC {found:08x}, expected {expected:08x}")));
    }
    Ok(body)
}

/// Decodes what [`encode`] wrote. Anything else is `InvalidData`, or [`Incompatible`] if only
/// another release can read it.
pub(crate) fn decode(snapshot: &SnapshotBytes) -> io::Result<(SnapshotMeta, Image)> {
    let body: Body = types::decode(verify(snapshot)?)?;
    let place = "the metadata snapshot";
    let records = body.records.iter().map(|fact| fact.read(&place));
    let records: Vec<_> = records.collect::<Result<_, _>>()?;
    let image = Image::from_records(records).map_err(|error| invalid(error.to_string()))?;
    Ok((body.meta, image))
}

/// Reads the snapshot file. One that only another release can read is an error.
pub(crate) fn load(dir: &MetadataDir) -> io::Result<Stored<Applied>> {
    let Some(bytes) = files::read(dir.vfs(), &dir.join(SNAPSHOT))? else {
        return Ok(Stored::Missing);
    };
    match decode(&SnapshotBytes(bytes)) {
        Ok((SnapshotMeta { last_log_id: last, last_membership: membership }, image)) => {
            Ok(Stored::Intact(Applied { image, last, membership }))
        }
        Err(error) if Incompatible::within(&error).is_some() => Err(error),
        Err(_) => Ok(Stored::Corrupt),
    }
}

/// Durably replaces the snapshot file.
pub(crate) fn store(dir: &MetadataDir, bytes: &SnapshotBytes) -> io::Result<()> {
    checkpoint::write_plain_atomically(dir.vfs(), &dir.join(SNAPSHOT), &bytes.0)
}

/// A [`Body`] without its records.
#[derive(Deserialize)]
struct Position {
    meta: SnapshotMeta,
}

/// The one current snapshot file of a node.
pub(crate) struct SnapshotStore {
    dir: MetadataDir,
    /// Metadata of the current file. Locked during a write, so that a slow build cannot
    /// replace a newer snapshot that was installed meanwhile.
    current: Mutex<Option<SnapshotMeta>>,
}

impl SnapshotStore {
    pub(crate) fn new(dir: MetadataDir, current: Option<SnapshotMeta>) -> Self {
        Self { dir, current: Mutex::new(current) }
    }

    pub(crate) fn set_aside(&self) -> io::Result<()> {
        self.dir.set_aside(&[self.dir.join(SNAPSHOT)])
    }

    /// Metadata of the current snapshot.
    pub(crate) fn meta(&self) -> Option<SnapshotMeta> {
        self.current.lock().clone()
    }

    /// The current snapshot, or `InvalidData` if its file is damaged. Blocks on the disk.
    pub(crate) fn read(&self) -> io::Result<Option<(SnapshotMeta, SnapshotBytes)>> {
        let current = self.current.lock();
        let Some(meta) = current.clone() else { return Ok(None) };
        let bytes = files::read(self.dir.vfs(), &self.dir.join(SNAPSHOT))?;
        let bytes = SnapshotBytes(bytes.ok_or_else(|| invalid("its file is missing".to_owned()))?);
        let Position { meta: found } = types::decode(verify(&bytes)?)?;
        if found != meta {
            return Err(invalid("its file was replaced by another version".to_owned()));
        }
        Ok(Some((meta, bytes)))
    }

    /// Makes this the current snapshot, durably, unless the current one covers more. Blocks on
    /// the disk.
    pub(crate) fn write(&self, meta: &SnapshotMeta, bytes: &SnapshotBytes) -> io::Result<()> {
        let mut current = self.current.lock();
        if current.as_ref().is_some_and(|current| current.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        store(&self.dir, bytes)?;
        *current = Some(meta.clone());
        Ok(())
    }
}
