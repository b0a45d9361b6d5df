//! `ottla cluster clients`: the clients of all nodes, and their recent rejections.

use crate::connection::Connection;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, known, printable, table};
use ottla_client::v1;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// List connected clients, the weakest acks that they write with, and the requests that nodes rejected in the last 24 hours.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster clients
  ottla cluster clients --rejected
  ottla cluster clients billing --format json")]
pub(crate) struct Clients {
    /// Show only clients whose id, user, host, protocol, software or version contains this text.
    filter: Option<String>,
    /// Show only clients with rejections.
    #[arg(long)]
    rejected: bool,
    #[command(flatten)]
    connection: Connection,
}

/// One long name would widen every row.
const MAX_CELL_CHARS: usize = 60;

/// Client id, user, host, protocol, software and version.
type Identity = [String; 6];

/// A client's totals over all nodes.
#[derive(Default)]
struct Activity {
    nodes: BTreeSet<u64>,
    connections: u32,
    /// The first is the weakest.
    acks: BTreeSet<String>,
    rejections: Vec<v1::ClientRejection>,
}

pub(super) async fn run(args: &Clients) -> anyhow::Result<()> {
    let (responses, missing) = args.connection.client().await?.admin().list_clients().await?;
    let mut clients = merge(responses);
    let filter = args.filter.as_deref().unwrap_or_default();
    clients.retain(|identity, _| identity.iter().any(|it| it.contains(filter)));
    clients.retain(|_, activity| !args.rejected || !activity.rejections.is_empty());
    let missing = Vec::from_iter(missing.iter().map(ToString::to_string));
    if !missing.is_empty() {
        diagnose(&format!("ottla: the clients of {} are unknown", missing.join(", ")));
    }
    let json =
        || json!({ "clients": Vec::from_iter(clients.iter().map(json)), "missing_nodes": missing });
    Ok(args.connection.format.print(|| text(&clients), json)?)
}

fn merge(responses: Vec<v1::ListClientsResponse>) -> BTreeMap<Identity, Activity> {
    let mut all: BTreeMap<Identity, Activity> = BTreeMap::new();
    for v1::ListClientsResponse { header, clients } in responses {
        for it in clients {
            let identity =
                [it.client_id, it.user, it.host, it.protocol, it.software, it.software_version];
            let Activity { nodes, connections, acks, rejections } =
                all.entry(identity).or_default();
            acks.extend(Some(it.acks).filter(|it| !it.is_empty()));
            nodes.extend(header.as_ref().map(|it| it.node_id));
            *connections += it.connections;
            for new in it.rejections {
                match rejections
                    .iter_mut()
                    .find(|it| it.reason == new.reason && it.message == new.message)
                {
                    Some(same) => {
                        same.count += new.count;
                        same.last_at_ms = same.last_at_ms.max(new.last_at_ms);
                    }
                    None => rejections.push(new),
                }
            }
            rejections.sort_by_key(|it| -it.last_at_ms);
        }
    }
    all
}

fn text(clients: &BTreeMap<Identity, Activity>) -> String {
    let heading = [
        "CLIENT ID",
        "USER",
        "HOST",
        "PROTOCOL",
        "SOFTWARE",
        "VERSION",
        "NODES",
        "CONNECTIONS",
        "ACKS",
        "REJECTED",
    ];
    let (mut rows, mut details) = (Vec::new(), Vec::new());
    for (identity, Activity { nodes, connections, acks, rejections }) in clients {
        let names = identity.each_ref().map(|it| known((!it.is_empty()).then(|| printable(it))));
        if !rejections.is_empty() {
            let [client_id, user, host, ..] = &names;
            details.push(format!("\n{client_id} (user {user}, host {host}):"));
        }
        for v1::ClientRejection { reason, message, remedy, count, last_at_ms } in rejections {
            let (times, last) = (output::count(*count, "time"), output::time(*last_at_ms));
            details.push(format!(
                "  {reason}, {times}, last at {last}: {}\n    {remedy}",
                printable(message)
            ));
        }
        let names = names.map(|it| match it.char_indices().nth(MAX_CELL_CHARS) {
            Some((end, _)) => format!("{}…", &it[..end]),
            None => it,
        });
        let rejected: u64 = rejections.iter().map(|it| it.count).sum();
        rows.push(
            [
                &names[..],
                &[
                    output::list(nodes),
                    connections.to_string(),
                    known(acks.first()),
                    rejected.to_string(),
                ],
            ]
            .concat(),
        );
    }
    [vec![table(&heading, rows)], details].concat().join("\n")
}

fn json((identity, activity): (&Identity, &Activity)) -> Value {
    let [client_id, user, host, protocol, software, version] = identity;
    let rejection = |it: &v1::ClientRejection| {
        json!({
            "reason": it.reason,
            "message": it.message,
            "remedy": it.remedy,
            "count": it.count,
            "last_at_ms": it.last_at_ms,
        })
    };
    json!({
        "client_id": client_id,
        "user": user,
        "host": host,
        "protocol": protocol,
        "software": software,
        "software_version": version,
        "nodes": activity.nodes,
        "connections": activity.connections,
        "acks": activity.acks.first(),
        "rejections": Vec::from_iter(activity.rejections.iter().map(rejection)),
    })
}
