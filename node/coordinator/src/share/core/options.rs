//! How a share group treats its jobs.

use super::Millis;
use ottla_metadata::records::TopicConfig;
use ottla_proto::redrive::dead_letter_topic;
use ottla_proto::v1;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Limits and times of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueOptions {
    /// How long a worker has a job, unless it asks for more.
    pub lease_ms: u32,
    /// A job that was delivered so often without success is dead.
    pub max_deliveries: u16,
    /// Jobs that are leased at the same time.
    pub max_leased: usize,
    /// Ready jobs that are read ahead.
    pub max_waiting: usize,
    /// Jobs that wait for an earlier one with their key, and are read past to find other keys.
    pub max_behind: usize,
    /// Jobs that are read and not done, those that are due later among them. Behind that many the
    /// others wait in the log.
    pub max_open: usize,
    /// Pause before a job that failed is tried again. It doubles with each further delivery.
    pub first_pause_ms: u32,
    /// Longest of these pauses.
    pub longest_pause_ms: u32,
    /// A job with the id of another that was sent so shortly before is none. 0: ids say nothing.
    pub repeats_ms: u32,
    /// Jobs with the same key are worked on one after the other.
    pub is_ordered: bool,
    /// These three repeat the [`GroupOptions`]. The step is `None` without priorities.
    pub priority_step_ms: Option<u32>,
    pub ttl_ms: u64,
    pub keep_ms: u64,
}

impl Default for QueueOptions {
    /// Leases and deliveries as in Kafka, and the repeat window as in SQS.
    fn default() -> Self {
        Self {
            lease_ms: 30_000,
            max_deliveries: 5,
            max_leased: 2_000,
            max_waiting: 4_000,
            max_behind: 250_000,
            max_open: 2_000_000,
            first_pause_ms: 1_000,
            longest_pause_ms: 3_600_000,
            repeats_ms: 300_000,
            is_ordered: false,
            priority_step_ms: None,
            ttl_ms: 0,
            keep_ms: 0,
        }
    }
}

impl QueueOptions {
    /// The pause after so many deliveries.
    #[must_use]
    pub fn pause_ms(&self, deliveries: u16) -> Millis {
        let factor = 1_u64.checked_shl(u32::from(deliveries.saturating_sub(1))).unwrap_or(u64::MAX);
        let pause = u64::from(self.first_pause_ms).saturating_mul(factor);
        pause.min(self.longest_pause_ms.into())
    }
}

/// Where jobs go that nobody could do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum DeadLetters {
    /// Into a topic with the name of theirs, and `-dead` behind it.
    #[default]
    BesideTheirTopic,
    /// Into this topic.
    Into(Arc<str>),
    /// Nowhere.
    Dropped,
}

impl DeadLetters {
    /// A dead letter lasts as long as its job could have: in the queue, or in its topic.
    #[must_use]
    pub fn retention_ms(source: &TopicConfig, keep_ms: u64) -> u64 {
        let by_topic = u64::try_from(source.retention_ms).ok();
        by_topic.filter(|_| source.cleanup_policy.deletes()).unwrap_or(u64::MAX).max(keep_ms)
    }

    /// The topic for dead letters of this one.
    #[must_use]
    pub fn topic(&self, of: &str) -> Option<String> {
        match self {
            Self::BesideTheirTopic => Some(dead_letter_topic(of)),
            Self::Into(topic) => Some(topic.to_string()),
            Self::Dropped => None,
        }
    }
}

/// The most jobs that may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LengthLimit {
    pub jobs: usize,
    /// Writes are rejected at the limit. Otherwise the oldest jobs become dead letters.
    pub rejects: bool,
}

/// How a group treats its jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOptions {
    /// Limits and times of each partition.
    pub queue: QueueOptions,
    /// Jobs with a higher priority go first.
    pub has_priorities: bool,
    /// The waiting time that one level of priority outweighs.
    pub priority_step_ms: u32,
    /// How long a due job may wait; 0: forever.
    pub ttl_ms: u64,
    pub limit: Option<LengthLimit>,
    /// How long the group may be unused before it is deleted; 0: forever.
    pub idle_timeout_ms: u64,
    /// Where dead jobs go.
    pub dead_letters: DeadLetters,
    /// Retention leaves jobs that are not done until they are so old.
    pub keep_ms: u64,
    /// A topic's jobs count from when the group begins with it. Else all that are there do.
    pub begins_at_end: bool,
    /// Otherwise a topic starts at its first record that is at most this old; 0: any age.
    pub begin_within_ms: u64,
}

/// How long a lease may be: time for an answer, and a day.
pub const LEASES_MS: RangeInclusive<u32> = 1_000..=86_400_000;

/// How often a job may be delivered.
const DELIVERIES: RangeInclusive<u32> = 1..=1_000;

/// The default for a group with push: twelve attempts while the default backoff doubles, and then
/// one per hour for three days.
const PUSH_DELIVERIES: u32 = 84;

/// Longest pause before a job is tried again: a week.
const MAX_PAUSE_MS: u32 = 7 * 86_400_000;

/// Longest time within which ids are compared: an hour.
const MAX_REPEATS_MS: u32 = 3_600_000;

/// Jobs that are read ahead to find those with a high priority among them.
const AHEAD_FOR_PRIORITIES: usize = 1_000_000;

/// Longer than a job may be delayed: a year.
const KEEP_MS: u64 = 366 * 86_400_000;

const PRIORITY_STEP_MS: u32 = 60_000;

