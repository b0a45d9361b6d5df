//! `ottla group describe`: a group's members, and how far it is in each partition.

use super::lag::{self, Row};
use super::{Named, state};
use ottla_cli::output::{count, known, printable, table};
use ottla_client::{Client, ClientError, v1};
use serde_json::{Value, json};

pub(super) async fn run(args: &Named) -> anyhow::Result<()> {
    let client = args.connection.client().await?;
    let group = client.admin().describe_group(&args.group).await?;
    let rows = lag::rows(&client, &group).await;
    args.connection.format.print(|| text(&group, &rows), || to_json(&group, &rows))?;
    Ok(())
}

/// A group with its members and its lag, as JSON.
pub(crate) async fn described(client: &Client, group: &str) -> Result<Value, ClientError> {
    let group = client.admin().describe_group(group).await?;
    let rows = lag::rows(client, &group).await;
    Ok(to_json(&group, &rows))
}

fn text(group: &v1::DescribeGroupResponse, rows: &[Row]) -> String {
    let members = count(group.members.len() as u64, "member");
    let behind = lag::total(rows).map_or_else(String::new, |total| {
        format!(", {}{} behind", count(total.records, "record"), lag::or_more(total.is_partial))
    });
    let head = format!(
        "group {}: {}, {members}{behind}\nepoch {}, assignor {}",
        printable(&group.group),
        state(group.state),
        group.epoch,
        group.assignor,
    );
    // A member is named by its number here: its id is long.
    let heading = ["MEMBER", "CLIENT ID", "HOST", "PARTITIONS", "INSTANCE", "PROTOCOL"];
    let members = group.members.iter().zip(1..).map(|(member, number)| {
        let partitions: usize = member.assigned.iter().map(|topic| topic.partitions.len()).sum();
        let host = Some(member.host.clone()).filter(|host| !host.is_empty());
        vec![
            number.to_string(),
            member.client_id.clone(),
            known(host),
            partitions.to_string(),
            known(member.instance_id.clone()),
            protocol(member).to_owned(),
        ]
    });
    let members =
        if group.members.is_empty() { String::new() } else { table(&heading, members) + "\n\n" };
    let number = |id: &String| group.members.iter().position(|member| member.member_id == *id);
    let heading = ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "LAG TIME", "MEMBER"];
    let lines = rows.iter().map(|row| {
        vec![
            row.topic.clone(),
            row.partition.to_string(),
            known(row.committed),
            known(row.end),
            known(row.lag.map(|(records, _)| records)),
            known(row.lag.map(|(_, seconds)| format!("{seconds:.1} s"))),
            known(row.member.as_ref().and_then(number).map(|index| index + 1)),
        ]
    });
    format!("{head}\n\n{members}{}", table(&heading, lines))
}

/// Returns the member's protocol, by its name in Kafka's `group.protocol`.
fn protocol(member: &v1::GroupMember) -> &'static str {
    if member.classic { "classic" } else { "consumer" }
}

fn to_json(group: &v1::DescribeGroupResponse, rows: &[Row]) -> Value {
    let member = |member: &v1::GroupMember| {
        let subscription = member.subscription.clone().unwrap_or_default();
        json!({
            "member": member.member_id,
            "instance": member.instance_id,
            "client_id": member.client_id,
            "host": member.host,
            "rack": member.rack,
            "epoch": member.member_epoch,
            "protocol": protocol(member),
            "topics": subscription.topics,
            "pattern": subscription.pattern,
        })
    };
    let row = |row: &Row| {
        json!({
            "topic": row.topic,
            "partition": row.partition,
            "committed": row.committed,
            "end": row.end,
            "lag": row.lag.map(|(records, _)| records),
            "lag_seconds": row.lag.map(|(_, seconds)| seconds),
            "member": row.member,
        })
    };
    json!({
        "group": group.group,
        "state": state(group.state),
        "epoch": group.epoch,
        "assignor": group.assignor,
        "members": group.members.iter().map(member).collect::<Vec<_>>(),
        "partitions": rows.iter().map(row).collect::<Vec<_>>(),
    })
}
