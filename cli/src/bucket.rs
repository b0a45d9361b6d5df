//! `ottla bucket`: the object store of tiered storage.

mod restore;

use crate::connection::Connection;
use clap::Subcommand;
use ottla_cli::output::{count, known, list, section, size, table, time};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Admin, v1};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

const RECOVERY_POINT_TIMEOUT: Duration = Duration::from_secs(10);

/// Inspect and verify tiered storage, or restore a cluster from its bucket.
#[derive(Subcommand)]
pub(crate) enum Command {
    Status(Status),
    Verify(Verify),
    /// Upload everything now, so that a restore loses nothing. Exits with 1 if something is missing.
    ///
    /// It waits for the uploads until --timeout. Stop the clients first.
    #[command(after_help = "\
Examples:
  ottla bucket flush --timeout 10m")]
    Flush(Connection),
    Restore(restore::Restore),
}

/// Show the local and remote size and the upload lag of tiered topics, and any problems.
///
/// LOCAL is the size of one replica. AT RISK counts the offsets that a restore would not return now.
/// Exits with 0 in every state.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bucket status
  ottla bucket status orders --format json | jq '.topics[0].partitions'")]
pub(crate) struct Status {
    /// Topics to show. Defaults to all tiered topics.
    topics: Vec<String>,

    #[command(flatten)]
    connection: Connection,
}

/// Check that the bucket has every object. Exits with 1 if one is missing or damaged.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bucket verify
  ottla bucket verify orders --deep")]
pub(crate) struct Verify {
    /// Topics to check. Defaults to all topics.
    topics: Vec<String>,