/// A limited queue reads that many jobs ahead to count them.
const MAX_LENGTH: u32 = 1_000_000;

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            queue: QueueOptions::default(),
            has_priorities: false,
            priority_step_ms: PRIORITY_STEP_MS,
            ttl_ms: 0,
            limit: None,
            idle_timeout_ms: 0,
            dead_letters: DeadLetters::default(),
            keep_ms: KEEP_MS,
            begins_at_end: false,
            begin_within_ms: 0,
        }
    }
}

impl GroupOptions {
    /// The options that somebody has set, and the defaults of all others.
    ///
    /// # Errors
    /// What is wrong with one, for people.
    pub fn of(set: &v1::ShareGroupOptions) -> Result<Self, String> {
        let within = |name: &str, value: u32, allowed: RangeInclusive<u32>| {
            let (least, most) = (allowed.start(), allowed.end());
            let why = || format!("{name} {value} is not between {least} and {most}");
            if allowed.contains(&value) { Ok(value) } else { Err(why()) }
        };
        let own = QueueOptions::default();
        let deliveries = set.max_deliveries.unwrap_or(own.max_deliveries.into());
        let deliveries = within("max_deliveries", deliveries, DELIVERIES)?;
        let first_pause_ms = set.first_pause_ms.unwrap_or(own.first_pause_ms);
        let longest_pause_ms = set.longest_pause_ms.unwrap_or(own.longest_pause_ms);
        let repeats_ms = set.repeat_window_ms.unwrap_or(own.repeats_ms);
        let queue = QueueOptions {
            lease_ms: within("lease_ms", set.lease_ms.unwrap_or(own.lease_ms), LEASES_MS)?,
            max_deliveries: u16::try_from(deliveries).unwrap_or(u16::MAX),
            first_pause_ms: within("first_pause_ms", first_pause_ms, 0..=MAX_PAUSE_MS)?,
            longest_pause_ms: within("longest_pause_ms", longest_pause_ms, 0..=MAX_PAUSE_MS)?,
            repeats_ms: within("repeat_window_ms", repeats_ms, 0..=MAX_REPEATS_MS)?,
            is_ordered: set.ordered.unwrap_or(false),
            ..own
        };
        let jobs = within("max_length", set.max_length(), 0..=MAX_LENGTH)? as usize;
        let overflow = v1::Overflow::try_from(set.overflow.unwrap_or(0));
        let rejects =
            overflow.map_err(|error| format!("overflow: {error}"))? != v1::Overflow::DeadLetter;
        let step_ms = set.priority_step_ms.unwrap_or(PRIORITY_STEP_MS);
        Ok(Self {
            queue,
            priority_step_ms: within("priority_step_ms", step_ms, 1..=MAX_PAUSE_MS)?,
            ttl_ms: set.ttl_ms(),
            limit: (jobs > 0).then_some(LengthLimit { jobs, rejects }),
            idle_timeout_ms: set.idle_timeout_ms(),
            has_priorities: set.priorities.unwrap_or(false),
            dead_letters: match set.dead_letter_topic.as_deref() {
                None => DeadLetters::BesideTheirTopic,
                Some("") => DeadLetters::Dropped,
                Some(topic) => DeadLetters::Into(topic.into()),
            },
            keep_ms: set.keep_ms.unwrap_or(KEEP_MS),
            begins_at_end: set.begins_at_end.unwrap_or(false),
            begin_within_ms: set.begin_within_ms(),
        })
    }

    /// Like [`Self::of`], with the defaults that depend on a push.
    ///
    /// # Errors
    /// An option is out of range.
    pub fn in_force(mut set: v1::ShareGroupOptions, has_push: bool) -> Result<Self, String> {
        set.max_deliveries = set.max_deliveries.or(has_push.then_some(PUSH_DELIVERIES));
        Self::of(&set)
    }

    /// All options, for people.
    #[must_use]
    pub fn told(&self) -> v1::ShareGroupOptions {
        v1::ShareGroupOptions {
            lease_ms: Some(self.queue.lease_ms),
            max_deliveries: Some(self.queue.max_deliveries.into()),
            first_pause_ms: Some(self.queue.first_pause_ms),
            longest_pause_ms: Some(self.queue.longest_pause_ms),
            ordered: Some(self.queue.is_ordered),
            priorities: Some(self.has_priorities),
            repeat_window_ms: Some(self.queue.repeats_ms),
            dead_letter_topic: match &self.dead_letters {
                DeadLetters::BesideTheirTopic => None,
                DeadLetters::Dropped => Some(String::new()),
                DeadLetters::Into(topic) => Some(topic.to_string()),
            },
            begins_at_end: Some(self.begins_at_end),
            begin_within_ms: Some(self.begin_within_ms),
            keep_ms: Some(self.keep_ms),
            ttl_ms: Some(self.ttl_ms),
            max_length: Some(self.limit.map_or(0, |limit| limit.jobs as u32)),
            overflow: Some(match self.limit {
                Some(LengthLimit { rejects: false, .. }) => v1::Overflow::DeadLetter.into(),
                _ => v1::Overflow::Reject.into(),
            }),
            idle_timeout_ms: Some(self.idle_timeout_ms),
            priority_step_ms: Some(self.priority_step_ms),
        }
    }

    /// Those of its queues.
    #[must_use]
    pub fn of_queues(&self) -> QueueOptions {
        let ahead = if self.has_priorities { AHEAD_FOR_PRIORITIES } else { 0 };
        let counted = self.limit.map_or(0, |limit| limit.jobs + 1);
        QueueOptions {
            max_waiting: self.queue.max_waiting.max(ahead).max(2 * counted),
            max_behind: self.queue.max_behind.max(counted),
            priority_step_ms: self.has_priorities.then_some(self.priority_step_ms),
            ttl_ms: self.ttl_ms,
            keep_ms: self.keep_ms,
            ..self.queue
        }
    }
}
