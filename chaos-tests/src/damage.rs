//! Damages the files of a stopped node, on a real or a simulated disk.

use ottla_commitlog::vfs::{Vfs, create_dir_durably};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The contents of all files below a directory.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// What happens to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    FlipBit,
    Shorten,
    Remove,
    /// Its older version returns. If there was none, it is removed.
    Revert,
}

impl Damage {
    pub const ALL: [Self; 4] = [Self::FlipBit, Self::Shorten, Self::Remove, Self::Revert];

    /// Durably damages a file. `chance` selects the position.
    pub fn apply(self, vfs: &dyn Vfs, path: &Path, older: &Files, chance: u64) -> io::Result<()> {
        let mut bytes = read(vfs, path)?;
        // A journal is padded with zeros.
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
        let position = (chance >> 3) as usize % used;
        match (self, older.get(path)) {
            (Self::FlipBit, _) => {
                if let Some(byte) = bytes.get_mut(position) {
                    *byte ^= 1 << (chance % 8);
                }
            }
            (Self::Shorten, _) => bytes.truncate(position),
            (Self::Revert, Some(old)) => bytes.clone_from(old),
            (Self::Remove | Self::Revert, _) => {
                vfs.remove_file(path)?;
                return vfs.sync_dir(path.parent().unwrap_or(path));
            }
        }
        let file = vfs.create(path)?;
        file.write_all_at(0, &[&bytes])?;
        file.sync_data()
    }
}

fn read(vfs: &dyn Vfs, path: &Path) -> io::Result<Vec<u8>> {
    let (file, mut bytes) = (vfs.open_read_only(path)?, Vec::new());
    file.read_at(0, file.len()? as usize, &mut bytes)?;
    Ok(bytes)
}

/// Reads the file at `path`, or all files below it.
pub fn read_all(vfs: &dyn Vfs, path: &Path) -> io::Result<Files> {
    let Ok(names) = vfs.list(path) else { return Ok([(path.to_owned(), read(vfs, path)?)].into()) };
    let mut files = Files::new();
    for name in names {
        files.extend(read_all(vfs, &path.join(name))?);
    }
    Ok(files)
}

/// Durably writes the files.
pub fn write_all(vfs: &dyn Vfs, files: &Files) -> io::Result<()> {
    for (path, bytes) in files {
        let dir = path.parent().unwrap_or(path);
        create_dir_durably(vfs, dir)?;
        let file = vfs.create(path)?;
        file.write_all_at(0, &[bytes])?;
        file.sync_data()?;
        vfs.sync_dir(dir)?;
    }
    Ok(())
}
