//! Kafka's group options, and what each of them is in Ottla.

use ottla_coordinator::share::GroupOptions as QueueConfig;
use ottla_metadata::records::GroupConfig;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason};
use std::collections::BTreeMap;

pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Where an option takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    SessionTimeout,
    HeartbeatInterval,
    Lease,
    MaxDeliveries,
    OffsetReset,
    DeadLetterTopic,
    /// Nowhere: it can be set only to Kafka's default or to the value that Ottla behaves by.
    /// Intervals and limits, which only tune Kafka, can be set to any number.
    Fixed {
        kafka: &'static str,
        ottla: &'static str,
        reason: &'static str,
    },
}

const fn fixed(kafka: &'static str, ottla: &'static str, reason: &'static str) -> Target {
    Target::Fixed { kafka, ottla, reason }
}

const fn streams(default: &'static str) -> Target {
    fixed(default, default, "the streams group protocol is not supported")
}

const IMMEDIATE: &str = "the coordinator computes every assignment immediately";

const SHARE_TIMERS: &str = "all share groups have the same session and heartbeat interval";

/// The options of Kafka 4.4, by name.
pub(super) const OPTIONS: &[(&str, Target)] = &[
    ("consumer.assignment.interval.ms", fixed("1000", "0", IMMEDIATE)),
    ("consumer.assignor.offload.enable", fixed("true", "false", IMMEDIATE)),
    (GroupConfig::HEARTBEAT_INTERVAL, Target::HeartbeatInterval),
    (GroupConfig::SESSION_TIMEOUT, Target::SessionTimeout),
    (
        "errors.deadletterqueue.copy.record.enable",
        fixed("false", "true", "a dead letter always contains its record"),
    ),
    (DEAD_LETTER_TOPIC, Target::DeadLetterTopic),
    ("share.assignment.interval.ms", fixed("1000", "0", IMMEDIATE)),
    ("share.assignor.offload.enable", fixed("true", "false", IMMEDIATE)),
    ("share.auto.offset.reset", Target::OffsetReset),
    ("share.delivery.count.limit", Target::MaxDeliveries),
    ("share.heartbeat.interval.ms", fixed("5000", "5000", SHARE_TIMERS)),
    (
        "share.isolation.level",
        fixed("read_uncommitted", "read_committed", "queues deliver only committed records"),
    ),
    (
        "share.partition.max.record.locks",
        fixed("2000", "2000", "all queues have the same limit on leased records"),
    ),
    ("share.record.lock.duration.ms", Target::Lease),
    ("share.renew.acknowledge.enable", fixed("true", "true", "a lease can always be renewed")),
    ("share.session.timeout.ms", fixed("45000", "60000", SHARE_TIMERS)),
    ("streams.acceptable.recovery.lag", streams("10000")),
    ("streams.assignment.interval.ms", streams("1000")),
    ("streams.assignor.name", streams("sticky")),
    ("streams.assignor.offload.enable", streams("true")),
    ("streams.heartbeat.interval.ms", streams("5000")),
    ("streams.initial.rebalance.delay.ms", streams("3000")),
    ("streams.num.standby.replicas", streams("0")),
    ("streams.num.warmup.replicas", streams("2")),
    ("streams.rack.aware.assignment.tags", streams("")),
    ("streams.session.timeout.ms", streams("45000")),
    ("streams.task.offset.interval.ms", streams("60000")),
];

impl Target {
    pub(super) fn is_consumer(self) -> bool {
        matches!(self, Self::SessionTimeout | Self::HeartbeatInterval)
    }

    pub(super) fn is_queue(self) -> bool {
        !self.is_consumer() && !matches!(self, Self::Fixed { .. })
    }
}

pub(super) struct Change {
    name: &'static str,
    pub(super) target: Target,
    /// `None` deletes the option.
    value: Option<String>,
}

