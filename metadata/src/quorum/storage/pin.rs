//! The file that pins the cluster's identity, outside the metadata directory.

use super::files::{MetadataDir, Stored};
use ottla_commitlog::checkpoint;
use ottla_proto::ClusterIdentity;
use std::io;

const PIN_FILE: &str = "cluster-identity";

pub(crate) fn read_pin(dir: &MetadataDir) -> io::Result<Stored<ClusterIdentity>> {
    let parse = |bytes: &[u8]| str::from_utf8(bytes).ok()?.trim().parse().ok();
    dir.read_checkpoint(&dir.data_dir.join(PIN_FILE), parse)
}

/// Writes the pin unless the file has it already. Returns whether it wrote.
pub(crate) fn write_pin(dir: &MetadataDir, identity: ClusterIdentity) -> io::Result<bool> {
    let path = dir.data_dir.join(PIN_FILE);
    match read_pin(dir)? {
        Stored::Intact(found) if found == identity => return Ok(false),
        Stored::Missing => {}
        _ => dir.set_aside(std::slice::from_ref(&path))?,
    }
    checkpoint::write_atomically(dir.vfs(), &path, format!("{identity}\n").as_bytes())?;
    Ok(true)
}
