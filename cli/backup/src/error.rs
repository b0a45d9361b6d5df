//! Why a backup cannot be made or restored.

use std::io;
use std::path::PathBuf;

/// What stands in the way, and what was expected instead.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error(
        "{} is not empty: a backup requires a new or empty directory", .0.display()
    )]
    NotEmpty(PathBuf),

    #[error(
        "{} has no manifest.json: it is not a backup, or the backup is incomplete", .0.display()
    )]
    NoManifest(PathBuf),

    #[error("{}: format {found}, this release reads {expected}", .path.display())]
    Format { path: PathBuf, found: u64, expected: u32 },

    #[error("{} is damaged: {reason}", .path.display())]
    Manifest { path: PathBuf, reason: String },

    #[error("no {what} matches {pattern}")]
    NoMatch { what: &'static str, pattern: String },

    #[error(
        "these topics already exist in the cluster: {}. Restore them under another name (--as), \
         or select other topics with --topic", .0.join(", ")
    )]
    TopicsExist(Vec<String>),

    #[error("another command has deleted topic {0}, or ended its restore")]
    Superseded(String),

    #[error(
        "topic {topic} belongs to an unfinished restore from {origin}. Resume that restore, or delete the topic"
    )]
    OtherSource { topic: String, origin: String },

    #[error(
        "these groups have active members: {}. Stop the members, or select other groups with \
         --group", .0.join(", ")
    )]
    GroupsInUse(Vec<String>),

    #[error(
        "the cluster's feature level is {found}, a restore needs {expected}: `ottla cluster \
         features --upgrade` raises it"
    )]
    FeatureLevel { found: u32, expected: u32 },

    #[error(
        "cannot use {}, the journal for resuming an interrupted restore: {error}. Use --journal \
         to specify another file", .path.display()
    )]
    Journal { path: PathBuf, error: io::Error },

    #[error(
        "{} belongs to an interrupted restore of another backup or with other options: \
         `{asked}`. Resume that restore, or delete what it restored and this file",
        .path.display()
    )]
    AnotherRestore { path: PathBuf, asked: String },

    #[error("{problems} problems in {}: `ottla backup verify` lists them", .dir.display())]
    Damaged { dir: PathBuf, problems: usize },

    #[error(
        "a record was written at offset {found} instead of {expected}: another client is writing \
         to the topic during the restore. Delete what was restored so far, and start again"
    )]
    NotAlone { expected: u64, found: u64 },

    #[error(
        "the record at offset {offset} differs from the backup: another client has written to \
         the topic. Delete what was restored so far, and start again"
    )]
    NotOurs { offset: u64 },

    #[error(
        "{topic}-{partition} is compacted or deleted faster than it is read: raise \
         min.compaction.lag.ms or its retention, and try again"
    )]
    CompactedMeanwhile { topic: String, partition: u32 },
}

/// A place in a backup's files that has changed since it was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} byte {position}: {reason}", .path.display())]
pub struct Damage {
    pub path: PathBuf,
    pub position: u64,
    pub reason: String,
}
