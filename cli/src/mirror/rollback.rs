//! `ottla mirror rollback`.

use super::{Named, section};
use futures::stream::{self, StreamExt as _};
use ottla_cli::output::count;
use ottla_client::{Admin, StartPosition, v1};
use serde_json::json;
use std::collections::BTreeMap;
use std::process::ExitCode;

const CONCURRENT_PARTITIONS: usize = 8;

/// Go back to the source after a promotion. Exits with 1 if a partition is incomplete.
///
/// Appends the records that followed the promotion to the source's topics, and moves its consumer
/// groups to the same records as here. Stop all clients first. It changes nothing here, and can be
/// repeated. Between Ottla clusters, use `reverse`.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror rollback old-kafka
  ottla mirror rollback old-kafka --topic created-later")]
pub(crate) struct Rollback {
    /// Roll back only this topic, which must exist at the source. Repeatable. Default: the promoted
    /// topics.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Append even if clients have written to the source since the promotion.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(args: &Rollback) -> anyhow::Result<ExitCode> {
    let Named { name, connection } = &args.mirror;
    let client = connection.client().await?;
    let (admin, mut topics, mut warnings) = (client.admin(), args.topics.clone(), Vec::new());
    let mirror = args.mirror.fetch(&admin, false).await?;
    if topics.is_empty() {
        let promoted = mirror.topics.iter().filter(|it| it.state() == v1::MirrorState::Promoted);
        topics.extend(promoted.map(|it| it.name.clone()));
        anyhow::ensure!(!topics.is_empty(), "mirror {name:?} has no promoted topics");
        let others = admin.list_topics().await?.into_iter().map(|it| it.name);
        let others = others.filter(|name| {
            !name.starts_with("__") && mirror.topics.iter().all(|it| it.name != *name)
        });
        warnings.extend(others.map(|name| {
            format!("topic `{name}`: create it at the source, and name it with --topic")
        }));
    }
    let queues = admin.list_share_groups().await?.into_iter();
    warnings.extend(queues.map(|it| format!("the position of queue {:?}", it.group)));
    let (mut offsets, mut requests) = (group_offsets(&admin, &topics).await?, Vec::new());
    for topic in topics {
        for partition in 0..admin.describe_topic(&topic).await?.topic.partitions.len() as u32 {
            let offsets = offsets.remove(&(topic.clone(), partition)).unwrap_or_default();
            requests.push(v1::RollBackMirrorRequest {
                name: name.clone(),
                topic: topic.clone(),
                partition,
                cursor: None,
                offsets,
                force: args.force,
            });
        }
    }
    let calls = stream::iter(requests.clone()).map(|request| admin.roll_back_mirror(request));
    let results: Vec<_> = calls.buffered(CONCURRENT_PARTITIONS).collect().await;
    let (mut records, mut commits, mut problems) = (0, 0, Vec::new());
    for (v1::RollBackMirrorRequest { topic, partition, offsets, .. }, result) in
        requests.into_iter().zip(results)
    {
        match result {
            Ok((appended, cursor)) => {
                (records, commits) = (records + appended, commits + offsets.len() as u64);
                if client.offset_of(&topic, partition, StartPosition::End).await? > cursor.offset {
                    problems.push(format!(
                        "{topic}-{partition} still receives records here: stop its producers"
                    ));
                }
            }
            Err(error) => problems.push(format!("{topic}-{partition}: {error}")),
        }
    }
    let text = || {
        format!(
            "appended {} and committed {} at the source{}{}",
            count(records, "record"),
            count(commits, "offset"),
            section("not rolled back", &warnings),
            section("problems", &problems)
        )
    };
    let json = || {
        json!({
            "records": records,
            "offsets": commits,
            "not_rolled_back": warnings,
            "problems": problems,
        })
    };
    connection.format.print(text, json)?;
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn group_offsets(
    admin: &Admin,
    topics: &[String],
) -> anyhow::Result<BTreeMap<(String, u32), Vec<v1::RollbackOffset>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for listed in admin.list_groups().await? {
        let group = &listed.group;
        for at in admin
            .describe_group(group)
            .await?
            .offsets
            .into_iter()
            .filter(|it| topics.contains(&it.topic))
        {
            anyhow::ensure!(
                listed.members == 0,
                "group {group:?} still has members here: stop them first"
            );
            let offset = v1::RollbackOffset {
                group: group.clone(),
                offset: at.offset,
                metadata: at.metadata,
            };
            all.entry((at.topic, at.partition)).or_default().push(offset);
        }
    }
    Ok(all)
}
