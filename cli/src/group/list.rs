//! `ottla group list`: all groups, and how far each is behind.

use super::lag::{self, GroupLag, or_more};
use super::state;
use crate::connection::Connection;
use futures::stream::{self, StreamExt};
use ottla_cli::failure::warn;
use ottla_cli::output::{self, Format, known, table};
use ottla_client::{Client, HostPort, Reached, v1};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Groups whose lag is asked for at the same time.
const GROUPS_AT_ONCE: usize = 16;

/// Longest wait for the lag of a group. Without an answer it is shown as unknown.
const PATIENCE: Duration = Duration::from_secs(2);

/// How often `--watch` looks again.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// List consumer groups with their lag and the age of their oldest unread record.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla group list
  ottla group list --watch
  ottla group list --format json \\
      | jq -r '.groups[] | select(.members == 0).group'")]
pub(crate) struct List {
    /// Refresh every two seconds.
    #[arg(long)]
    watch: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// A group, and its lag if that is known.
type Behind = (v1::ListedGroup, Option<GroupLag>);

pub(super) async fn run(args: &List) -> anyhow::Result<()> {
    let client = args.connection.client().await?;
    loop {
        let Reached { found, silent } = client.admin().reachable_groups().await?;
        let groups = behind(&client, found).await;
        match args.connection.format {
            Format::Json => {
                let mut json = with_lag(&groups);
                json["silent_nodes"] = json!(names(&silent));
                output::json(&json)?;
            }
            Format::Text => output::line(&text(&groups))?,
        }
        warn_of_silent(&silent, "groups", args.connection.format);
        if !args.watch {
            return Ok(());
        }
        sleep(WATCH_INTERVAL).await;
        output::again(args.connection.format)?;
    }
}

/// Nodes as they are written in JSON.
pub(crate) fn names(nodes: &[HostPort]) -> Vec<String> {
    nodes.iter().map(ToString::to_string).collect()
}

/// Says whose groups or queues are not shown.
pub(crate) fn warn_of_silent(nodes: &[HostPort], what: &str, format: Format) {
    if !nodes.is_empty() {
        let nodes = names(nodes).join(", ");
        warn(&format!("no list from {nodes}: {what} coordinated there are missing"), format);
    }
}

async fn behind(client: &Client, listed: Vec<v1::ListedGroup>) -> Vec<Behind> {
    let lag = |group: v1::ListedGroup| async move {
        let asked = async {
            let described = client.admin().describe_group(&group.group).await.ok()?;
            lag::total(&lag::rows(client, &described).await)
        };
        let lag = timeout(PATIENCE, asked).await.ok().flatten();
        (group, lag)
    };
    stream::iter(listed).map(lag).buffered(GROUPS_AT_ONCE).collect().await
}

fn text(groups: &[Behind]) -> String {
    let heading = ["GROUP", "STATE", "MEMBERS", "LAG", "LAG TIME"];
    let rows = groups.iter().map(|(group, lag)| {
        vec![
            group.group.clone(),
            state(group.state).to_owned(),
            group.members.to_string(),
            known(lag.map(|lag| format!("{}{}", lag.records, or_more(lag.is_partial)))),
            known(lag.map(|lag| format!("{:.1} s{}", lag.seconds, or_more(lag.is_partial)))),
        ]
    });
    let mut rows: Vec<_> = rows.collect();
    if groups.len() > 1 {
        let members: u32 = groups.iter().map(|(group, _)| group.members).sum();
        let records: u64 = groups.iter().filter_map(|(_, lag)| Some(lag.as_ref()?.records)).sum();
        let more = or_more(groups.iter().any(|(_, lag)| lag.is_none_or(|lag| lag.is_partial)));
        let total = ["total", "", &members.to_string(), &format!("{records}{more}")];
        rows.push(total.map(str::to_owned).to_vec());
    }
    table(&heading, rows)
}

fn with_lag(groups: &[Behind]) -> Value {
    let all: Vec<_> = groups.iter().map(|(group, _)| group.clone()).collect();
    let mut json = json(&all);
    for (index, (_, lag)) in groups.iter().enumerate() {
        json["groups"][index]["lag"] = json!(lag.map(|lag| lag.records));
        json["groups"][index]["lag_seconds"] = json!(lag.map(|lag| lag.seconds));
        json["groups"][index]["lag_is_partial"] = json!(lag.map(|lag| lag.is_partial));
    }
    json
}

pub(crate) fn json(groups: &[v1::ListedGroup]) -> Value {
    let group = |group: &v1::ListedGroup| json!({ "group": group.group, "state": state(group.state), "members": group.members });
    json!({ "groups": groups.iter().map(group).collect::<Vec<_>>() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_of_all_groups_is_added_up() {
        let group = |name: &str| v1::ListedGroup { group: name.to_owned(), state: 3, members: 2 };
        let lag = |records, is_partial| Some(GroupLag { records, seconds: 1.0, is_partial });
        let partial = [(group("a"), lag(7, true)), (group("c"), lag(1, false))];
        assert!(text(&partial).contains("7 or more  1.0 s or more\n"), "{}", text(&partial));
        assert!(text(&partial).ends_with("8 or more"));
        assert_eq!(with_lag(&partial)["groups"][0]["lag_is_partial"], true);
        let groups = [(group("a"), lag(7, false)), (group("b"), None), (group("c"), lag(1, false))];
        let text = text(&groups);
        assert!(text.contains("b      stable  2        -          -\n"), "{text}");
        assert!(text.ends_with("total          6        8 or more"), "{text}");
        assert_eq!(with_lag(&groups)["groups"][0]["lag"], 7);
    }
}
