//! Kafka's topic options that have no effect here.
//!
//! Their values are validated, stored and described, because tools such as Terraform and Strimzi
//! compare what they set with what they read. A value that asks for behaviour which is missing here
//! is rejected.

use super::{ConfigError, OptionInfo, info, parse};

/// The longest value, as in Kafka: older versions of its protocol cannot return more.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;

const MAX_INT: i64 = i32::MAX as i64;

/// A Kafka topic option that has no effect.
#[derive(Clone, Copy, Debug)]
pub struct IgnoredOption {
    /// Name of the option.
    pub name: &'static str,
    /// Kafka's default.
    pub(super) default: &'static str,
    /// Whether Kafka 4 removed it. Such an option is described only if it is set.
    pub(super) is_removed: bool,
    values: Values,
    about: &'static str,
    /// The reason why only the default is accepted.
    unsupported: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
enum Values {
    Flag,
    /// The smallest and the largest value.
    Number(i64, i64),
    /// `*`, or a list of `PARTITION:NODE`.
    Replicas,
    /// A Kafka version, such as `2.8-IV1`.
    Version,
}

const FIXED_LEVEL: &str = "Has no effect: each codec has a fixed compression level.";
const UPLOADS: &str = "Has no effect: remote_object_bytes and remote_upload_interval_ms of the nodes \
                       decide when records are uploaded.";
const THROTTLED: &str = "Has no effect: reassignment_bytes_per_second throttles every replica that \
                         a reassignment adds.";

const fn option(
    name: &'static str,
    default: &'static str,
    values: Values,
    about: &'static str,
) -> IgnoredOption {
    IgnoredOption { name, default, is_removed: false, values, about, unsupported: None }
}

pub(super) const IGNORED_OPTIONS: &[IgnoredOption] = &[
    option("compression.gzip.level", "-1", Values::Number(-1, 9), FIXED_LEVEL),
    option("compression.lz4.level", "9", Values::Number(1, 17), FIXED_LEVEL),
    option("compression.zstd.level", "3", Values::Number(-131_072, 22), FIXED_LEVEL),
    option(
        "errors.deadletterqueue.group.enable",
        "false",
        Values::Flag,
        "Has no effect: any topic can be a dead-letter topic.",
    ),
    option(
        "file.delete.delay.ms",
        "60000",
        Values::Number(0, i64::MAX),
        "Has no effect: segment files are deleted without a delay.",
    ),
    option("follower.replication.throttled.replicas", "", Values::Replicas, THROTTLED),
    option("leader.replication.throttled.replicas", "", Values::Replicas, THROTTLED),
    option(
        "max.decompressed.message.bytes",
        "2147483639",
        Values::Number(1, MAX_INT),
        "Has no effect: topics have no limit of their own on the size of a decompressed record.",
    )
    .only_default("topics have no limit of their own on the size of a decompressed record"),
    option(
        "message.downconversion.enable",
        "true",
        Values::Flag,
        "Has no effect: records are never converted to an older format.",
    )
    .removed(),
    option(
        "message.format.version",
        "3.0-IV1",
        Values::Version,
        "Has no effect: records are always stored in format 2.",
    )
    .removed(),
    option(
        "message.timestamp.difference.max.ms",
        "9223372036854775807",
        Values::Number(0, i64::MAX),
        "Has no effect: message.timestamp.before.max.ms and message.timestamp.after.max.ms replace \
         it.",
    )
    .only_default("set message.timestamp.before.max.ms and message.timestamp.after.max.ms instead")
    .removed(),
    option("preallocate", "false", Values::Flag, "Has no effect: it tunes Kafka's segment files."),
    option("remote.copy.lag.bytes", "-1", Values::Number(-1, i64::MAX), UPLOADS),
    option("remote.copy.lag.ms", "0", Values::Number(-1, i64::MAX), UPLOADS),
    option(
        "segment.index.bytes",
        "10485760",
        Values::Number(4, MAX_INT),
        "Has no effect: an index grows with its segment.",
    ),
    option(
        "segment.jitter.ms",
        "0",
        Values::Number(0, i64::MAX),
        "Has no effect: segments roll without jitter.",
    ),
];

/// Finds a Kafka topic option that has no effect.
#[must_use]
pub fn ignored_option(name: &str) -> Option<&'static IgnoredOption> {
    IGNORED_OPTIONS.iter().find(|option| option.name == name)
}

impl IgnoredOption {
    const fn removed(self) -> Self {
        Self { is_removed: true, ..self }
    }

    const fn only_default(self, reason: &'static str) -> Self {
        Self { unsupported: Some(reason), ..self }
    }

    /// Whether a cluster that cannot store the option yet accepts and discards a value. It does so
    /// for the default, and for the throttles that Kafka's reassignment tool sets.
    pub(super) fn is_discardable(&self, text: &str) -> bool {
        matches!(self.values, Values::Replicas)
            || self.normalize(text).is_ok_and(|value| value == self.default)
    }

    /// Validates a value, and returns it in the form in which Kafka describes it.
    pub(super) fn normalize(&self, text: &str) -> Result<String, ConfigError> {
        let name = self.name;
        let value = match self.values {
            Values::Flag => Some(parse::<bool>(name, text)?.to_string()),
            Values::Number(least, most) => {
                let number = parse::<i64>(name, text)?;
                (least..=most).contains(&number).then(|| number.to_string())
            }
            Values::Replicas => replicas(text.trim()),
            Values::Version => version(text.trim()),
        };
        match (value, self.unsupported) {
            (Some(value), Some(reason)) if value != self.default => {
                Err(ConfigError::Unsupported { name, only: self.default, reason })
            }
            (Some(value), _) => Ok(value),
            (None, _) => {
                Err(ConfigError::BadValue { name, value: text.to_owned(), expected: self.takes() })
            }
        }
    }

    pub(super) fn info(&self) -> OptionInfo {
        OptionInfo {
            name: self.name,
            what: self.about,
            unit: if matches!(self.values, Values::Number(..)) {
                info::unit(self.name)
            } else {
                ""
            },
            default: Some(self.default.to_owned()),
            takes: self.takes(),
            dynamic: true,
        }
    }

    fn takes(&self) -> String {
        match self.values {
            _ if self.unsupported.is_some() => format!("only {}", self.default),
            Values::Flag => "true or false".to_owned(),
            Values::Number(least, most) => format!("{least} to {most}"),
            Values::Replicas => {
                format!("* or a list such as 0:1,0:2, of at most {MAX_VALUE_BYTES} bytes")
            }
            Values::Version => "a Kafka version, such as 2.8-IV1".to_owned(),
        }
    }
}

fn replicas(text: &str) -> Option<String> {
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    let is_replica = |item: &&str| {
        item.split_once(':').is_some_and(|(index, node)| is_number(index) && is_number(node))
    };
    if text.len() > MAX_VALUE_BYTES {
        return None;
    }
    let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    (text == "*" || items.iter().all(is_replica)).then(|| items.join(","))
}

fn version(text: &str) -> Option<String> {
    let (release, revision) = text.split_once("-IV").unwrap_or((text, "0"));
    let is_valid = text.len() <= MAX_VALUE_BYTES
        && release.split('.').chain([revision]).all(|part| part.parse::<u8>().is_ok());
    is_valid.then(|| text.to_owned())
}
