//! Read-only broker options that Kafka's tools expect, derived from the node's own.

use super::Handler;
use super::configs::source;
use super::connection::MAX_REQUEST_BYTES;
use super::members::SESSION_TIMEOUT_MS;
use super::options::kind::{BOOLEAN, INT, LIST, SHORT, STRING};
use super::versions::KAFKA_RELEASE;
use ottla_broker::admin::DEFAULT_REPLICATION_FACTOR;
use ottla_broker::group::MAX_OFFSET_METADATA_BYTES;
use ottla_broker::group::classic::MAX_SESSION_MS;
use ottla_kafka::messages::Config;
use ottla_proto::{GROUPS_TOPIC, NodeId, TRANSACTIONS_TOPIC};

/// Kafka's name, the option that has the value, and the divisor for Kafka's unit.
const ALIASES: [(&str, &str, i64); 9] = [
    ("broker.heartbeat.interval.ms", "heartbeat_interval_ms", 1),
    ("broker.id", "node.id", 1),
    ("broker.session.timeout.ms", "session_timeout_ms", 1),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
    ("max.connections", "max_connections", 1),
    ("offsets.retention.minutes", "offsets_retention_ms", 60_000),
    ("transaction.max.timeout.ms", "transaction_max_timeout_ms", 1),
];

impl Handler {
    pub(super) fn derived_options(&self, node: NodeId, own: &[Config]) -> Vec<Config> {
        let mut all = vec![
            fixed("default.replication.factor", INT, DEFAULT_REPLICATION_FACTOR),
            fixed("delete.topic.enable", BOOLEAN, true),
            fixed("group.consumer.session.timeout.ms", INT, SESSION_TIMEOUT_MS),
            fixed("group.coordinator.rebalance.protocols", LIST, "classic,consumer,share"),
            fixed("group.max.session.timeout.ms", INT, MAX_SESSION_MS),
            fixed("group.min.session.timeout.ms", INT, 1),
            fixed("inter.broker.protocol.version", STRING, KAFKA_RELEASE),
            fixed("log.cleaner.enable", BOOLEAN, true),
            fixed("offset.metadata.max.bytes", INT, MAX_OFFSET_METADATA_BYTES),
            fixed("ottla.version", STRING, env!("CARGO_PKG_VERSION")),
            fixed("process.roles", LIST, "broker,controller"),
            fixed("socket.request.max.bytes", INT, MAX_REQUEST_BYTES),
        ];
        all.extend(ALIASES.into_iter().filter_map(|(name, of, divisor)| {
            let Config { value, config_source, .. } = own.iter().find(|it| it.name == of)?;
            // Rounds down, so that -1 (no limit) stays.
            let value =
                value.as_ref()?.parse::<i64>().ok()?.div_euclid(divisor).min(i32::MAX.into());
            Some(Config { config_source: *config_source, ..fixed(name, INT, value) })
        }));
        let catalog = self.broker.catalog();
        if let Some((_, host, port)) = catalog.node(node).and_then(|it| self.endpoint(it)) {
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            let listener = format!("{}://{host}:{port}", self.context.listener().to_uppercase());
            all.push(Config {
                config_source: source::FILE,
                ..fixed("advertised.listeners", STRING, listener)
            });
        }
        for (prefix, topic) in
            [("offsets.topic", GROUPS_TOPIC), ("transaction.state.log", TRANSACTIONS_TOPIC)]
        {
            let Some(topic) = catalog.topic(topic) else { continue };
            let replicas = catalog.partitions_of(topic.id).map(|(_, it)| it.replicas.len()).min();
            all.push(fixed(&format!("{prefix}.num.partitions"), INT, topic.partitions));
            all.extend(
                replicas.map(|it| fixed(&format!("{prefix}.replication.factor"), SHORT, it)),
            );
        }
        all
    }
}

fn fixed(name: &str, config_type: i8, value: impl std::fmt::Display) -> Config {
    Config {
        name: name.to_owned(),
        value: Some(value.to_string()),
        read_only: true,
        config_source: source::DEFAULT,
        config_type,
        ..Config::default()
    }
}
