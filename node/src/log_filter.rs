//! The filter for the option `log_level`.

use tracing_subscriber::EnvFilter;

/// The filter for the configured levels, without the noise of dependencies.
pub(crate) fn filter(levels: &str) -> anyhow::Result<EnvFilter> {
    // sled and the HTTP crates log a lot at `info`, and openraft warns at every heartbeat to a
    // dead peer. Our own log lines report the quorum's state.
    let moved: String = levels.split(',').flat_map(moved_targets).collect();
    let quiet = "sled=warn,h2=warn,hyper=warn,openraft=error";
    // At `trace`, ureq dumps requests and responses, with OAuth client secrets and tokens. This
    // names the exact module, so that no configured directive is more specific.
    let directives = format!("{moved}{levels},{quiet},ureq_proto::util=off");
    EnvFilter::try_new(&directives)
        .map_err(|error| anyhow::anyhow!("configuration option `log_level`: {error}"))
}

/// Modules of earlier releases, and where their log lines come from now.
const MOVED: &[(&str, &str)] = &[
    ("ottla_node::access", "ottla_broker::auth"),
    ("ottla_node::audit", "ottla_broker::audit"),
    ("ottla_node::console", "ottla_console"),
    ("ottla_node::kafka", "ottla_kafka_api"),
    ("ottla_node::limits", "ottla_broker::connection"),
    ("ottla_node::markers", "ottla_broker::transaction::markers"),
    ("ottla_node::services", "ottla_broker::group"),
    ("ottla_node::services", "ottla_grpc_api"),
    ("ottla_node::shares", "ottla_broker::forward"),
    ("ottla_node::shares", "ottla_broker::share"),
    ("ottla_node::transactions", "ottla_broker::forward"),
    ("ottla_coordinator::shard", "ottla_coordinator::runtime"),
    ("ottla_coordinator::share_shard", "ottla_coordinator::runtime"),
    ("ottla_coordinator::share_shard", "ottla_coordinator::share"),
    ("ottla_coordinator::share_writes", "ottla_coordinator::runtime"),
    ("ottla_coordinator::transaction_shard", "ottla_coordinator::runtime"),
];

/// The directives that keep an old filter working, each followed by a comma. They precede the
/// configured ones, which therefore win.
fn moved_targets(directive: &str) -> Vec<String> {
    let (target, level) = directive.split_once('=').unwrap_or((directive, "trace"));
    let targets = match target {
        "ottla_node" => vec!["ottla_broker", "ottla_console", "ottla_grpc_api", "ottla_kafka_api"],
        _ => MOVED.iter().filter(|(old, _)| target.starts_with(old)).map(|(_, new)| *new).collect(),
    };
    targets.into_iter().map(|target| format!("{target}={level},")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::records::NodeOptions;

    #[test]
    fn filters_of_earlier_releases_reach_the_moved_code() {
        let levels = "warn,ottla_node=debug,ottla_node::kafka=trace,ottla_console=error";
        let text = filter(levels).expect("a filter").to_string();
        let directives: Vec<_> = text.split(',').collect();
        for expected in ["ottla_node=debug", "ottla_broker=debug", "ottla_kafka_api=trace"] {
            assert!(directives.contains(&expected), "{expected} is not in {text}");
        }
        assert!(!text.contains("ottla_console=debug") && !text.contains("ottla_kafka_api=debug"));
    }

    #[test]
    fn http_bytes_are_never_logged() {
        for levels in ["trace", "ureq_proto=trace", "ureq_proto::util=trace"] {
            let text = filter(levels).expect("a filter").to_string();
            let dumps = text.split(',').filter(|it| it.starts_with("ureq_proto::util"));
            assert_eq!(dumps.collect::<Vec<_>>(), ["ureq_proto::util=off"], "{levels}");
        }
    }

    /// The metadata accepts no level that a node could not apply.
    #[test]
    fn whatever_the_metadata_takes_is_a_filter() {
        for levels in ["off", "error,a::b=trace", "info,ottla_node=debug,x1=off", ":=warn"] {
            let mut options = NodeOptions::default();
            options.set("log_level", levels).expect(levels);
            filter(levels).expect(levels);
        }
    }
}
