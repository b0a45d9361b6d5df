//! `ottla bucket`: the object store of tiered storage.

use crate::connection::Connection;
use clap::Subcommand;
use ottla_cli::output::{count, list, printable, section, size, table, time};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Admin, v1};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// Inspect and verify tiered storage, or restore a cluster from its bucket.
#[derive(Subcommand)]
pub(crate) enum Command {
    Status(Status),
    Verify(Verify),
    Restore(Restore),
}

/// Show the local and remote size and the upload lag of tiered topics, and any problems.
///
/// LOCAL is the size of one replica. Exits with 0 in every state.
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

/// Restore a lost cluster from its bucket into this one.
///
/// Start new nodes with the lost cluster's bucket settings, and keep clients away until this has
/// finished. Records keep their offsets. Repeat the command if it is interrupted.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bucket restore --dry-run
  ottla bucket restore")]
pub(crate) struct Restore {
    /// Only report what would be restored.
    #[arg(long)]
    dry_run: bool,

    /// Restore even if the bucket's cluster was running a moment ago. It must never run again.
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status(args) => status(&args).await?,
        Command::Verify(args) => return verify(&args).await,
        Command::Restore(args) => restore(&args).await?,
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

async fn status(args: &Status) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let partitions = BTreeMap::from_iter(select(&admin, &args.topics).await?);
    let mut topics = BTreeMap::<String, Vec<_>>::new();
    for mut log in admin.describe_logs(&args.topics, None).await?.found {
        if let Some(tiering) = log.tiering.take() {
            topics.entry(log.topic.clone()).or_default().push((log, tiering));
        }
    }
    let (mut rows, mut entries, mut problems) = (vec![], vec![], node_problems(&admin).await);
    for (name, logs) in &topics {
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
        let silent =
            partitions.get(name).map_or(0, |all| u64::from(*all).saturating_sub(logs.len() as u64));
        problems.extend(
            (silent > 0)
                .then(|| format!("{name}: {} without a leader", count(silent, "partition"))),
        );
        let waiting = format!("{} s", lag_ms / 1000);
        rows.push(vec![
            name.clone(),
            size(local),
            size(remote),
            u64::to_string(&objects),
            size(lag),
            waiting,
            list(&keys),
        ]);
        let partitions = logs.iter().map(|(log, it)| {
            json!({
                "partition": log.partition,
                "log_start_offset": log.log_start_offset,
                "local_start_offset": it.local_start_offset,
                "remote_end_offset": it.remote_end_offset,
                "high_watermark": log.high_watermark,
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
            "keys": keys,
            "partitions": partitions.collect::<Vec<_>>(),
        }));
    }
    let text = || {
        let heading = ["TOPIC", "LOCAL", "REMOTE", "OBJECTS", "NOT UPLOADED", "WAITING", "KEYS"];
        let topics =
            if rows.is_empty() { "no tiered topics".to_owned() } else { table(&heading, rows) };
        topics + &section("problems", &problems)
    };
    Ok(args.connection.format.print(text, || json!({ "topics": entries, "problems": problems }))?)
}

async fn verify(args: &Verify) -> anyhow::Result<ExitCode> {
    let admin = args.connection.client().await?.admin();
    let (mut objects, mut bytes, mut problems) = (0, 0, Vec::new());
    let progress = Progress::new(Unit::Bytes, None, false);
    let topics = select(&admin, &args.topics).await?;
    anyhow::ensure!(!topics.is_empty(), "nothing was verified: this user can see no tiered topic");
    for (topic, partitions) in topics {
        for partition in 0..partitions {
            let mut resume = Some(0);
            while let Some(offset) = resume {
                let (topic, deep) = (topic.clone(), args.deep);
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
    drop(progress);
    let text = || {
        let (checked, found) = (count(objects, "object"), count(problems.len() as u64, "problem"));
        format!("checked {checked} ({}): {found}{}", size(bytes), section("problems", &problems))
    };
    let json = || json!({ "objects": objects, "bytes": bytes, "problems": problems });
    args.connection.format.print(text, json)?;
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn restore(args: &Restore) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    let request = v1::RestoreClusterRequest { validate_only: args.dry_run, force: args.force };
    let report = loop {
        let report = admin.restore_cluster(request).await?;
        if report.pending_partitions == 0 {
            break report;
        }
        let pending = count(report.pending_partitions.into(), "compacted partition");
        // The restore itself needs no permission to describe topics.
        let logs = admin.describe_logs(&[], None).await.unwrap_or_default().found;
        let errors = logs.iter().filter_map(|log| {
            let tiering = log.tiering.as_ref().filter(|it| !it.error.is_empty())?;
            let is_pending = log.high_watermark < tiering.remote_end_offset;
            is_pending.then(|| format!("{}-{}: {}", log.topic, log.partition, tiering.error))
        });
        let errors = section("problems", &errors.collect::<Vec<_>>());
        ottla_cli::failure::diagnose(&format!("downloading {pending}{errors}"));
    };
    let text = || {
        let counts = [
            (report.topics, "topic"),
            (report.users, "user"),
            (report.acls, "ACL"),
            (report.groups, "group"),
            (report.queues, "queue"),
        ];
        format!(
            "{} cluster {} as of {}: {} of records, {}\nrecords that were not uploaded by then are \
             lost, so a transaction may be incomplete{}",
            if args.dry_run { "would restore" } else { "restored" },
            printable(&report.source_cluster_id),
            time(report.catalog_time_ms),
            size(report.record_bytes),
            counts.map(|(number, what)| count(number.into(), what)).join(", "),
            section("not restored", &report.not_restored),
        )
    };
    let json = || {
        json!({
            "dry_run": args.dry_run,
            "source_cluster_id": report.source_cluster_id,
            "catalog_time_ms": report.catalog_time_ms,
            "record_bytes": report.record_bytes,
            "topics": report.topics,
            "users": report.users,
            "acls": report.acls,
            "groups": report.groups,
            "queues": report.queues,
            "not_restored": report.not_restored,
        })
    };
    Ok(args.connection.format.print(text, json)?)
}