/// Looks up the options' names. With `replace`, all other options are deleted.
pub(super) fn resolve(
    mut values: BTreeMap<String, Option<String>>,
    replace: bool,
) -> Result<Vec<Change>, ApiError> {
    let change = |&(name, target): &(&'static str, Target)| {
        let value = values.remove(name).or(replace.then_some(None))?;
        Some(Change { name, target, value })
    };
    let changes = OPTIONS.iter().filter_map(change).collect();
    match values.iter().find(|(_, value)| value.is_some()) {
        Some((name, _)) => Err(invalid(format!("unknown group option `{name}`"))),
        None => Ok(changes),
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Options {
    pub(super) consumer: GroupConfig,
    pub(super) queue: v1::ShareGroupOptions,
}

impl Options {
    pub(super) fn get(&self, target: Target) -> Option<String> {
        let number = |value: Option<u32>| value.map(|value| value.to_string());
        match target {
            Target::SessionTimeout => number(self.consumer.session_timeout_ms),
            Target::HeartbeatInterval => number(self.consumer.heartbeat_interval_ms),
            Target::Lease => number(self.queue.lease_ms),
            Target::MaxDeliveries => number(self.queue.max_deliveries),
            Target::OffsetReset => {
                Some(match (self.queue.begins_at_end?, self.queue.begin_within_ms()) {
                    (true, _) => "latest".to_owned(),
                    (false, 0) => "earliest".to_owned(),
                    (false, ms) => format_by_duration(ms),
                })
            }
            Target::DeadLetterTopic => self.queue.dead_letter_topic.clone(),
            Target::Fixed { ottla, .. } => Some(ottla.to_owned()),
        }
    }

    /// Parses and applies changes. The owners of the options check their ranges.
    pub(super) fn with(mut self, changes: &[Change]) -> Result<Self, ApiError> {
        for Change { name, target, value } in changes {
            let text = value.as_deref().map(str::trim);
            let reject = |why: &str| {
                invalid(format!("{name} cannot be `{}`: {why}", text.unwrap_or_default()))
            };
            let parse = |text: &str| {
                let number = text.parse::<u32>().ok().filter(|number| *number > 0);
                number.ok_or_else(|| reject("expected a positive integer"))
            };
            let number = || text.map(parse).transpose();
            match *target {
                Target::SessionTimeout => self.consumer.session_timeout_ms = number()?,
                Target::HeartbeatInterval => self.consumer.heartbeat_interval_ms = number()?,
                Target::Lease => self.queue.lease_ms = number()?,
                Target::MaxDeliveries => self.queue.max_deliveries = number()?,
                Target::OffsetReset => {
                    let expected =
                        "expected `earliest`, `latest` or a value like `by_duration:PT1H`";
                    let start =
                        text.map(|text| parse_offset_reset(text).ok_or_else(|| reject(expected)));
                    (self.queue.begins_at_end, self.queue.begin_within_ms) =
                        start.transpose()?.unzip();
                }
                Target::DeadLetterTopic => self.queue.dead_letter_topic.clone_from(value),
                Target::Fixed { kafka, ottla, reason } => {
                    let is_allowed = |text: &str| {
                        let is_tuning = !name.starts_with("streams.")
                            && [kafka, text].iter().all(|it| it.parse::<u32>().is_ok());
                        is_tuning || [kafka, ottla].iter().any(|one| one.eq_ignore_ascii_case(text))
                    };
                    if !text.is_none_or(is_allowed) {
                        return Err(reject(reason));
                    }
                }
            }
        }
        Ok(self)
    }
}

/// Validates a queue's new options. Returns those to send, and whether they replace all others.
/// Returns `None` if nothing changes, so that a consumer group gets no queue of the same name.
pub(super) fn queue_change(
    before: &v1::ShareGroupOptions,
    after: v1::ShareGroupOptions,
    changes: &[Change],
) -> Result<Option<(v1::ShareGroupOptions, bool)>, ApiError> {
    let config = QueueConfig::of(&after).map_err(invalid)?;
    if config.told() == *before {
        return Ok(None);
    }
    // A queue without options and topics disappears.
    if config == QueueConfig::default() {
        return Ok(Some((v1::ShareGroupOptions::default(), true)));
    }
    // Only a replacement can delete an option. A merge preserves concurrent changes to others.
    if changes.iter().any(|change| change.target.is_queue() && change.value.is_none()) {
        return Ok(Some((after, true)));
    }
    Ok(Some((Options::default().with(changes)?.queue, false)))
}

/// Returns `begins_at_end` and `begin_within_ms`.
fn parse_offset_reset(text: &str) -> Option<(bool, u64)> {
    if let "earliest" | "latest" = text {
        return Some((text == "latest", 0));
    }
    let text = text.strip_prefix("by_duration:")?.to_ascii_uppercase();
    let (rest, duration) = iso8601::parsers::parse_duration(text.as_bytes()).ok()?;
    let ms = u64::try_from(std::time::Duration::from(duration).as_millis()).ok()?;
    rest.is_empty().then_some((ms == 0, ms))
}

fn format_by_duration(ms: u64) -> String {
    match [(3_600_000, 'H'), (60_000, 'M'), (1_000, 'S')]
        .into_iter()
        .find(|it| ms.is_multiple_of(it.0))
    {
        Some((unit_ms, unit)) => format!("by_duration:PT{}{unit}", ms / unit_ms),
        None => format!("by_duration:PT{}.{:03}S", ms / 1_000, ms % 1_000),
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorReason::InvalidConfig, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(values: &[(&str, Option<&str>)], replace: bool) -> Result<Vec<Change>, ApiError> {
        let owned =
            |(name, value): &(&str, Option<&str>)| ((*name).to_owned(), value.map(String::from));
        resolve(values.iter().map(owned).collect(), replace)
    }

    fn set(name: &str, value: &str) -> Result<Options, ApiError> {
        Options::default().with(&changes(&[(name, Some(value))], false)?)
    }

    #[test]
    fn every_option_can_be_deleted_or_set_to_its_default() {
        for &(name, target) in OPTIONS {
            let default = match target {
                Target::SessionTimeout => "45000",
                Target::HeartbeatInterval => "5000",
                Target::Lease => "30000",
                Target::MaxDeliveries => "5",
                Target::OffsetReset => "latest",
                Target::DeadLetterTopic => "",
                Target::Fixed { kafka, .. } => kafka,
            };
            let options = set(name, default).unwrap();
            if target.is_consumer() || target.is_queue() {
                assert_eq!(options.get(target).as_deref(), Some(default), "{name}");
            }
            let deleted = options.with(&changes(&[(name, None)], false).unwrap());
            assert_eq!(deleted.unwrap(), Options::default(), "{name}");
        }
    }

    #[test]
    fn tuning_and_deleting_an_unknown_option_have_no_effect() {
        assert_eq!(set("share.session.timeout.ms", "50000").unwrap(), Options::default());
        assert!(changes(&[("unknown", None)], false).unwrap().is_empty());
    }

    #[test]
    fn a_start_by_duration_is_reported_in_its_largest_unit() {
        for (duration, reported) in [
            ("P2D", "by_duration:PT48H"),
            ("PT168H", "by_duration:PT168H"),
            ("pt1h30m", "by_duration:PT90M"),
            ("PT1.5S", "by_duration:PT1.500S"),
            ("PT0S", "latest"),
        ] {
            let options =
                set("share.auto.offset.reset", &format!("by_duration:{duration}")).unwrap();
            assert_eq!(options.get(Target::OffsetReset).unwrap(), reported);
        }
    }

    #[test]
    fn a_rejection_names_its_reason() {
        for (name, value, reason) in [
            ("session.timeout.ms", "9000", "unknown group option"),
            ("consumer.session.timeout.ms", "0", "positive integer"),
            ("share.auto.offset.reset", "by_duration:P1D2H", "by_duration:PT1H"),
            ("share.auto.offset.reset", "by_duration:-PT1H", "by_duration:PT1H"),
            ("share.renew.acknowledge.enable", "false", "always be renewed"),
            ("streams.num.standby.replicas", "1", "not supported"),
        ] {
            let error = set(name, value).unwrap_err();
            assert!(error.reason == ErrorReason::InvalidConfig && error.message.contains(reason));
        }
    }

    #[test]
    fn a_queue_changes_only_as_far_as_requested() {
        let change = |before: &v1::ShareGroupOptions, values: &[(&str, Option<&str>)], replace| {
            let changes = changes(values, replace).unwrap();
            let options = Options { queue: before.clone(), ..Options::default() };
            queue_change(before, options.with(&changes).unwrap().queue, &changes).unwrap()
        };
        let defaults = QueueConfig::default().told();
        assert_eq!(change(&defaults, &[("consumer.session.timeout.ms", Some("9000"))], true), None);

        let limit = [("share.delivery.count.limit", Some("3"))];
        let merged = v1::ShareGroupOptions { max_deliveries: Some(3), ..Default::default() };
        assert_eq!(change(&defaults, &limit, false), Some((merged, false)));

        let limited = v1::ShareGroupOptions { max_deliveries: Some(3), ..defaults };
        assert_eq!(change(&limited, &[], true), Some((v1::ShareGroupOptions::default(), true)));
        let ordered = v1::ShareGroupOptions { ordered: Some(true), ..limited };
        let (options, replace) = change(&ordered, &[], true).unwrap();
        assert_eq!((options.ordered, options.max_deliveries, replace), (Some(true), None, true));
    }
}
