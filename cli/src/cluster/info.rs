//! `ottla cluster info`: nodes, controller and quorum, and which nodes are reachable from
//! here.

use super::{address_or_dash, members, node_json, state};
use crate::cluster::members::Quorum;
use crate::connection::Connection;
use crate::unconfirmed::{Shown, or_known};
use ottla_cli::output::{list, list_or_none, table};
use ottla_client::{Admin, Probe, v1};
use serde_json::{Value, json};
use std::time::Duration;

/// Longest wait for the leader of the metadata quorum once the rest is known.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(connection: &Connection) -> anyhow::Result<()> {
    let admin = connection.client().await?.admin();
    let format = connection.format;
    let Shown { what: info, is_confirmed } =
        or_known(Box::pin(admin.cluster_info()), Box::pin(admin.local_cluster_info()), format)
            .await?;
    let (nodes, quorum) = tokio::join!(admin.probe(info.nodes.clone()), quorum(&admin));
    let mut json = info_json(&info, &nodes, &quorum);
    json["confirmed"] = is_confirmed.into();
    Ok(format.print(|| info_text(&info, &nodes, &quorum), || json)?)
}

pub(super) async fn quorum(admin: &Admin) -> Quorum {
    match tokio::time::timeout(QUORUM_TIMEOUT, admin.describe_quorum()).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_elapsed) => Err(format!("no leader for {QUORUM_TIMEOUT:?}")),
    }
}

fn info_text(info: &v1::GetClusterInfoResponse, nodes: &[Probe], quorum: &Quorum) -> String {
    let header = info.header.clone().unwrap_or_default();
    let controller = match info.controller_id {
        Some(id) => format!("node {id} (term {})", info.controller_term),
        None => "none".to_owned(),
    };
    let mut text = format!(
        "cluster {}\ncontroller {controller}\nvoters {}\nlearners {}\nversion {} (node {})\n",
        header.cluster_id,
        list(&info.voters),
        list_or_none(&info.learners),
        info.version,
        header.node_id
    );
    let heading = ["NODE", "ADDRESS", "RACK", "STATE", "REACHABLE", "LEADERS", "REPLICAS"];
    let rows = nodes.iter().map(|Probe { node, answer }| {
        vec![
            node.node_id.to_string(),
            address_or_dash(node.endpoint.as_ref()),
            node.rack.clone().unwrap_or_else(|| "-".to_owned()),
            if node.draining {
                format!("{},draining", state(node))
            } else {
                state(node).to_owned()
            },
            if answer.is_ok() { "yes" } else { "no" }.to_owned(),
            node.leaders.to_string(),
            node.replicas.to_string(),
        ]
    });
    text.push_str(&table(&heading, rows));
    text.push('\n');
    let listeners = nodes.iter().flat_map(|Probe { node, .. }| {
        node.listeners.iter().map(|v1::Listener { name, grpc, kafka }| {
            let [grpc, kafka] = [grpc, kafka].map(|endpoint| address_or_dash(endpoint.as_ref()));
            vec![name.clone(), node.node_id.to_string(), grpc, kafka]
        })
    });
    let mut listeners: Vec<_> = listeners.collect();
    listeners.sort_by(|a, b| a[0].cmp(&b[0]));
    text.push_str(&table(&["LISTENER", "NODE", "GRPC", "KAFKA"], listeners));
    text.push('\n');
    text.push_str(&members::quorum_text(quorum));
    text
}

pub(super) fn info_json(
    info: &v1::GetClusterInfoResponse,
    nodes: &[Probe],
    quorum: &Quorum,
) -> Value {
    let header = info.header.clone().unwrap_or_default();
    json!({
        "cluster_id": header.cluster_id,
        "controller": info.controller_id,
        "controller_term": info.controller_term,
        "voters": info.voters,
        "learners": info.learners,
        "answered_by": header.node_id,
        "metadata_offset": header.metadata_offset,
        "version": info.version,
        "nodes": nodes.iter().map(node_json).collect::<Vec<_>>(),
        "quorum": members::quorum_json(quorum),
    })
}
