//! `ottla bucket restore`.

use super::{check_objects, select};
use crate::connection::Connection;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{count, printable, section, size, time};
use ottla_client::{Admin, v1};
use serde_json::json;

/// Restore a lost cluster, or a single topic, from the bucket.
///
/// Start new nodes with the lost cluster's bucket settings, and keep clients away until this has
/// finished. Records keep their offsets. Repeat the command if it is interrupted.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bucket restore --dry-run
  ottla bucket restore
  ottla bucket restore --topic orders --as-of 2026-03-01T09:30Z --as orders-old")]
pub(crate) struct Restore {
    /// Only report what would be restored.
    #[arg(long)]
    dry_run: bool,

    /// Restore even if the bucket's cluster was running a moment ago. It must never run again.
    #[arg(long)]
    force: bool,
    /// Restore the last state before this time, such as 2026-03-01T09:30Z.
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    as_of: Option<i64>,
    /// Copy only this topic's records and options, into any cluster that can read the bucket.
    #[arg(long, conflicts_with = "force")]
    topic: Option<String>,
    /// Give the topic another name.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// Skip the final check of all objects, which takes one request for each.
    #[arg(long)]
    no_verify: bool,

    #[command(flatten)]
    connection: Connection,
}

fn timestamp(text: &str) -> Result<i64, &'static str> {
    ottla_input::moment(text).ok_or("expected a time such as 2026-03-01T09:30Z")
}

pub(super) async fn run(args: &Restore) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    match &args.topic {
        Some(name) => topic(args, &admin, name).await,
        None => cluster(args, &admin).await,
    }
}

async fn topic(args: &Restore, admin: &Admin, name: &str) -> anyhow::Result<()> {
    let new_name = args.new_name.as_deref().unwrap_or(name);
    let request = v1::RestoreBucketTopicRequest {
        topic: name.to_owned(),
        new_name: new_name.to_owned(),
        as_of_ms: args.as_of,
        validate_only: args.dry_run,
        partition: 0,
    };
    let report = admin.restore_bucket_topic(request).await?;
    let text = || {
        format!(
            "{} topic {new_name} with what was uploaded by {}: {} of records{}",
            if args.dry_run { "would restore" } else { "restored" },
            time(report.catalog_time_ms),
            size(report.record_bytes),
            section("not restored", &report.not_restored)
        )
    };
    let json = || {
        json!({
            "dry_run": args.dry_run,
            "topic": new_name,
            "catalog_time_ms": report.catalog_time_ms,
            "record_bytes": report.record_bytes,
            "not_restored": report.not_restored,
        })
    };
    Ok(args.connection.format.print(text, json)?)
}

/// Repeats the request until only damaged partitions are left to download.
async fn until_downloaded(
    admin: &Admin,
    mut request: v1::RestoreClusterRequest,
) -> anyhow::Result<v1::RestoreClusterResponse> {
    let mut errors = Vec::new();
    loop {
        let mut report = admin.restore_cluster(request).await?;
        if report.pending_partitions == 0 {
            return Ok(report);
        }
        if request.skip_pending {
            report.not_restored.extend(errors);
            return Ok(report);
        }
        // The restore itself needs no permission to describe topics.
        let logs = admin.describe_logs(&[], None).await.unwrap_or_default().found;
        errors = Vec::from_iter(logs.iter().filter_map(|log| {
            let tiering = log.tiering.as_ref().filter(|it| !it.error.is_empty())?;
            let is_pending = log.high_watermark < tiering.remote_end_offset;
            is_pending.then(|| format!("{}-{}: {}", log.topic, log.partition, tiering.error))
        }));
        let damaged = errors.iter().filter(|error| error.contains("delete-records")).count();
        request.skip_pending = damaged >= report.pending_partitions as usize;
        let pending = count(report.pending_partitions.into(), "compacted partition");
        diagnose(&format!("downloading {pending}{}", section("problems", &errors)));
    }
}

async fn cluster(args: &Restore, admin: &Admin) -> anyhow::Result<()> {
    let request = v1::RestoreClusterRequest {
        validate_only: args.dry_run,
        force: args.force,
        as_of_ms: args.as_of,
        skip_pending: false,
    };
    let mut report = until_downloaded(admin, request).await?;
    if !args.dry_run && !args.no_verify {
        let checked = async { check_objects(admin, select(admin, &[]).await?, false).await };
        match checked.await {
            Ok((.., problems)) => {
                let is_known =
                    |cause: &str| report.not_restored.iter().any(|it| it.ends_with(cause));
                let new = problems
                    .iter()
                    .filter(|it| !it.split_once(": ").is_some_and(|(_, cause)| is_known(cause)));
                let problems = Vec::from_iter(new.cloned());
                report.not_restored.extend(problems);
            }
            Err(error) => diagnose(&format!(
                "the objects were not checked, so run `ottla bucket verify`: {error:#}"
            )),
        }
    }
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