    /// Download and check every record, not only the index of each object.
    #[arg(long)]
    deep: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status(args) => status(&args).await?,
        Command::Verify(args) => return verify(&args).await,
        Command::Flush(connection) => return flush(&connection).await,
        Command::Restore(args) => restore::run(&args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The named topics, which must exist, or all. Each with its number of partitions.
async fn select(admin: &Admin, names: &[String]) -> anyhow::Result<Vec<(String, u32)>> {
    let all = admin.list_topics().await?;
    for name in names.iter().filter(|name| all.iter().all(|topic| topic.name != **name)) {
        admin.describe_topic(name).await?;
    }
    let selected = all.into_iter().filter(|topic| names.is_empty() || names.contains(&topic.name));
    Ok(selected.map(|topic| (topic.name, topic.partitions)).collect())
}

/// Why nodes cannot use the bucket. `ottla cluster health` reports those that do not respond.
async fn node_problems(admin: &Admin) -> Vec<String> {
    let nodes = match admin.local_cluster_info().await {
        Ok(info) => info.nodes,
        // A user may be allowed to describe only topics.
        Err(error) => return vec![format!("the nodes were not checked: {error}")],
    };
    let mut problems = Vec::new();
    for probe in admin.probe(nodes).await {
        let warnings = probe.answer.iter().flat_map(|info| &info.warnings);
        let own = warnings.filter_map(|text| text.strip_prefix("tiered storage: "));
        problems.extend(own.map(|text| format!("node {}: {text}", probe.node.node_id)));
    }
    problems
}

/// The logs of each tiered topic. A topic among `expected` is listed even if no leader responds.
async fn tiered_logs(
    admin: &Admin,
    names: &[String],
    mut expected: BTreeSet<&String>,
) -> anyhow::Result<BTreeMap<String, Vec<(v1::PartitionLog, v1::PartitionTiering)>>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    // This lookup finds no record, but succeeds only if the high watermark is current.
    for mut log in admin.describe_logs(names, Some(i64::MAX)).await?.found {
        expected.remove(&log.topic);
        if let Some(tiering) = log.tiering.take() {
            topics.entry(log.topic.clone()).or_default().push((log, tiering));
        }
    }
    for name in expected {
        let is_off =
            |it: &v1::TopicOption| it.name == "remote.storage.enable" && it.value == "false";
        if !admin.local_topic(name).await.is_ok_and(|topic| topic.options.iter().any(is_off)) {
            topics.insert(name.clone(), Vec::new());
        }
    }
    Ok(topics)
}

async fn status(args: &Status) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let partitions = BTreeMap::from_iter(select(&admin, &args.topics).await?);
    let topics = tiered_logs(&admin, &args.topics, partitions.keys().collect()).await?;
    let (mut rows, mut entries, mut problems) = (vec![], vec![], node_problems(&admin).await);
    let point = recovery_point(&admin, &mut problems).await;
    let restorable = point.iter().flat_map(|it| &it.partitions);
    let restorable = BTreeMap::from_iter(restorable.map(|it| ((&it.topic, it.partition), it)));
    for (name, logs) in &topics {
        let restorable = |log: &v1::PartitionLog| restorable.get(&(name, log.partition));
        let end = |log: &v1::PartitionLog| {
            point.as_ref().map(|_| restorable(log).map_or(0, |it| it.end_offset))
        };
        let at_risk = logs.iter().map(|(log, it)| {
            Some(
                log.high_watermark
                    .saturating_sub(end(log)?.min(it.remote_end_offset).max(log.log_start_offset)),
            )
        });
        let silent =
            partitions.get(name).map_or(0, |all| u64::from(*all).saturating_sub(logs.len() as u64));
        let unconfirmed = logs.iter().filter(|(log, _)| log.records_since.is_none()).count() as u64;
        let at_risk = at_risk.sum::<Option<u64>>().filter(|_| silent + unconfirmed == 0);
        let sum =
            |value: fn(&v1::PartitionTiering) -> u64| logs.iter().map(|it| value(&it.1)).sum();
        let local: u64 = logs.iter().map(|(log, _)| log.log_bytes).sum();
        let (remote, objects) = (sum(|it| it.remote_bytes), sum(|it| it.remote_objects));
        let lag_ms = logs.iter().map(|(_, it)| it.upload_lag_ms).max().unwrap_or(0);
        let lag: u64 = sum(|it| it.upload_lag_bytes);
        let stored = logs.iter().filter(|(_, it)| it.remote_objects > 0);
        let keys = stored.map(|(_, it)| if it.key_id.is_empty() { "none" } else { &it.key_id });
        let keys = BTreeSet::from_iter(keys);
        let failed = logs.iter().filter(|(_, it)| !it.error.is_empty());
        problems.extend(
            failed.take(3).map(|(log, it)| format!("{name}-{}: {}", log.partition, it.error)),
        );
        for (affected, missing) in [(silent, "a leader"), (unconfirmed, "a confirmed end offset")] {
            if affected > 0 {
                problems
                    .push(format!("{name}: {} without {missing}", count(affected, "partition")));
            }
        }
        let waiting = format!("{} s", lag_ms / 1000);
        rows.push(vec![
            name.clone(),
            size(local),
            size(remote),
            u64::to_string(&objects),
            known((silent == 0).then(|| size(lag))),
            known((silent == 0).then_some(waiting)),
            known(at_risk),
            list(&keys),
        ]);
        let partitions = logs.iter().map(|(log, it)| {
            json!({
                "partition": log.partition,
                "log_start_offset": log.log_start_offset,
                "local_start_offset": it.local_start_offset,
                "remote_end_offset": it.remote_end_offset,
                "high_watermark": log.high_watermark,
                "restorable_end_offset": end(log),
                "restorable_group_offsets": restorable(log).map(|it| &it.group_offsets),
                "error": (!it.error.is_empty()).then_some(&it.error),
            })
        });
        entries.push(json!({
            "topic": name,
            "local_bytes": local,
            "remote_bytes": remote,
            "remote_objects": objects,
            "upload_lag_bytes": lag,
            "upload_lag_ms": lag_ms,
            "offsets_at_risk": at_risk,
            "keys": keys,
            "partitions": partitions.collect::<Vec<_>>(),
        }));
    }
    let text = || {
        let heading =
            ["TOPIC", "LOCAL", "REMOTE", "OBJECTS", "NOT UPLOADED", "WAITING", "AT RISK", "KEYS"];
        let topics =
            if rows.is_empty() { "no tiered topics".to_owned() } else { table(&heading, rows) };
        topics
            + &point.as_ref().map(describe_point).unwrap_or_default()
            + &section("problems", &problems)
    };
    let point = point.as_ref().map(|it| {
        json!({
            "catalog_time_ms": it.catalog_time_ms,
            "earliest_time_ms": it.earliest_time_ms,
            "positions_time_ms": it.positions_time_ms,
            "queues": it.queues,
            "problems": it.problems,
        })
    });
    let json = || json!({ "topics": entries, "recovery_point": point, "problems": problems });
    Ok(args.connection.format.print(text, json)?)
}

