//! The data directories of a node: formatted once for one cluster and node, and refused if
//! they belong to another.

use crate::config::{ConfigError, NodeConfig};
use ottla_commitlog::Shared;
use ottla_commitlog::data_dir::{DataDirError, DataDirs, Owner};
use ottla_commitlog::vfs::{RealVfs, Vfs, create_dir_durably};
use ottla_metadata::MetadataDir;
use ottla_proto::NodeId;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Open files that a node should be allowed: each replica and each connection needs one.
const WANTED_FILES: u64 = 65_536;

/// Sealed segments that stay open, unless that is more than an eighth of the limit.
const MAX_OPEN_SEGMENTS: u64 = 512;

/// Formats the configured data directories that are blank, for the configured cluster and
/// node. Returns them. The others are not changed.
///
/// # Errors
/// [`DataDirError::Foreign`] for a directory of another cluster or node.
pub fn format(config: &NodeConfig) -> Result<Vec<PathBuf>, DataDirError> {
    keep_files_private();
    DataDirs::format(&config.data_dirs(), &owner(config))
}

/// The configured data directories that are blank.
pub(crate) fn blank(config: &NodeConfig) -> Result<Vec<PathBuf>, DataDirError> {
    DataDirs::blank(&config.data_dirs(), &owner(config))
}

/// Opens and locks the configured directories. With `dev`, blank ones are formatted first.
pub(crate) fn open(config: &NodeConfig) -> Result<DataDirs, DataDirError> {
    if config.dev {
        format(config)?;
    }
    let dirs = DataDirs::open(&config.data_dirs(), &owner(config))?;
    // Earlier releases created these with the default umask.
    restrict(&dirs.first().metadata_dir(), 0o077);
    config.data_dirs().iter().for_each(|dir| restrict(dir, 0o007));
    Ok(dirs)
}

/// The node's metadata on the real disk, for commands that run without the node.
pub(crate) fn metadata_dir(config: &NodeConfig) -> MetadataDir {
    let data_dir = config.data_dirs().swap_remove(0);
    MetadataDir {
        shared: Shared::new(Arc::new(RealVfs)),
        path: data_dir.join("metadata"),
        data_dir,
    }
}

/// Whether any data directory has partition logs. Takes no lock.
pub(crate) fn has_partition_logs(config: &NodeConfig) -> bool {
    let dirs =
        config.data_dirs().into_iter().filter_map(|dir| fs::read_dir(dir.join("partitions")).ok());
    dirs.flatten().next().is_some()
}

/// Makes new files readable only by their owner: they hold records and password hashes.
pub(crate) fn keep_files_private() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Clears permission bits, if possible: a mount point may belong to another user.
fn restrict(dir: &Path, bits: u32) {
    let restricted = fs::metadata(dir).and_then(|metadata| match metadata.permissions().mode() {
        mode if mode & bits == 0 => Ok(()),
        mode => fs::set_permissions(dir, Permissions::from_mode(mode & !bits)),
    });
    if let Err(error) = restricted {
        tracing::debug!(%error, "the permissions of {} are unchanged", dir.display());
    }
}

