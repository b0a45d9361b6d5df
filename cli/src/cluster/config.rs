//! `ottla cluster config`: shows and changes options of the cluster and of nodes.

use crate::connection::Connection;
use clap::ArgAction;
use ottla_cli::output::{setting, table};
use ottla_client::{ConfigChange, v1};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};

/// Show cluster or node options, or change them at runtime.
///
/// Cluster options are the defaults for every node and topic. A value set on a node or topic takes
/// precedence, followed by the cluster value and then, for a node, its flags, environment and
/// configuration file. Options marked `restart` are read only from those last three sources, at
/// startup.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster config                                 # show cluster options
  ottla cluster config --node 2                        # show node options
  ottla cluster config --set replica_lag_max_ms=5000   # set for every node
  ottla cluster config --node 2 --set log_level=debug --unset replica_lag_max_ms
  ottla cluster config --set retention.ms=86400000     # set for every topic")]
pub(crate) struct Config {
    /// Show or change the options of this node instead of the cluster.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,

    /// Set an option. May be repeated; all changes are applied atomically.
    #[arg(long = "set", alias = "config", value_name = "KEY=VALUE", value_parser = ottla_cli::flags::key_value)]
    set: Vec<(String, String)>,

    /// Reset this option to its default. May be repeated.
    #[arg(long, value_name = "KEY", action = ArgAction::Append)]
    unset: Vec<String>,

    /// Validate the changes without applying them.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: Config) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let (node, format) = (args.node, args.connection.format);
    if args.set.is_empty() && args.unset.is_empty() {
        let options = admin.describe_config(node).await?;
        return Ok(format.print(|| shown_text(&options), || shown_json(node, &options))?);
    }
    let mut set = HashMap::new();
    for (name, value) in args.set {
        if set.insert(name.clone(), value).is_some() {
            anyhow::bail!("--set {name} is given twice");
        }
    }
    let change = ConfigChange { node, set, unset: args.unset, validate_only: args.dry_run };
    let options = admin.alter_config(change).await?;
    let text = || altered_text(node, &options, args.dry_run);
    Ok(format.print(text, || json!({ "node": node, "set": options }))?)
}

fn altered_text(node: Option<u64>, options: &BTreeMap<String, String>, dry_run: bool) -> String {
    let who = node.map_or_else(|| "the cluster".to_owned(), |node| format!("node {node}"));
    let what = if dry_run { "would be" } else { "are" };
    if options.is_empty() {
        return format!("no options {what} set on {who}");
    }
    let pairs: Vec<String> = options.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!("these options {what} set on {who}: {}", pairs.join(" "))
}

fn shown_text(options: &[v1::ConfigOption]) -> String {
    let rows = options.iter().map(|option| {
        let unset = if option.source() == v1::ConfigSource::Unspecified { "?" } else { "-" };
        let value = option.value.as_ref().map(|value| setting(&option.name, value));
        let note = if option.no_effect { " (no effect)" } else { "" };
        vec![
            option.name.clone(),
            source(option).to_owned(),
            if option.dynamic { "dynamic" } else { "restart" }.to_owned(),
            value.unwrap_or_else(|| unset.to_owned()) + note,
        ]
    });
    table(&["OPTION", "SOURCE", "CHANGES", "VALUE"], rows)
}

pub(super) fn shown_json(node: Option<u64>, options: &[v1::ConfigOption]) -> Value {
    let option = |option: &v1::ConfigOption| {
        let mut shown = json!({
            "value": option.value,
            "source": source(option),
            "dynamic": option.dynamic,
            "unit": option.unit,
            "takes": option.takes,
        });
        if option.no_effect {
            shown["no_effect"] = true.into();
        }
        (option.name.clone(), shown)
    };
    let options: serde_json::Map<String, Value> = options.iter().map(option).collect();
    json!({ "node": node, "options": options })
}

fn source(option: &v1::ConfigOption) -> &'static str {
    match option.source() {
        v1::ConfigSource::Default => "default",
        v1::ConfigSource::File => "file",
        v1::ConfigSource::Environment => "environment",
        v1::ConfigSource::Flag => "flag",
        v1::ConfigSource::Cluster => "cluster",
        v1::ConfigSource::Node => "node",
        // The node does not answer, and only it knows its configuration file.
        v1::ConfigSource::Unspecified => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_nobody_knows_is_shown_as_such() {
        let option = |name: &str, value: Option<&str>, source: v1::ConfigSource, dynamic| {
            let (name, value) = (name.to_owned(), value.map(str::to_owned));
            let (unit, takes) = ("ms".to_owned(), "1 to 9".to_owned());
            let source = source.into();
            v1::ConfigOption { name, value, source, dynamic, unit, takes, ..Default::default() }
        };
        let options = [
            option("a", Some("5"), v1::ConfigSource::Node, true),
            option("rack", None, v1::ConfigSource::Default, false),
            option("z", None, v1::ConfigSource::Unspecified, false),
        ];
        let text = shown_text(&options);
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "a       node     dynamic  5",
                "rack    default  restart  -",
                "z       unknown  restart  ?",
            ]
        );
        let json = shown_json(Some(2), &options);
        assert_eq!(json["node"], 2);
        assert_eq!(
            json["options"]["a"],
            json!({ "value": "5", "source": "node", "dynamic": true, "unit": "ms", "takes": "1 to 9" })
        );
        assert!(json["options"]["z"]["value"].is_null());
    }

    #[test]
    fn a_change_tells_what_is_set_then() {
        let set = BTreeMap::from([("a".to_owned(), "5".to_owned())]);
        assert_eq!(altered_text(Some(2), &set, false), "these options are set on node 2: a=5");
        let none = BTreeMap::new();
        assert_eq!(altered_text(None, &none, true), "no options would be set on the cluster");
    }
}
