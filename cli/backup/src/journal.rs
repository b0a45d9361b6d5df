//! The journal of a restore, with which an interrupted one continues.
//!
//! A file of lines. Each is synced before the restore goes on, so an incomplete last line
//! means a step that was not done.
//!
//! Not its job: whether the cluster still matches it (`target`).

use crate::error::BackupError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

/// Which restore this is: the journal is not used for another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Purpose {
    /// The checksum of the manifest.
    pub(crate) backup: String,
    /// The options that decide what is restored, and how.
    pub(crate) asked: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    /// Topics that did not exist are being created.
    Begun(Purpose),
    /// All topics exist, by name and id, and are being filled.
    Created(BTreeMap<String, String>),
    /// All records are written. Topics get their final options, then groups their offsets.
    Filled,
    /// This group has its offsets.
    Group(String),
    /// This queue is restored.
    Queue(String),
}

/// What the journal says of an interrupted restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) purpose: Option<Purpose>,
    /// Ids by name; `None` while they were being created.
    pub(crate) topics: Option<BTreeMap<String, String>>,
    pub(crate) filled: bool,
    pub(crate) groups: BTreeSet<String>,
    pub(crate) queues: BTreeSet<String>,
}

impl Known {
    /// Reads a journal, if there is one.
    pub(crate) fn load(path: &Path) -> Result<Self, BackupError> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| BackupError::Journal { path: path.to_owned(), error })?,
        };
        Self::parse(&text)
            .map_err(|error| BackupError::Journal { path: path.to_owned(), error: error.into() })
    }

    fn parse(text: &str) -> serde_json::Result<Self> {
        let mut known = Self::default();
        for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            match serde_json::from_str(line)? {
                // A new attempt: what came before does not count.
                Line::Begun(purpose) => {
                    known = Self { purpose: Some(purpose), ..Self::default() };
                }
                Line::Created(topics) => known.topics = Some(topics),
                Line::Filled => known.filled = true,
                Line::Group(group) => known.groups.extend([group]),
                Line::Queue(queue) => known.queues.extend([queue]),
            }
        }
        Ok(known)
    }
}

/// A journal open for writing.
pub(crate) struct Journal {
    path: PathBuf,
    file: File,
}

impl Journal {
    /// Continues a journal, or begins one. Fails if another process has it open.
    pub(crate) fn open(path: &Path) -> Result<Self, BackupError> {
        let open = || -> io::Result<File> {
            let file = OpenOptions::new().create(true).append(true).open(path)?;
            file.try_lock()?;
            file.set_len(whole_lines(&fs::read(path)?))?;
            Ok(file)
        };
        match open() {
            Ok(file) => Ok(Self { path: path.to_owned(), file }),
            Err(error) => Err(BackupError::Journal { path: path.to_owned(), error }),
        }
    }

    pub(crate) fn note(&mut self, line: &Line) -> anyhow::Result<()> {
        let text = serde_json::to_string(line)? + "\n";
        let written = self.file.write_all(text.as_bytes()).and_then(|()| self.file.sync_all());
        let path = &self.path;
        Ok(written.map_err(|error| BackupError::Journal { path: path.clone(), error })?)
    }

    /// The restore is complete: removes the journal.
    pub(crate) fn end(self) -> anyhow::Result<()> {
        Ok(fs::remove_file(&self.path)?)
    }
}

/// Bytes up to the end of the last complete line.
fn whole_lines(text: &[u8]) -> u64 {
    text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_noted_is_known_and_half_a_line_is_not() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal");
        assert_eq!(Known::load(&path).expect("none"), Known::default());
        let purpose = Purpose { backup: "sum".to_owned(), asked: "--topic t".to_owned() };
        let topics = BTreeMap::from([("t".to_owned(), "id".to_owned())]);
        let mut journal = Journal::open(&path).expect("opens");
        journal.note(&Line::Begun(purpose.clone())).expect("noted");
        journal.note(&Line::Created(topics.clone())).expect("noted");
        assert!(Journal::open(&path).is_err(), "somebody has it open");
        drop(journal);
        let half = [&fs::read(&path).expect("read")[..], b"\"fil"].concat();
        fs::write(&path, half).expect("written");
        let begun = Known { purpose: Some(purpose.clone()), ..Known::default() };
        let mut known = Known { topics: Some(topics), ..begun.clone() };
        assert_eq!(Known::load(&path).expect("read"), known);

        let mut journal = Journal::open(&path).expect("opens");
        journal.note(&Line::Filled).expect("noted");
        journal.note(&Line::Group("g".to_owned())).expect("noted");
        (known.filled, known.groups) = (true, BTreeSet::from(["g".to_owned()]));
        assert_eq!(Known::load(&path).expect("read"), known);
        journal.note(&Line::Begun(purpose)).expect("noted");
        assert_eq!(Known::load(&path).expect("read"), begun);
        journal.end().expect("removed");
        assert!(!path.exists());
        fs::write(&path, "something else\n").expect("written");
        let error = Known::load(&path).expect_err("no journal").to_string();
        assert!(error.contains("journal"), "{error}");
    }
}
