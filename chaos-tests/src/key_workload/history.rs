//! What the clients observed. `chaos-tests/porcupine` reads its JSON form.

use anyhow::Context as _;
use bytes::Bytes;
use ottla_client::{ClientError, Conflict, ProducerRecord, Record, v1};
use serde::Serialize;
use std::collections::BTreeMap;

pub(super) const ID_HEADER: &str = "id";

/// `None` if the key has no record.
pub(super) type Version = Option<u64>;

#[derive(Debug, Serialize)]
pub(super) struct PartitionHistory {
    pub(super) operations: Vec<Operation>,
    /// Fetched after the last operation, without the index.
    pub(super) log: BTreeMap<u64, Entry>,
}

/// Times come from a counter that all clients share, so no two are equal.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Operation {
    pub(super) start: u64,
    pub(super) end: u64,
    #[serde(flatten)]
    pub(super) call: Call,
}

#[derive(Clone, Debug, Serialize)]
pub(super) enum Call {
    Write(Write),
    Read(Page),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Entry {
    /// Unique. It is stored in a header, so that tombstones have one too.
    pub(super) id: u64,
    pub(super) key: String,
    pub(super) value: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Write {
    pub(super) entries: Vec<Entry>,
    /// Sent in this order.
    pub(super) conditions: BTreeMap<String, Version>,
    pub(super) expected_end: Option<u64>,
    #[serde(flatten)]
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome")]
pub(super) enum Outcome {
    Written {
        offset: u64,
    },
    KeyConflict {
        key: String,
        version: Version,
    },
    EndConflict {
        end: u64,
    },
    Failed,
    #[default]
    Unknown,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Page {
    pub(super) key: String,
    pub(super) newest_first: bool,
    pub(super) from: Option<u64>,
    pub(super) next: Option<u64>,
    pub(super) version: Version,
    pub(super) records: Vec<Stored>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Stored {
    pub(super) offset: u64,
    pub(super) entry: Entry,
}

impl Entry {
    pub(super) fn to_record(&self) -> ProducerRecord {
        let mut record = ProducerRecord::keyed(self.key.clone(), "");
        record.value = self.value.clone().map(Bytes::from);
        record.with_header(ID_HEADER, self.id.to_string())
    }
}

impl Stored {
    pub(super) fn from_record(record: Record) -> anyhow::Result<Self> {
        let id = record.headers.first().and_then(|it| it.value.clone());
        Self::parse(record.offset, [id, record.key, record.value])
    }

    pub(super) fn from_wire(record: v1::ConsumedRecord) -> anyhow::Result<Self> {
        let id = record.headers.first().and_then(|it| it.value.clone());
        Self::parse(record.offset, [id, record.key, record.value])
    }

    fn parse(offset: u64, fields: [Option<Bytes>; 3]) -> anyhow::Result<Self> {
        let [id, key, value] = fields.map(|it| Some(String::from_utf8_lossy(&it?).into_owned()));
        let (id, key) = id.zip(key).context("a record lacks its ID or key")?;
        Ok(Self { offset, entry: Entry { id: id.parse()?, key, value } })
    }
}

impl Write {
    pub(super) fn with_result(self, result: Result<u64, ClientError>) -> Self {
        let outcome = match result.map_err(|error| (error.conflict(), error.is_indefinite())) {
            Ok(offset) => Outcome::Written { offset },
            Err((Some(Conflict::End(end)), _)) => Outcome::EndConflict { end },
            Err((Some(Conflict::Key { condition, version }), _)) => {
                // The checker rejects a key without a condition.
                let key = self.conditions.keys().nth(condition).cloned().unwrap_or_default();
                Outcome::KeyConflict { key, version }
            }
            Err((None, true)) => Outcome::Unknown,
            Err((None, false)) => Outcome::Failed,
        };
        Self { outcome, ..self }
    }
}

impl Page {
    /// The result of a read of the latest record.
    pub(super) fn latest(key: &str, record: Option<Stored>) -> Self {
        let version = record.as_ref().map(|it| it.offset);
        let (next, records) = (version.and_then(|it| it.checked_sub(1)), Vec::from_iter(record));
        Self { key: key.to_owned(), newest_first: true, from: None, next, version, records }
    }

    pub(super) fn covers(&self, offset: u64) -> bool {
        let precedes =
            |one: u64, other: u64| if self.newest_first { one > other } else { one < other };
        Some(offset) <= self.version
            && self.from.is_none_or(|from| !precedes(offset, from))
            && self.next.is_none_or(|next| precedes(offset, next))
    }
}
