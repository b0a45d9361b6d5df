//! Types of option values, with their textual and serialised forms.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A value with a textual form. `Display` writes what [`parse`](Self::parse) reads.
pub(super) trait OptionValue: Sized + fmt::Display {
    /// Parses the textual form.
    ///
    /// # Errors
    /// Description of the valid values.
    fn parse(text: &str) -> Result<Self, &'static str>;
}

/// The description of valid numbers.
pub(super) const A_WHOLE_NUMBER: &str = "a whole number";

macro_rules! whole_numbers {
    ($($type:ty),*) => {
        $(impl OptionValue for $type {
            fn parse(text: &str) -> Result<Self, &'static str> {
                text.parse().map_err(|_| A_WHOLE_NUMBER)
            }
        })*
    };
}

whole_numbers!(u32, u64, i64);

impl OptionValue for bool {
    fn parse(text: &str) -> Result<Self, &'static str> {
        text.to_ascii_lowercase().parse().map_err(|_| "true or false")
    }
}

/// Generates the textual form of an enum: a word for each value.
macro_rules! words {
    ($type:ident, $expected:literal, $($value:ident = $word:literal),*) => {
        impl $type {
            /// The textual form.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$value => $word),*
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl OptionValue for $type {
            fn parse(text: &str) -> Result<Self, &'static str> {
                match text {
                    $($word => Ok(Self::$value),)*
                    _ => Err($expected),
                }
            }
        }
    };
}

/// Where a record is when an acks=all write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// On stable storage of every in-sync replica.
    #[default]
    Disk,
    /// In the page cache of every in-sync replica, as in Kafka.
    Memory,
}

words!(Durability, "disk or memory", Disk = "disk", Memory = "memory");

/// How keys or values are checked against the schema registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SchemaValidation {
    None,
    Id,
    Full,
    Json,
}

words!(
    SchemaValidation,
    "none, id, full or json",
    None = "none",
    Id = "id",
    Full = "full",
    Json = "json"
);

/// What happens to a batch that violates a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ViolationAction {
    Reject,
    Count,
}

words!(ViolationAction, "reject or count", Reject = "reject", Count = "count");

/// The clock that sets the timestamps of a topic's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Hash, Serialize, Deserialize)]
pub enum TimestampType {
    /// The producer's clock.
    #[default]
    CreateTime,
    /// The leader's clock, at the append.
    LogAppendTime,
}

words!(
    TimestampType,
    "CreateTime or LogAppendTime",
    CreateTime = "CreateTime",
    LogAppendTime = "LogAppendTime"
);

/// How a topic's records are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CompressionType {
    /// As the producer has compressed them.
    #[default]
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

words!(
    CompressionType,
    "producer, uncompressed, gzip, snappy, lz4 or zstd",
    Producer = "producer",
    Uncompressed = "uncompressed",
    Gzip = "gzip",
    Snappy = "snappy",
    Lz4 = "lz4",
    Zstd = "zstd"
);

/// What happens to old records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Hash, Serialize, Deserialize)]
pub enum CleanupPolicy {
    /// They are all kept.
    #[serde(rename = "keep")]
    Keep,
    /// They are deleted by age and size.
    #[default]
    #[serde(rename = "delete")]
    Delete,
    /// Only the latest record of each key is kept.
    #[serde(rename = "compact")]
    Compact,
    /// Both policies apply.
    #[serde(rename = "compact,delete")]
    CompactDelete,
}

impl CleanupPolicy {
    /// The textual form.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Keep => "",
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::CompactDelete => "compact,delete",
        }
    }

    /// Whether retention by time and size applies.
    #[must_use]
    pub fn deletes(self) -> bool {
        matches!(self, Self::Delete | Self::CompactDelete)
    }

    /// Whether only the latest record of each key is kept.
    #[must_use]
    pub fn compacts(self) -> bool {
        matches!(self, Self::Compact | Self::CompactDelete)
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl OptionValue for CleanupPolicy {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let parts: Vec<&str> = text.split(',').map(str::trim).collect();
        match parts[..] {
            [""] => Ok(Self::Keep),
            ["delete"] => Ok(Self::Delete),
            ["compact"] => Ok(Self::Compact),
            ["compact", "delete"] | ["delete", "compact"] => Ok(Self::CompactDelete),
            _ => Err("delete, compact, both with a comma, or an empty value"),
        }
    }
}

/// A ratio from 0 to 1, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Ratio(u16);

impl Ratio {
    /// The ratio 1.
    pub const WHOLE: Self = Self(1000);

    /// A ratio in thousandths, at most 1000.
    #[must_use]
    pub const fn from_permille(permille: u16) -> Self {
        Self(permille)
    }

    /// The ratio in thousandths.
    #[must_use]
    pub const fn permille(self) -> u16 {
        self.0
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:03}", self.0 % 1000);
        match digits.trim_end_matches('0') {
            "" => write!(f, "{}", self.0 / 1000),
            part => write!(f, "{}.{part}", self.0 / 1000),
        }
    }
}

impl OptionValue for Ratio {
    /// Refuses more than three decimals: the stored value would differ from the given one.
    fn parse(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "0 to 1, with at most three decimals";
        let (whole, part) = text.split_once('.').unwrap_or((text, ""));
        let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if whole.len() != 1 || part.len() > 3 || !digits(whole) || !digits(part) {
            return Err(EXPECTED);
        }
        let permille = format!("{whole}{part:0<3}").parse().map_err(|_| EXPECTED)?;
        if permille > 1000 { Err(EXPECTED) } else { Ok(Self(permille)) }
    }
}

/// Filter for a node's log lines: a level, or targets with levels, separated by commas. A
/// subset of `tracing`'s filter directives that can be checked without that crate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFilter(String);

impl LogFilter {
    /// Description of valid filters.
    pub const EXPECTED: &str = "error, warn, info, debug, trace or off, or such for single \
                                targets, as in info,ottla_replication=debug";

    /// Longest filter, in bytes: enough for dozens of targets.
    pub const MAX_BYTES: usize = 1024;

    /// The textual form.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl OptionValue for LogFilter {
    fn parse(text: &str) -> Result<Self, &'static str> {
        const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
        let named = |target: &str| {
            let letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':');
            !target.is_empty() && target.bytes().all(letter)
        };
        let level =
            |text: &str| LEVELS.into_iter().find(|level| text.trim().eq_ignore_ascii_case(level));
        let directive = |part: &str| match part.split_once('=') {
            Some((target, of)) => Some(format!(
                "{}={}",
                Some(target.trim()).filter(|target| named(target))?,
                level(of)?
            )),
            None => level(part).map(str::to_owned),
        };
        let directives: Option<Vec<String>> = text.split(',').map(directive).collect();
        let filter = directives.filter(|_| text.len() <= Self::MAX_BYTES);
        filter.map(|directives| Self(directives.join(","))).ok_or(Self::EXPECTED)
    }
}
