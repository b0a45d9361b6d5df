//! `manifest.json`: what a backup holds. It is written last, so that a directory without one
//! is no backup.
//!
//! Its format is in docs/internals/formats.md.

use crate::error::BackupError;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The format of a backup without queues, which earlier releases can restore.
pub(crate) const FORMAT: u32 = 1;

pub(crate) const FORMAT_WITH_QUEUES: u32 = 2;
pub(crate) const FORMAT_WITH_ACCESS: u32 = 3;

const NAME: &str = "manifest.json";

/// Largest manifest: enough for a million partitions and offsets of groups.
const MAX_BYTES: u64 = 1024 * 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub format: u32,
    /// When the backup was begun, in UTC.
    pub created_at: String,
    pub ottla_version: String,
    pub cluster_id: String,
    /// Options set on the cluster: defaults of its nodes and topics.
    pub cluster_options: BTreeMap<String, String>,
    pub topics: Vec<TopicEntry>,
    pub groups: Vec<GroupEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<QueueEntry>,
    /// Users and ACLs as the cluster exports them, in base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Vec<String>>,
    /// Of this file with an empty string in this place.
    pub sha256: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicEntry {
    pub name: String,
    /// The old id; a restored topic gets a new one.
    pub topic_id: String,
    pub replication_factor: u32,
    /// Options set on the topic.
    pub options: BTreeMap<String, String>,
    /// By number from 0.
    pub partitions: Vec<PartitionEntry>,
    /// The name that it was backed up under, if it is restored under another.
    #[serde(skip)]
    pub was: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionEntry {
    pub partition: u32,
    /// The range of offsets whose records count, without `until`.
    pub from: u64,
    pub until: u64,
    pub records: u64,
    /// The largest timestamp of any record, in milliseconds since the Unix epoch.
    pub newest_timestamp_ms: Option<i64>,
    /// By offset.
    pub files: Vec<FileEntry>,
}

/// A file of whole batches, with the contents and the name of a segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    /// The first batch's offset, which is in the file's name.
    pub base_offset: u64,
    pub bytes: u64,
    pub sha256: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupEntry {
    pub group: String,
    pub offsets: Vec<OffsetEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OffsetEntry {
    pub topic: String,
    pub partition: u32,
    pub offset: u64,
    pub metadata: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueueEntry {
    pub queue: String,
    /// The push itself is not stored, because nodes never return its secrets.
    pub has_push: bool,
    /// `RestoreShareGroupRequest` messages with the old offsets, in base64.
    pub requests: Vec<String>,
}

impl TopicEntry {
    /// The name under which its files are.
    pub(crate) fn folder(&self) -> &str {
        self.was.as_deref().unwrap_or(&self.name)
    }

    pub fn records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.records).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(PartitionEntry::bytes).sum()
    }
}

impl PartitionEntry {
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

impl Manifest {
    /// As text, with its checksum.
    fn sealed(&self) -> serde_json::Result<String> {
        let mut sealed = Self { sha256: String::new(), ..self.clone() };
        sealed.sha256 = hex(&Sha256::digest(serde_json::to_string_pretty(&sealed)?));
        serde_json::to_string_pretty(&sealed)
    }

    /// Completes the backup in `dir`, and syncs it.
    pub(crate) fn save(&self, dir: &Path) -> anyhow::Result<()> {
        let path = dir.join(NAME);
        let writing = || format!("writing {}", path.display());
        let text = self.sealed().with_context(writing)?;
        let write = || {
            let new = path.with_extension("json.tmp");
            let mut file =
                File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, &path)?;
            File::open(dir)?.sync_all()
        };
        write().with_context(writing)
    }

    pub fn load(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(NAME);
        let text = match read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(BackupError::NoManifest(dir.to_owned()).into());
            }
            read => read.with_context(|| format!("reading {}", path.display()))?,
        };
        Ok(Self::parse(&path, &text)?)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, BackupError> {
        #[derive(Deserialize)]
        struct Version {
            format: u64,
        }
        let damaged = |reason: String| BackupError::Manifest { path: path.to_owned(), reason };
        // A later format may have other fields, so check the version before calling it
        // damaged.
        let Version { format } =
            serde_json::from_str(text).map_err(|error| damaged(error.to_string()))?;
        if !(FORMAT.into()..=FORMAT_WITH_ACCESS.into()).contains(&format) {
            let path = path.to_owned();
            return Err(BackupError::Format { path, found: format, expected: FORMAT_WITH_ACCESS });
        }
        let manifest: Self =
            serde_json::from_str(text).map_err(|error| damaged(error.to_string()))?;
        let sealed = manifest.sealed().map_err(|error| damaged(error.to_string()))?;
        if sealed != text {
            return Err(damaged("its sha256 does not match its contents".to_owned()));
        }
        let bad = manifest.topics.iter().find(|topic| !is_name(&topic.name));
        match bad {
            Some(topic) => Err(damaged(format!("{:?} is not a valid topic name", topic.name))),
            None => Ok(manifest),
        }
    }
}

