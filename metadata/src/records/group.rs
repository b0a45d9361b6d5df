//! Records about the options of consumer groups.

use serde::{Deserialize, Serialize};

/// The options that are set for a consumer group. The group need not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfig {
    /// `consumer.session.timeout.ms`.
    pub session_timeout_ms: Option<u32>,
    /// `consumer.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: Option<u32>,
}

impl GroupConfig {
    /// Kafka's name of [`Self::session_timeout_ms`].
    pub const SESSION_TIMEOUT: &'static str = "consumer.session.timeout.ms";

    /// As for `group_session_timeout_ms`: at least twice the coordinator's lease.
    pub const SESSION_TIMEOUTS_MS: std::ops::RangeInclusive<u32> = 4_000..=1_800_000;

    /// Kafka's name of [`Self::heartbeat_interval_ms`].
    pub const HEARTBEAT_INTERVAL: &'static str = "consumer.heartbeat.interval.ms";
}

/// The options of a group changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfigChanged {
    /// The group's name.
    pub group: String,
    /// All options that are set now.
    pub config: GroupConfig,
}
