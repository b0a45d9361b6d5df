//! What a record's headers say of it as a job.

use super::timing::HIGHEST_PRIORITY;
use super::{Death, Job, KeyHash, Millis, Timing};
use ottla_filter::Message as _;
use ottla_proto::headers::{DELIVER_AT, EXPIRES_AT, JOB_ID, PRIORITY, failure, replayed_for};
use ottla_proto::v1;

/// A job that has become a dead letter this often probably circulates between queues.
const CYCLE_ROUNDS: u64 = 3;

/// Its backoff, which doubles for as long as no worker receives it.
const CYCLE_BACKOFF_MS: Millis = 1_000;
const MAX_CYCLE_BACKOFF_MS: Millis = 3_600_000;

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

fn number(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.trim_ascii().parse().ok()
}

/// When a circulating dead letter is due. The time that it spent in the previous queue counts.
fn end_of_cycle_backoff(record: &v1::ConsumedRecord, sent: Millis) -> Option<Millis> {
    let header = |name| number(record.header(name)??);
    header(failure::ROUNDS).filter(|rounds| *rounds >= CYCLE_ROUNDS)?;
    let doublings = header(failure::UNDELIVERED).unwrap_or(0).saturating_sub(CYCLE_ROUNDS);
    let backoff = (CYCLE_BACKOFF_MS << doublings.min(32)).min(MAX_CYCLE_BACKOFF_MS);
    Some(header(failure::TIMESTAMP)?.min(sent) + backoff)
}

/// The job that a record is for a group; `None` if it was redriven for another group.
#[must_use]
pub fn read_job(
    record: &v1::ConsumedRecord,
    (group, topic): (&str, &str),
    keep_ms: u64,
    now: Millis,
) -> Option<Job> {
    let header = |name: &str| record.header(name).flatten();
    let replayed_for = replayed_for(topic, header);
    if replayed_for.is_some_and(|of| of != group.as_bytes()) {
        return None;
    }
    let sent = u64::try_from(record.timestamp_ms).unwrap_or(now);
    let deliver_at = header(DELIVER_AT).map_or(Some(None), time);
    let expires = header(EXPIRES_AT).map_or(Some(None), time);
    let priority =
        header(PRIORITY).map_or(Some(0), number).map(|it| it.min(HIGHEST_PRIORITY.into()) as u8);
    // The record would be unprotected when it is due. With `keep_ms` 0 only retention counts.
    let is_too_late =
        keep_ms > 0 && deliver_at.flatten() > Some(sent.saturating_add(keep_ms).max(now));
    let due = deliver_at.flatten().filter(|_| !is_too_late).max(end_of_cycle_backoff(record, sent));
    let since = due.unwrap_or(1).max(sent);
    let job = Job {
        offset: record.offset,
        key: record.key.as_deref().map(hash_of_key),
        due,
        ..Job::default()
    };
    // A redriven job would die again, or be a repeat of itself.
    if replayed_for.is_some() {
        return Some(Job {
            timing: Timing::new(since, priority.or(Some(0)), Timing::NEVER),
            ..job
        });
    }
    let invalid = [
        (deliver_at.is_none(), Death::InvalidDeliverAt),
        (is_too_late, Death::DueTooLate),
        (expires.is_none(), Death::InvalidExpiresAt),
    ];
    Some(Job {
        id: header(JOB_ID).map(|id| (hash(id), sent)),
        timing: Timing::new(since, priority, expires.flatten().unwrap_or(0)),
        invalid: invalid.into_iter().find(|(applies, _)| *applies).map(|(_, death)| death),
        ..job
    })
}
