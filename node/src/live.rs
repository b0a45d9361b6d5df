//! Options that change at run time: values set in the metadata, for this node or for all,
//! override its own configuration. The parts that use them are told at once.
//!
//! Not its job: which options there are and their bounds (`records` of the metadata), and what
//! each does.

use crate::config::NodeConfig;
use crate::telemetry::LogLevels;
use ottla_broker::quotas::Quotas;
use ottla_commitlog::Shared;
use ottla_metadata::image::Image;
use ottla_metadata::records::{ClientQuotas, NodeOptions};
use ottla_proto::NodeId;
use ottla_replication::{Limits, Replicas};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The values in force of all options that can change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InForce {
    pub(crate) limits: Limits,
    pub(crate) hot_tail_bytes: usize,
    pub(crate) log_level: String,
    pub(crate) shutdown_timeout: Duration,
    pub(crate) client_quotas: ClientQuotas,
    pub(crate) num_partitions: u32,
    pub(crate) auto_create_topics: bool,
}

impl InForce {
    /// The values in force by an image of the metadata.
    pub(crate) fn of(config: &NodeConfig, image: &Image) -> Self {
        Self::with(config, &image.node_options(NodeId(config.node_id)))
    }

    fn with(config: &NodeConfig, set: &NodeOptions) -> Self {
        let ms = |set: Option<u64>, own: u64| Duration::from_millis(set.unwrap_or(own));
        let bytes = |set: Option<u64>, own: u32| {
            usize::try_from(set.unwrap_or(own.into())).unwrap_or(usize::MAX)
        };
        let limits = Limits {
            produce_bytes: bytes(
                set.max_in_flight_produce_bytes,
                config.max_in_flight_produce_bytes,
            ),
            replica_lag_max: ms(set.replica_lag_max_ms, config.replica_lag_max_ms),
            catch_up_bytes_per_second: set
                .catch_up_bytes_per_second
                .unwrap_or(config.catch_up_bytes_per_second),
            reassignment_bytes_per_second: set
                .reassignment_bytes_per_second
                .unwrap_or(config.reassignment_bytes_per_second),
            flush_check: ms(set.log_flush_check_ms, config.log_flush_check_ms),
            retention_check: ms(set.log_retention_check_ms, config.log_retention_check_ms),
            erasure_interval: Duration::from_millis(config.erasure_interval_ms),
            cleaner_backoff: ms(set.log_cleaner_backoff_ms, config.log_cleaner_backoff_ms),
            cleaner_bytes_per_second: set
                .log_cleaner_bytes_per_second
                .unwrap_or(config.log_cleaner_bytes_per_second),
            cleaner_key_map_bytes: bytes(
                set.log_cleaner_key_map_bytes,
                config.log_cleaner_key_map_bytes,
            ),
            disk_alert_free_bytes: set
                .disk_alert_free_bytes
                .unwrap_or(config.disk_alert_free_bytes),
            disk_refuse_free_bytes: set
                .disk_refuse_free_bytes
                .unwrap_or(config.disk_refuse_free_bytes),
            journal_bytes: config.journal_bytes,
            recovery_bytes: config.recovery_bytes,
            cleaner_threads: config.log_cleaner_threads as usize,
            catch_up_min_bytes_per_second: config.catch_up_min_bytes_per_second,
            disk_timeout: ms(set.disk_timeout_ms, config.disk_timeout_ms),
            deletion_grace: ms(set.deletion_grace_ms, config.deletion_grace_ms),
            election_wait: ms(set.election_wait_ms, config.election_wait_ms),
            scrub_interval: ms(set.scrub_interval_ms, config.scrub_interval_ms),
            scrub_bytes_per_second: set
                .scrub_bytes_per_second
                .unwrap_or(config.scrub_bytes_per_second),
            ..Limits::default()
        };
        let log_level = set.log_level.as_ref().map_or(&config.log_level[..], |l| l.as_str());
        Self {
            limits,
            hot_tail_bytes: bytes(set.hot_tail_bytes, config.hot_tail_bytes),
            log_level: log_level.to_owned(),
            shutdown_timeout: ms(set.shutdown_timeout_ms, config.shutdown_timeout_ms),
            client_quotas: set.client_quotas.as_ref().unwrap_or(&config.client_quotas).clone(),
            auto_create_topics: set.auto_create_topics.unwrap_or(config.auto_create_topics),
            num_partitions: set
                .num_partitions
                .and_then(|number| u32::try_from(number).ok())
                .unwrap_or(config.num_partitions),
        }
    }
}

/// The parts of the node that use these options.
pub(crate) struct Followers {
    pub(crate) replicas: Replicas,
    pub(crate) shared: Arc<Shared>,
    pub(crate) levels: LogLevels,
    pub(crate) quotas: Arc<Quotas>,
}

/// Applies changed options to their followers, starting from the values with which these were
/// started. Ends with the metadata.
pub(crate) async fn follow(
    config: NodeConfig,
    mut images: watch::Receiver<Arc<Image>>,
    mut told: InForce,
    followers: Followers,
) {
    let node = NodeId(config.node_id);
    let mut known = NodeOptions::default();
    loop {
        let set = images.borrow_and_update().node_options(node);
        let now = InForce::with(&config, &set);
        if now != told {
            followers.levels.set(&now.log_level);
            followers.shared.set_hot_tail(now.hot_tail_bytes);
            followers.replicas.set_limits(now.limits);
            followers.quotas.set(&now.client_quotas);
            told = now;
        }
        if set != known {
            tracing::info!(options = ?set.set_options(), "applied the options set in the metadata");
            known = set;
        }
        if images.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::records::{NodeDefault, NodeValue, node_options};
    use std::collections::BTreeSet;

    fn config() -> NodeConfig {
        let pairs = [
            ("node_id", "1"),
            ("cluster_id", "east"),
            ("data_dir", "d"),
            ("memory_limit_bytes", "4000000000"),
            ("voters", "1=127.0.0.1:7401"),
        ];
        let flags: Vec<_> = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        NodeConfig::load(None, &flags).expect("a good configuration")
    }

    /// Every option that is listed as one that changes at run time does change a value here,
    /// and each a value of its own.
    #[test]
    fn every_dynamic_option_is_followed() {
        let config = config();
        let own = InForce::of(&config, &Image::default());
        let mut seen = BTreeSet::from([format!("{own:?}")]);
        for option in node_options().filter(|option| option.dynamic) {
            let mut set = NodeOptions::default();
            let other = match (option.default, option.value) {
                (NodeDefault::Number(0), _) => "65536".to_owned(),
                (NodeDefault::Number(number), _) => (number + 1).to_string(),
                (NodeDefault::Flag(flag), _) => (!flag).to_string(),
                (_, NodeValue::ClientQuotas) => "*:request_rate=1".to_owned(),
                _ => "trace".to_owned(),
            };
            set.set(option.name, &other).expect("another than the default");
            let changed = seen.insert(format!("{:?}", InForce::with(&config, &set)));
            assert!(changed, "nobody follows {}", option.name);
        }
    }

    /// The default here is that of the part that uses the option.
    #[test]
    fn defaults_are_those_of_the_parts() {
        let InForce { limits, hot_tail_bytes, .. } = InForce::of(&config(), &Image::default());
        assert_eq!(limits, Limits::default());
        assert_eq!(hot_tail_bytes, ottla_commitlog::DEFAULT_HOT_TAIL_BYTES);
    }
}
