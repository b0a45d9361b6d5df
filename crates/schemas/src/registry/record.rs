//! The records of the registry's compacted topic. A deletion is a value and not a tombstone, so that a
//! node or a mirror cannot miss it.

use super::config::{Config, Contract, Mode};
use crate::schema::{Format, Reference};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record(pub(super) Change);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Change {
    Schema(StoredSchema),
    /// `None` after a permanent deletion.
    Version {
        subject: String,
        number: i32,
        version: Option<Version>,
    },
    /// The empty subject has the global settings.
    Settings {
        subject: String,
        settings: Settings,
    },
    Ids(IdCursor),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredSchema {
    pub(super) id: u32,
    pub(super) guid: Uuid,
    /// Outlives the definition, so that the id never gets another one.
    pub(super) fingerprint: Uuid,
    /// `None` once no subject has the schema.
    pub(super) definition: Option<Definition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) format: Format,
    pub(super) text: String,
    /// Each with the id of its schema.
    pub(super) references: Vec<(Reference, u32)>,
    pub(super) metadata: Option<Contract>,
    pub(super) rules: Option<Contract>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) id: u32,
    pub(super) deleted: bool,
    pub(super) timestamp_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) config: Option<Config>,
    pub(super) mode: Option<Mode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IdCursor {
    pub(super) next: u32,
    /// The only history of the log in which `next` is known to be unused.
    pub(super) lineage: String,
}

pub(super) type VersionKey = (Arc<str>, i32);

pub(super) fn digest(text: &str) -> Uuid {
    let hash = <sha2::Sha256 as sha2::Digest>::digest(text);
    Uuid::from_bytes(std::array::from_fn(|index| hash[index]))
}

impl Definition {
    pub(super) fn fingerprint(&self) -> Uuid {
        digest(&json!(self).to_string())
    }

    /// Equals Confluent's GUID for a schema without metadata and rules.
    pub(super) fn guid(&self) -> Uuid {
        use md5::Digest as _;
        let mut hash = md5::Md5::new_with_prefix(&self.text);
        for (Reference { name, subject, version }, _) in &self.references {
            hash.update([name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].concat());
        }
        self.contracts().for_each(|it| hash.update(it));
        Uuid::from_bytes(hash.finalize().into())
    }

    pub(super) fn bytes(&self) -> usize {
        let references =
            self.references.iter().map(|it| size_of_val(it) + it.0.name.len() + it.0.subject.len());
        self.text.len() + references.chain(self.contracts().map(str::len)).sum::<usize>()
    }

    fn contracts(&self) -> impl Iterator<Item = &str> {
        self.metadata.iter().chain(&self.rules).map(|it| &*it.0)
    }
}

impl Record {
    /// # Errors
    /// The value is not a record of this release's registry.
    pub fn decode(value: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(value)
    }

    #[must_use]
    pub fn key(&self) -> String {
        match &self.0 {
            Change::Schema(schema) => format!("schema/{}", schema.id),
            Change::Version { subject, number, .. } => format!("version/{number}/{subject}"),
            Change::Settings { subject, .. } => format!("settings/{subject}"),
            Change::Ids(_) => "ids".to_owned(),
        }
    }

    #[must_use]
    pub fn value(&self) -> String {
        json!(self).to_string()
    }
}