/// The rest of the status must be shown even if the bucket does not respond.
async fn recovery_point(
    admin: &Admin,
    problems: &mut Vec<String>,
) -> Option<v1::DescribeRecoveryPointResponse> {
    if problems.iter().any(|problem| problem.contains("checking the bucket")) {
        return None;
    }
    match tokio::time::timeout(RECOVERY_POINT_TIMEOUT, admin.recovery_point()).await {
        Ok(Ok(point)) => return Some(point),
        // There is no bucket, or it has no catalog yet.
        Ok(Err(error)) if error.is(v1::ErrorReason::InvalidRequest) => {}
        Ok(Err(error)) => problems.push(format!("the recovery point is unknown: {error}")),
        Err(_) => problems.push("the recovery point is unknown: the bucket is slow".to_owned()),
    }
    None
}

fn describe_point(point: &v1::DescribeRecoveryPointResponse) -> String {
    let groups =
        BTreeSet::from_iter(point.partitions.iter().flat_map(|it| it.group_offsets.keys()));
    format!(
        "\n\nrecovery point  {} (earliest: {})\npositions       {} and {}, last stored {}{}",
        time(point.catalog_time_ms),
        time(point.earliest_time_ms),
        count(groups.len() as u64, "group"),
        count(point.queues.into(), "queue"),
        known(point.positions_time_ms.map(time)),
        section("a restore would lack", &point.problems),
    )
}

async fn flush(connection: &Connection) -> anyhow::Result<ExitCode> {
    let incomplete = connection.client().await?.admin().flush_bucket().await?;
    let text = || match incomplete.is_empty() {
        true => "the bucket has all positions, and all records of tiered topics".to_owned(),
        false => format!("the bucket is incomplete{}", section("missing", &incomplete)),
    };
    connection.format.print(text, || json!({ "incomplete": incomplete }))?;
    Ok(if incomplete.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the number and size of the objects, and the problems.
async fn check_objects(
    admin: &Admin,
    topics: Vec<(String, u32)>,
    deep: bool,
) -> anyhow::Result<(u64, u64, Vec<String>)> {
    let (mut objects, mut bytes, mut problems) = (0, 0, Vec::new());
    let progress = Progress::new(Unit::Bytes, None, false);
    for (topic, partitions) in topics {
        for partition in 0..partitions {
            let mut resume = Some(0);
            while let Some(offset) = resume {
                let request =
                    v1::VerifyBucketRequest { topic: topic.clone(), partition, offset, deep };
                let found = admin.verify_bucket(request).await?;
                (objects, bytes, resume) =
                    (objects + found.objects, bytes + found.bytes, found.resume_offset);
                problems
                    .extend(found.problems.iter().map(|it| format!("{topic}-{partition}, {it}")));
                progress.set(bytes);
            }
        }
    }
    Ok((objects, bytes, problems))
}

async fn verify(args: &Verify) -> anyhow::Result<ExitCode> {
    let admin = args.connection.client().await?.admin();
    let topics = select(&admin, &args.topics).await?;
    anyhow::ensure!(!topics.is_empty(), "nothing was verified: this user can see no tiered topic");
    let (objects, bytes, problems) = check_objects(&admin, topics, args.deep).await?;
    let text = || {
        let (checked, found) = (count(objects, "object"), count(problems.len() as u64, "problem"));
        format!("checked {checked} ({}): {found}{}", size(bytes), section("problems", &problems))
    };
    let json = || json!({ "objects": objects, "bytes": bytes, "problems": problems });
    args.connection.format.print(text, json)?;
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
