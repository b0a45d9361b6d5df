//! Checks the small files of a data directory, beside its logs.

use super::problem::{Problem, Problems, Severity};
use crate::checkpoint::{self, CheckpointError};
use crate::data_dir::DataDir;
use crate::inspect::verification::Owner;
use crate::vfs::{RealVfs, Vfs};
use std::io;
use std::path::Path;

const REFUSES: &str = "the node refuses to start";

/// Checkpoints, the severity of damage to each, and its effect.
const CHECKPOINTS: [(&str, Severity, &str); 5] = [
    ("clean-shutdown", Severity::Derived, "the shutdown counts as unclean: logs are recovered"),
    (
        "replication-offset-checkpoint",
        Severity::Derived,
        "readers wait until the watermarks are known again",
    ),
    ("partition-directories", Severity::Derived, "rebuilt from the directory contents"),
    ("metadata/vote", Severity::Damage, "repaired by the next start"),
    ("metadata/purged", Severity::Damage, "repaired by the next start"),
];

/// Checks the identity of a data directory, its checkpoints, and unknown entries of
/// `partitions/`. Does not check the logs.
///
/// # Errors
/// The directory cannot be listed.
pub fn verify_data_dir(dir: &Path, owner: Owner) -> io::Result<Vec<Problem>> {
    let mut problems = Problems::default();
    let meta = dir.join("meta.properties");
    let identity = match DataDir::identity_at(dir) {
        Ok(Some(_)) => None,
        Ok(None) => Some("missing".to_owned()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(reason) = identity {
        problems.add(&meta, 0, Severity::Damage, reason, REFUSES);
    }
    for (name, severity, outcome) in CHECKPOINTS {
        let path = dir.join(name);
        let reason = match checkpoint::read(&RealVfs, &path) {
            Ok(_) => continue,
            Err(CheckpointError::Garbage { reason, .. }) => reason.to_owned(),
            Err(CheckpointError::Io { source, .. }) => format!("cannot be read: {source}"),
        };
        problems.add(&path, 0, severity, reason, outcome);
    }
    check_partitions(&dir.join("partitions"), owner, &mut problems)?;
    if owner != Owner::Running {
        check_journal(dir, &mut problems);
    }
    Ok(problems.0)
}

fn check_journal(dir: &Path, problems: &mut Problems) {
    match super::journaled::JournaledVfs::around(dir)
        .and_then(|vfs| crate::log::journal::unapplied(&vfs, dir))
    {
        Ok(unapplied) => {
            let mut replay = "restored by the next start";
            if let Some((path, reason)) = unapplied.damage {
                replay = "restored or set aside by the next start";
                let outcome =
                    "the next start continues without its records, so this replica may lose them";
                problems.add(&path, 0, Severity::Damage, reason, outcome);
            }
            for (path, position) in unapplied.segments {
                let reason = "records from here on are only in the journal";
                problems.add(&path, position, Severity::Torn, reason, replay);
            }
        }
        Err(error) => {
            let outcome = "the partitions of this directory are offline";
            problems.add(dir, 0, Severity::Damage, error.to_string(), outcome);
        }
    }
}

fn check_partitions(dir: &Path, owner: Owner, problems: &mut Problems) -> io::Result<()> {
    let mut names = match RealVfs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    names.sort_unstable();
    for name in names {
        let (partition, doomed) = match name.strip_suffix(".deleted") {
            Some(partition) => (partition, true),
            None => (name.as_str(), false),
        };
        let path = dir.join(&name);
        if crate::data_dir::partition_of(partition).is_none() {
            let reason = "not the directory of a partition";
            problems.add(&path, 0, Severity::Leftover, reason, "left alone");
        } else if doomed && owner != Owner::Running {
            let reason = "a deletion was interrupted";
            problems.add(&path, 0, Severity::Leftover, reason, "removed by the next start");
        }
    }
    Ok(())
}
