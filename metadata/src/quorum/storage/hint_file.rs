//! A small file that is overwritten in place, for values that change with every Raft entry. An
//! atomic replacement would add two syncs to each commit. After a power loss the file may be stale
//! or unreadable.
//!
//! ```text
//! CRC-32C of what follows u32 LE · length u8 · value (MessagePack)
//! ```

use crate::quorum::storage::files;
use crate::quorum::types;
use ottla_commitlog::vfs::{Vfs, VfsFile};
use serde::de::DeserializeOwned;
use std::io;
use std::path::Path;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct HintFile(Arc<dyn VfsFile>);

impl HintFile {
    pub(crate) fn open(vfs: &dyn Vfs, path: &Path) -> io::Result<Self> {
        let file = vfs.open(path).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => vfs.create(path),
            _ => Err(error),
        })?;
        Ok(Self(file))
    }

    pub(crate) fn write(&self, value: &[u8]) -> io::Result<()> {
        let len = u8::try_from(value.len()).map_err(io::Error::other)?;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&[len]), value);
        self.0.write_all_at(0, &[&crc.to_le_bytes(), &[len], value])
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// Returns `None` unless the file exists and is intact.
pub(crate) fn read<T: DeserializeOwned>(vfs: &dyn Vfs, path: &Path) -> io::Result<Option<T>> {
    Ok(files::read(vfs, path)?.and_then(|bytes| {
        let (crc, rest) = bytes.split_first_chunk::<4>()?;
        let content = rest.get(..=usize::from(*rest.first()?))?;
        let intact = crc32c::crc32c(content) == u32::from_le_bytes(*crc);
        types::decode(intact.then(|| &content[1..])?).ok()
    }))
}
