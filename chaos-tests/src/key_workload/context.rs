//! The state that all clients of the workload share.

use super::history::{Call, Entry, Operation, Outcome, Version, Write};
use ottla_client::{ClientError, partition_for_key};
use parking_lot::Mutex;
use rand::{random_range, random_ratio};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

pub(crate) const PARTITIONS: u32 = 3;

/// Per partition. Clients contend for the hot keys. The others stay unchanged for long enough to be
/// flushed, evicted or compacted.
const KEYS: usize = 8;
const HOT_KEYS: usize = 2;

const MAX_PAUSE_MS: u64 = 80;

pub(crate) struct Environment {
    pub(crate) topic: &'static str,
    pub(crate) is_compacted: bool,
    pub(crate) log: fn(&str),
}

pub(super) struct Context {
    pub(super) environment: Environment,
    pub(super) partitions: Vec<Mutex<Partition>>,
    pub(super) is_over: AtomicBool,
    clock: AtomicU64,
}

#[derive(Default)]
pub(super) struct Partition {
    pub(super) operations: Vec<Operation>,
    /// The last that any client has observed, which a deposed leader may lack.
    pub(super) versions: BTreeMap<String, Version>,
    pub(super) end: u64,
}

pub(super) fn partition_of(key: &str) -> u32 {
    partition_for_key(key.as_bytes(), PARTITIONS)
}

pub(super) fn keys_of(partition: u32) -> impl Iterator<Item = String> {
    (0..)
        .map(|it: u32| format!("key-{it}"))
        .filter(move |it| partition_of(it) == partition)
        .take(KEYS)
}

pub(super) fn random_key(partition: u32) -> String {
    let index = random_range(0..if random_ratio(2, 3) { HOT_KEYS } else { KEYS });
    keys_of(partition).nth(index).expect("the index is below KEYS")
}

impl Context {
    pub(super) fn new(environment: Environment) -> Self {
        let partitions = (0..PARTITIONS).map(|_| Mutex::default()).collect();
        Self { environment, partitions, is_over: false.into(), clock: 0.into() }
    }

    pub(super) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst)
    }

    /// Waits between two operations. Returns whether the client should continue.
    pub(super) async fn pause(&self) -> bool {
        tokio::time::sleep(Duration::from_millis(random_range(1..MAX_PAUSE_MS))).await;
        !self.is_over.load(SeqCst)
    }

    pub(super) fn partition(&self, key: &str) -> &Mutex<Partition> {
        &self.partitions[partition_of(key) as usize]
    }

    pub(super) fn version(&self, key: &str) -> Version {
        self.partition(key).lock().versions.get(key).copied().flatten()
    }

    /// A unique value, or sometimes a tombstone.
    pub(super) fn entry(&self, key: &str) -> Entry {
        let id = self.tick();
        Entry { id, key: key.to_owned(), value: random_ratio(4, 5).then(|| format!("value-{id}")) }
    }

    pub(super) fn compare_and_set(&self, key: &str, version: Version) -> Write {
        let conditions = [(key.to_owned(), version)].into();
        Write { entries: vec![self.entry(key)], conditions, ..Write::default() }
    }

    pub(super) fn log_error(&self, key: &str, error: &ClientError) {
        (self.environment.log)(&format!("{key}: {error}"));
    }

    pub(super) fn record_write(&self, start: u64, write: Write, result: Result<u64, ClientError>) {
        let result = result.inspect_err(|error| self.log_error(&write.entries[0].key, error));
        self.record(start, Call::Write(write.with_result(result)));
    }

    pub(super) fn record(&self, start: u64, call: Call) {
        let operation = Operation { start, end: self.tick(), call };
        (self.environment.log)(&format!("{operation:?}"));
        let key = match &operation.call {
            Call::Read(page) => &page.key,
            Call::Write(write) => &write.entries[0].key,
        };
        self.partition(key).lock().push(operation);
    }
}

impl Partition {
    fn push(&mut self, operation: Operation) {
        match &operation.call {
            Call::Read(page) => self.versions.extend([(page.key.clone(), page.version)]),
            Call::Write(write) => match &write.outcome {
                Outcome::Written { offset } => {
                    let keys = write.entries.iter().map(|it| it.key.clone());
                    self.versions.extend(keys.zip((*offset..).map(Some)));
                    self.end = self.end.max(offset + write.entries.len() as u64);
                }
                Outcome::KeyConflict { key, version } => {
                    self.versions.extend([(key.clone(), *version)])
                }
                Outcome::EndConflict { end } => self.end = *end,
                Outcome::Failed | Outcome::Unknown => {}
            },
        }
        self.operations.push(operation);
    }
}
