//! `ottla cluster features`: shows the feature level of the metadata, and raises it after all
//! nodes were upgraded.

use crate::connection::Connection;
use ottla_cli::output::table;
use ottla_client::{Probe, v1};
use ottla_proto::health::name_nodes;
use serde_json::{Value, json};

/// Show or raise the cluster's feature level, and show the levels each node supports.
///
/// New releases add metadata record types. The cluster writes them only after its feature level is
/// raised, which allows rolling upgrades. Raise the level once every node runs the new release:
/// afterwards, older releases cannot be part of the cluster.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster features
  ottla cluster features --upgrade        # to the latest level
  ottla cluster features --upgrade 2")]
pub(crate) struct Features {
    /// Raise the feature level to LEVEL, or to the latest if omitted. This cannot be undone.
    #[arg(long, value_name = "LEVEL", num_args = 0..=1, default_missing_value = "0")]
    upgrade: Option<u16>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Features) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    if let Some(level) = args.upgrade {
        let level = Some(u32::from(level)).filter(|level| *level > 0);
        let raised = admin.upgrade_features(level).await?;
        if level.is_none() {
            check_latest(raised.level, &admin.cluster_info().await?.nodes)?;
        }
        let now = if raised.changed { "is now" } else { "was already" };
        let text = || format!("the feature level {now} {}", raised.level);
        let json = || json!({ "feature_level": raised.level, "changed": raised.changed });
        return Ok(args.connection.format.print(text, json)?);
    }
    let info = admin.cluster_info().await?;
    let nodes = admin.probe(info.nodes.clone()).await;
    let json = || json(info.feature_level, &nodes);
    Ok(args.connection.format.print(|| text(info.feature_level, &nodes), json)?)
}

/// A controller that runs the old release considers its own level the latest.
fn check_latest(level: u32, nodes: &[v1::ClusterNode]) -> anyhow::Result<()> {
    let latest = nodes.iter().map(|node| node.max_feature_level).max().unwrap_or(level);
    let older = nodes.iter().filter(|node| node.max_feature_level < latest);
    let older = name_nodes("upgrade first", &Vec::from_iter(older.map(|node| node.node_id)));
    match older.filter(|_| level < latest) {
        Some(older) => anyhow::bail!("the feature level is {level}, not {latest}; {older}"),
        None => Ok(()),
    }
}

fn version(probe: &Probe) -> Option<&str> {
    probe.answer.as_ref().ok().map(|info| info.version.as_str())
}

/// The levels that a node's release supports; `None` if it never registered.
fn supported(node: &v1::ClusterNode) -> Option<(u32, u32)> {
    Some((node.min_feature_level, node.max_feature_level)).filter(|(_, max)| *max > 0)
}

fn text(finalised: u32, nodes: &[Probe]) -> String {
    let heading = ["NODE", "SUPPORTS", "VERSION"];
    let rows = nodes.iter().map(|probe| {
        let range = supported(&probe.node);
        vec![
            probe.node.node_id.to_string(),
            range.map_or_else(|| "-".to_owned(), |(min, max)| format!("{min} to {max}")),
            version(probe).unwrap_or("-").to_owned(),
        ]
    });
    let mut text = format!("feature level {finalised}\n{}", table(&heading, rows));
    if let Some(level) = upgrade(finalised, nodes) {
        text.push_str(&format!(
            "\nevery node supports level {level}: `ottla cluster features --upgrade {level}`"
        ));
    }
    text
}

/// A higher level that every node supports, if there is one.
fn upgrade(finalised: u32, nodes: &[Probe]) -> Option<u32> {
    let newest = nodes.iter().map(|probe| probe.node.max_feature_level).min()?;
    Some(newest).filter(|newest| *newest > finalised)
}

pub(super) fn json(finalised: u32, nodes: &[Probe]) -> Value {
    let node = |probe: &Probe| {
        let range = supported(&probe.node);
        json!({
            "node": probe.node.node_id,
            "min_feature_level": range.map(|(min, _)| min),
            "max_feature_level": range.map(|(_, max)| max),
            "version": version(probe),
        })
    };
    json!({
        "feature_level": finalised,
        "possible_upgrade": upgrade(finalised, nodes),
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(node_id: u64, max_feature_level: u32) -> Probe {
        let min_feature_level = max_feature_level.min(1);
        let node = v1::ClusterNode {
            node_id,
            min_feature_level,
            max_feature_level,
            ..v1::ClusterNode::default()
        };
        let version = "9.9".to_owned();
        let answer =
            v1::GetClusterInfoResponse { version, ..v1::GetClusterInfoResponse::default() };
        Probe { node, answer: Ok(answer) }
    }

    #[test]
    fn an_upgrade_to_the_latest_level_fails_while_releases_differ() {
        let nodes = [probe(1, 6), probe(2, 5), probe(3, 5)].map(|probe| probe.node);
        let error = check_latest(5, &nodes).unwrap_err().to_string();
        assert_eq!(error, "the feature level is 5, not 6; upgrade first: node 2, node 3");
        assert!(check_latest(5, &nodes[1..]).is_ok());
    }

    /// An upgrade is offered once every node supports it, including nodes that are down.
    #[test]
    fn an_upgrade_is_offered_when_it_is_possible() {
        let mut nodes = vec![probe(1, 3), probe(2, 1)];
        let shown = text(1, &nodes);
        let rows: Vec<Vec<&str>> =
            shown.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[0], ["feature", "level", "1"]);
        assert_eq!(rows[2], ["1", "1", "to", "3", "9.9"]);
        assert_eq!((rows.len(), json(1, &nodes)["possible_upgrade"].as_u64()), (4, None));
        nodes[1] = probe(2, 2);
        assert!(text(1, &nodes).ends_with("--upgrade 2`"), "{}", text(1, &nodes));
        assert_eq!(json(1, &nodes)["possible_upgrade"], 2);
        assert_eq!(upgrade(2, &nodes), None);
        nodes.push(probe(3, 0));
        assert_eq!(upgrade(1, &nodes), None, "nobody knows what node 3 supports");
        assert_eq!(json(1, &nodes)["nodes"][2]["min_feature_level"], Value::Null);
    }
}