/// Raises the limit of open files to the system's maximum, and warns if that is low. Most
/// systems start with 1024, which a thousand partitions use up. Returns how many sealed segments may
/// stay open.
pub(crate) fn allow_many_files() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` is no limit.
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if files < WANTED_FILES {
        tracing::warn!(
            files,
            wanted = WANTED_FILES,
            "the open file limit is low: each replica and connection needs one; raise the hard \
             limit (LimitNOFILE in systemd, --ulimit nofile for a container)"
        );
    }
    MAX_OPEN_SEGMENTS.min(files / 8) as usize
}

/// The absolute path of `journal_dir`, which is created if it is missing.
pub(crate) fn journal_dir(
    config: &NodeConfig,
    vfs: &dyn Vfs,
) -> Result<Option<PathBuf>, ConfigError> {
    let Some(dir) = &config.journal_dir else { return Ok(None) };
    let prepared = std::path::absolute(dir).and_then(|dir| {
        let probe = dir.join(format!("probe-{}", config.node_id));
        let written = create_dir_durably(vfs, &dir)
            .and_then(|()| vfs.create(&probe))
            .and_then(|_| vfs.remove_file(&probe));
        match written {
            // Replay frees the space of the journal.
            Err(error) if !ottla_commitlog::lacks_room(&error) => Err(error),
            _ => Ok(Some(dir)),
        }
    });
    prepared.map_err(|error| {
        ConfigError::invalid("journal_dir", format!("cannot write to {}: {error}", dir.display()))
    })
}

/// Copy-on-write file systems do not reserve space, and multiply small writes.
pub(crate) fn check_file_systems(config: &NodeConfig) {
    /// The magic numbers of ext4 and XFS in statfs(2).
    const RECOMMENDED: [i128; 2] = [0xef53, 0x5846_5342];
    for dir in config.data_dirs().iter().chain(&config.journal_dir).filter(|_| !config.dev) {
        if rustix::fs::statfs(dir).is_ok_and(|it| !RECOMMENDED.contains(&it.f_type.into())) {
            tracing::warn!(dir = %dir.display(), "the file system is neither ext4 nor XFS: see docs/operate/sizing.md#file-systems");
        }
    }
}

fn owner(config: &NodeConfig) -> Owner {
    Owner { cluster_id: config.cluster_id.clone(), node_id: NodeId(config.node_id) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests run in one process, and none of them needs a lower limit.
    #[test]
    fn what_is_allowed_of_open_files_is_taken() {
        allow_many_files();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(current, maximum);
    }

    fn config(dir: &std::path::Path, cluster: &str, node: &str) -> NodeConfig {
        let pairs = [
            ("node_id", node),
            ("cluster_id", cluster),
            ("data_dir", dir.to_str().expect("UTF-8")),
            ("voters", "1=127.0.0.1:7401,2=127.0.0.1:7402"),
        ];
        let flags: Vec<_> = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        NodeConfig::load(None, &flags).expect("a good configuration")
    }

    #[test]
    fn a_directory_is_formatted_once_and_belongs_to_one_node() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mine = config(dir.path(), "east", "1");
        assert!(matches!(open(&mine).expect_err("blank"), DataDirError::NotFormatted { .. }));
        assert_eq!(format(&mine).expect("formats"), [dir.path()]);
        assert!(format(&mine).expect("is formatted").is_empty());
        let id = open(&mine).expect("opens").first().identity().directory_id;
        for other in [config(dir.path(), "west", "1"), config(dir.path(), "east", "2")] {
            assert!(matches!(open(&other), Err(DataDirError::Foreign { .. })));
            assert!(matches!(format(&other), Err(DataDirError::Foreign { .. })));
        }
        assert_eq!(open(&mine).expect("unchanged").first().identity().directory_id, id);
    }

    #[test]
    fn other_users_cannot_read_old_or_new_data() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mine = config(dir.path(), "east", "1");
        format(&mine).expect("formats");
        let metadata = open(&mine).expect("opens").first().metadata_dir();
        fs::create_dir_all(&metadata).expect("created");
        for old in [dir.path(), &metadata] {
            fs::set_permissions(old, Permissions::from_mode(0o755)).expect("changed");
        }
        open(&mine).expect("opens");
        let mode = |path: &Path| fs::metadata(path).expect("exists").permissions().mode() & 0o777;
        let new = dir.path().join("meta.properties");
        assert_eq!([mode(dir.path()), mode(&metadata), mode(&new)], [0o750, 0o700, 0o600]);
    }

    #[test]
    fn dev_formats_by_itself() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let extra_data_dirs = vec![dir.path().join("extra")];
        let first = config(&dir.path().join("new"), "dev", "1");
        let mine = NodeConfig { dev: true, extra_data_dirs, ..first };
        assert_eq!(open(&mine).expect("formatted and opened").count(), 2);
    }
}
