//! Why a backup cannot be made or restored.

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

    #[error("{problems} problems in {}: `ottla backup verify` lists them", .dir.display())]
    Damaged { dir: PathBuf, problems: usize },

    #[error(
        "these topics have records older than their retention.ms, which would be deleted right \
         after the restore: {}. Keep them with --config retention.ms=-1, or let them expire with \
         --allow-expiry", .0.join(", ")
    )]
    WouldExpire(Vec<String>),

    #[error(
        "the cluster sets a default for {0}, which the backup's cluster did not: choose its value \
         with --config {0}=VALUE"
    )]
    UnknownDefault(String),

    #[error(
        "ACLs may hide {kind}s from user `{user}`, so the backup could be incomplete: grant \
         Describe on all {kind}s, or select what to back up with --{kind}"
    )]
    MayBeHidden { kind: &'static str, user: String },

    #[error(
        "{0}, so records could be decoded with wrong schemas. If the topics use no schemas, pass \
         --without-schemas"
    )]
    Schemas(String),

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
