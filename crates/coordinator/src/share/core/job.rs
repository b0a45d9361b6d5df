//! What a record's headers say of it as a job.

use super::{Death, GroupOptions, Job, KeyHash, Millis};
use ottla_filter::Message as _;
use ottla_proto::headers::{DELIVER_AT, EXPIRES_AT, JOB_ID, PRIORITY, REPLAYED_FOR};
use ottla_proto::v1;

const HIGHEST_PRIORITY: u64 = 9;

/// The years 2001 to 2286. Anything else is a time in another unit.
const PLAUSIBLE_MS: std::ops::Range<Millis> = 1_000_000_000_000..10_000_000_000_000;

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

/// Parses a time. A fraction is rounded up, and 0 means none.
fn time(text: &[u8]) -> Option<Option<Millis>> {
    let text = str::from_utf8(text).ok()?.trim_ascii();
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let rounding = fraction
        .bytes()
        .try_fold(0, |up, digit| digit.is_ascii_digit().then_some(up | u64::from(digit != b'0')))?;
    let ms = whole.parse::<Millis>().ok()?.checked_add(rounding)?;
    (ms == 0 || PLAUSIBLE_MS.contains(&ms)).then_some(Some(ms).filter(|ms| *ms > 0))
}

/// The job that a record is for a group; `None` if it is another group's.
#[must_use]
pub fn read_job(
    record: &v1::ConsumedRecord,
    group: &str,
    options: &GroupOptions,
    now: Millis,
) -> Option<Job> {
    let header = |name| record.header(name).flatten();
    let replayed_for = header(REPLAYED_FOR);
    if replayed_for.is_some_and(|of| of != group.as_bytes()) {
        return None;
    }
    let sent = u64::try_from(record.timestamp_ms).unwrap_or(now);
    let due = header(DELIVER_AT).map_or(Some(None), time);
    let expires = header(EXPIRES_AT).map_or(Some(None), time);
    let priority = header(PRIORITY).filter(|_| options.has_priorities);
    let priority =
        priority.map_or(Some(0), |text| str::from_utf8(text).ok()?.trim_ascii().parse().ok());
    let waits_since = due.flatten().map_or(sent, |due| due.max(sent));
    let steps = HIGHEST_PRIORITY.saturating_sub(priority.unwrap_or(0));
    let rank = waits_since.saturating_add(steps * u64::from(options.priority_step_ms));
    // The record would be unprotected when it is due. With `keep_ms` 0 only retention counts.
    let is_too_late =
        options.keep_ms > 0 && waits_since > sent.saturating_add(options.keep_ms).max(now);
    let job = Job {
        offset: record.offset,
        key: record.key.as_deref().map(hash_of_key),
        due: due.flatten().filter(|_| !is_too_late),
        rank: if options.has_priorities { rank } else { 0 },
        since: waits_since,
        ..Job::default()
    };
    // A redriven job would die again, or be a repeat of itself.
    if replayed_for.is_some() {
        return Some(job);
    }
    let invalid = [
        (due.is_none(), Death::InvalidDeliverAt),
        (is_too_late, Death::DueTooLate),
        (expires.is_none(), Death::InvalidExpiresAt),
        (priority.is_none(), Death::InvalidPriority),
    ];
    let ttl = (options.ttl_ms > 0).then(|| waits_since.saturating_add(options.ttl_ms));
    Some(Job {
        id: header(JOB_ID).map(|id| (hash(id), sent)),
        expires: ttl.into_iter().chain(expires.flatten()).min(),
        invalid: invalid.into_iter().find(|(applies, _)| *applies).map(|(_, death)| death),
        ..job
    })
}