fn read(path: &Path) -> io::Result<String> {
    let bytes = fs::metadata(path)?.len();
    if bytes > MAX_BYTES {
        let what = format!("{bytes} bytes exceeds the manifest size limit of {MAX_BYTES}");
        return Err(io::Error::new(ErrorKind::InvalidData, what));
    }
    fs::read_to_string(path)
}

/// Whether a topic's name is safe as the name of a directory: the manifest may come from
/// anywhere.
fn is_name(topic: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&c);
    !topic.is_empty() && topic.chars().all(is_plain) && ![".", ".."].contains(&topic)
}

pub(crate) fn topic_dir(dir: &Path, topic: &str) -> PathBuf {
    dir.join("topics").join(topic)
}

pub(crate) fn partition_dir(dir: &Path, topic: &str, partition: u32) -> PathBuf {
    topic_dir(dir, topic).join(partition.to_string())
}

/// Named like a segment, so that `ottla log dump` reads it.
pub(crate) fn file_name(base_offset: u64) -> String {
    format!("{base_offset:020}.log")
}

pub(crate) fn hex(digest: &[u8]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn manifest(topics: Vec<TopicEntry>) -> Manifest {
        Manifest {
            format: FORMAT,
            created_at: "2026-01-31T12:00:00.000Z".to_owned(),
            ottla_version: "0.1.0".to_owned(),
            cluster_id: "c".to_owned(),
            cluster_options: BTreeMap::new(),
            topics,
            groups: vec![GroupEntry {
                group: "billing".to_owned(),
                offsets: vec![OffsetEntry {
                    topic: "orders".to_owned(),
                    partition: 0,
                    offset: 7,
                    metadata: "so far".to_owned(),
                }],
            }],
            queues: Vec::new(),
            access: None,
            sha256: String::new(),
        }
    }

    fn topic(name: &str) -> TopicEntry {
        TopicEntry {
            name: name.to_owned(),
            topic_id: String::new(),
            replication_factor: 3,
            options: BTreeMap::from([("retention.ms".to_owned(), "1".to_owned())]),
            partitions: Vec::new(),
            was: None,
        }
    }

    #[test]
    fn what_is_saved_is_loaded() {
        let dir = tempfile::tempdir().expect("a directory");
        let none = Manifest::load(dir.path()).expect_err("none").to_string();
        assert!(none.contains("no manifest.json"), "{none}");
        let manifest = manifest(vec![topic("orders")]);
        manifest.save(dir.path()).expect("saved");
        let loaded = Manifest::load(dir.path()).expect("loaded");
        assert_eq!(loaded.sha256.len(), 64);
        assert_eq!(Manifest { sha256: String::new(), ..loaded }, manifest);
        assert_eq!(fs::read_dir(dir.path()).expect("lists").count(), 1, "nothing is left over");
    }

    /// A change of any bit of the file is found.
    #[test]
    fn a_flipped_bit_is_found() {
        let path = Path::new("manifest.json");
        let text = manifest(vec![topic("orders")]).sealed().expect("JSON");
        Manifest::parse(path, &text).expect("as it was written");
        for position in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[position] ^= 1;
            let Ok(flipped) = String::from_utf8(bytes) else { continue };
            let error = Manifest::parse(path, &flipped).expect_err(&flipped).to_string();
            assert!(error.contains("manifest.json"), "{error}");
        }
    }

    #[test]
    fn a_later_format_and_names_that_lead_elsewhere_are_refused() {
        let path = Path::new("m");
        let later = r#"{"format": 4, "something": "new"}"#;
        let error = Manifest::parse(path, later).expect_err("later").to_string();
        assert_eq!(error, "m: format 4, this release reads 3");
        for name in ["..", ".", "", "a/b", "/etc"] {
            let text = manifest(vec![topic(name)]).sealed().expect("JSON");
            let error = Manifest::parse(path, &text).expect_err(name).to_string();
            assert!(error.contains("not a valid topic name"), "{error}");
        }
    }
}
