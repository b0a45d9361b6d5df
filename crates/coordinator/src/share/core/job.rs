//! What a record's headers say of it as a job.

use super::{GroupOptions, Job, KeyHash, Millis};
use ottla_proto::headers::{DELIVER_AT, JOB_ID, PRIORITY, REPLAYED_FOR};
use ottla_proto::v1;

const HIGHEST_PRIORITY: u64 = 9;

/// So much longer may a job wait for each step that its priority is below another's.
const STEP_MS: Millis = 60_000;

/// FNV-1a with 128 bits: written into logs, so it must never change.
fn hash(bytes: &[u8]) -> u128 {
    let step = |hash: u128, byte: &u8| {
        (hash ^ u128::from(*byte)).wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b)
    };
    bytes.iter().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, step)
}

fn hash_of_key(key: &[u8]) -> KeyHash {
    KeyHash::new(hash(key) as u64).unwrap_or(KeyHash::MIN)
}

/// The job that a record is for a group; `None` if it is another group's.
#[must_use]
pub fn read_job(record: &v1::ConsumedRecord, group: &str, options: &GroupOptions) -> Option<Job> {
    // The last one of a name counts.
    let header = |name: &str| {
        let found = record.headers.iter().rev().find(|header| header.name == name.as_bytes())?;
        found.value.as_deref()
    };
    let number = |name| std::str::from_utf8(header(name)?).ok()?.parse::<u64>().ok();
    if header(REPLAYED_FOR).is_some_and(|of| of != group.as_bytes()) {
        return None;
    }
    let sent = u64::try_from(record.timestamp_ms).unwrap_or(0);
    let due = number(DELIVER_AT);
    let rank = || {
        let priority = number(PRIORITY).unwrap_or(0).min(HIGHEST_PRIORITY);
        let waits_since = due.map_or(sent, |due| due.max(sent));
        waits_since.saturating_add((HIGHEST_PRIORITY - priority) * STEP_MS)
    };
    let key = record.key.as_deref().filter(|_| options.is_ordered);
    // A dead letter that is sent back would be a repeat of itself.
    let id = header(JOB_ID).filter(|_| header(REPLAYED_FOR).is_none());
    Some(Job {
        offset: record.offset,
        key: key.map(hash_of_key),
        due,
        rank: if options.has_priorities { rank() } else { 0 },
        id: id.map(|id| (hash(id), sent)),
    })
}
