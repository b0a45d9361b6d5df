//! `ottla topic alter`: sets and unsets options and adds partitions, while the topic is in
//! use.

use super::{to_json, warn_no_effect};
use crate::connection::Connection;
use crate::consent::Consent;
use crate::moves;
use ottla_cli::flags::{each_once, key_value};
use ottla_cli::output::{Format, count, setting};
use ottla_client::v1::start_moves_request::{Goal, ReplicationFactor};
use ottla_client::{Admin, Grown, TopicChange, v1};
use serde_json::json;
use std::collections::BTreeMap;

/// Change a topic's options, partition count or replication factor.
#[derive(clap::Args)]
#[command(
    group = clap::ArgGroup::new("change").required(true).multiple(true),
    after_help = "\
Examples:
  ottla topic alter orders --config retention.ms=3600000
  ottla topic alter orders --config cleanup.policy=compact
  ottla topic alter orders --delete-config retention.ms
  ottla topic alter orders --partitions 12
  ottla topic alter orders --replication-factor 3"
)]
pub(crate) struct Alter {
    /// Topic name.
    name: String,

    /// Set a topic option. May be repeated.
    #[arg(long = "config", alias = "set", value_name = "KEY=VALUE", value_parser = key_value, group = "change")]
    configs: Vec<(String, String)>,

    /// Reset this option to its default. May be repeated.
    #[arg(long = "delete-config", alias = "unset", value_name = "KEY", group = "change")]
    delete_configs: Vec<String>,

    /// New total number of partitions, which can only increase. Adding partitions changes which
    /// partition a key maps to.
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..),
        group = "change",
        conflicts_with_all = ["configs", "delete_configs"]
    )]
    partitions: Option<u32>,

    /// New number of replicas per partition. Waits until the replicas are in sync. If interrupted,
    /// the change continues; `ottla topic reassign TOPIC --cancel` ends it.
    #[arg(
        long,
        value_name = "R",
        value_parser = clap::value_parser!(u32).range(1..),
        group = "change",
        conflicts_with_all = ["configs", "delete_configs", "partitions"]
    )]
    replication_factor: Option<u32>,

    /// Open a topic to clients although its restore is unfinished. The missing records and group
    /// offsets cannot be restored into it afterwards, and it keeps the options that it has now.
    #[arg(long, group = "change", conflicts_with_all = ["configs", "delete_configs", "partitions", "replication_factor", "dry_run"])]
    abandon_restore: bool,

    /// Validate the changes, and show the old values and the affected records, without applying them.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(admin: &Admin, args: Alter, format: Format) -> anyhow::Result<()> {
    if args.abandon_restore {
        let mut topic = admin.describe_topic(&args.name).await?.topic;
        anyhow::ensure!(
            topic.restore.take().is_some(),
            "topic {} is not being restored",
            args.name
        );
        admin.finish_restore(vec![topic.topic_id.clone()]).await?;
        return Ok(format.print(
            || format!("abandoned the restore; {}", altered(&topic, false)),
            || to_json(&topic),
        )?);
    }
    if let Some(partitions) = args.partitions {
        return grow(admin, &args, partitions).await;
    }
    if let Some(replicas) = args.replication_factor {
        return replicate(admin, &args, replicas).await;
    }
    let change = TopicChange {
        set: each_once(args.configs.clone())?,
        unset: args.delete_configs.clone(),
        validate_only: args.dry_run,
    };
    let alter = async |admin: &Admin| admin.alter_topic(&args.name, change.clone()).await;
    let (topic, consequence) = args.consent.run(admin, args.dry_run, alter).await?;
    warn_no_effect(&topic, &args.configs, format);
    let text = altered(&topic, args.dry_run);
    report(admin, &args, (Some(&topic), consequence), text, to_json(&topic)).await
}

async fn report(
    admin: &Admin,
    args: &Alter,
    (planned, consequence): (Option<&v1::TopicMetadata>, Option<String>),
    mut text: String,
    mut json: serde_json::Value,
) -> anyhow::Result<()> {
    if args.dry_run {
        // AlterConfigs does not imply Describe.
        match Box::pin(ottla_apply::preview_topic(
            admin,
            &args.name,
            planned,
            args.replication_factor,
        ))
        .await
        {
            Ok((fields, mut impacts)) => {
                impacts.extend(consequence);
                text += &crate::apply::details(&fields, &impacts);
                (json["fields"], json["impacts"]) = (json!(fields), json!(impacts));
            }
            Err(error) => ottla_cli::failure::warn(
                &format!("the affected records are unknown: {error}"),
                args.connection.format,
            ),
        }
    }
    Ok(args.connection.format.print(|| text, || json)?)
}

async fn grow(admin: &Admin, args: &Alter, partitions: u32) -> anyhow::Result<()> {
    let grow =
        async |admin: &Admin| admin.create_partitions(&args.name, partitions, args.dry_run).await;
    let (grown, consequence) = args.consent.run(admin, args.dry_run, grow).await?;
    let mut json = to_json(&grown.topic);
    json["added"] = grown.added.into();
    report(admin, args, (Some(&grown.topic), consequence), grown_text(&grown, args.dry_run), json)
        .await
}

async fn replicate(admin: &Admin, args: &Alter, replicas: u32) -> anyhow::Result<()> {
    let goal =
        Goal::ReplicationFactor(ReplicationFactor { topic: args.name.clone(), factor: replicas });
    let start = async |admin: &Admin| admin.start_moves(goal.clone(), args.dry_run).await;
    let (started, consequence) = args.consent.run(admin, args.dry_run, start).await?;
    if !args.dry_run {
        moves::wait(&admin.with_consent(), &goal, &started, args.connection.timeout).await?;
        let partitions = admin.describe_topic(&args.name).await?.topic.partitions;
        let is_done = partitions
            .iter()
            .all(|it| it.replicas.len() == replicas as usize + it.removing_replicas.len());
        anyhow::ensure!(is_done, "the change was cancelled or replaced before it finished");
    }
    let what = if args.dry_run { "would have" } else { "has" };
    let each = count(replicas.into(), "replica");
    let text = format!("topic {} {what} {each} of each partition", args.name);
    report(
        admin,
        args,
        (None, consequence),
        text,
        json!({ "moves": moves::to_json(&started.moves) }),
    )
    .await
}

fn grown_text(grown: &Grown, dry_run: bool) -> String {
    let (name, all) = (&grown.topic.name, count(grown.topic.partitions.len() as u64, "partition"));
    match grown.added {
        0 => format!("topic {name} has {all} already"),
        added => {
            let what = if dry_run { "would have" } else { "has" };
            format!("topic {name} {what} {all}, {added} of them new")
        }
    }
}

fn altered(topic: &v1::TopicMetadata, dry_run: bool) -> String {
    let configs: BTreeMap<_, _> = topic.configs.iter().collect();
    let pair = |(key, value): (&&String, &&String)| format!("{key}={}", setting(key, value));
    let pairs: Vec<String> = configs.iter().map(pair).collect();
    let options =
        if pairs.is_empty() { "all at their defaults".to_owned() } else { pairs.join(" ") };
    let what = if dry_run { "would have" } else { "has" };
    format!("topic {} {what} options: {options}", topic.name)
}
