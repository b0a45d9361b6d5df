//! `ottla topic`: create, list, describe, alter, delete, restore, elect, reassign.

mod alter;
mod delete;
mod delete_records;
mod describe;
mod elect;
mod held;
mod reassign;
mod restore;

pub(crate) use describe::json as describe_json;
pub(crate) use reassign::status_json as reassignments_json;

use crate::connection::Connection;
use crate::unconfirmed::{Shown, or_known};
use clap::Subcommand;
use held::Held;
use ottla_cli::failure::warn;
use ottla_cli::flags::{each_once, key_value};
use ottla_cli::output::{self, Format, table};
use ottla_client::v1::ErrorReason as R;
use ottla_client::{Client, NewTopic, v1};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::ExitCode;

/// Manage topics, elect leaders and reassign partitions.
#[derive(Subcommand)]
pub(crate) enum Command {
    Create(Create),
    List(List),
    #[command(alias = "info")]
    Describe(describe::Describe),
    Alter(alter::Alter),
    #[command(alias = "rm")]
    Delete(delete::Delete),
    Restore(restore::Restore),
    #[command(aliases = ["truncate", "purge"])]
    DeleteRecords(delete_records::DeleteRecords),
    Elect(elect::Elect),
    Reassign(reassign::Reassign),
}

/// Create topics.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic create orders --partitions 4 --replication-factor 3
  ottla topic create refunds returns
  ottla topic create metrics --partitions 12 --replication-factor 3 \\
      --config min.insync.replicas=2 --config durability=memory")]
pub(crate) struct Create {
    /// Topic names, each 1 to 249 characters from `[A-Za-z0-9._-]`.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,

    /// Number of partitions.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    partitions: u32,

    /// Number of replicas per partition. Default: 3, or the number of nodes if there are fewer.
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(u32).range(1..))]
    replication_factor: Option<u32>,

    /// Set a topic option, such as retention.ms or cleanup.policy; `ottla topic describe` lists all
    /// options. May be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    configs: Vec<(String, String)>,

    /// Skip topics that already exist, whatever their settings. JSON output lists only new topics.
    #[arg(long)]
    if_not_exists: bool,

    /// Validate the request without creating anything.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    connection: Connection,
}

/// List all topics.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic list
  ottla topic list --sizes
  ottla topic list --deleted
  ottla topic list --format json | jq -r '.topics[].name'")]
pub(crate) struct List {
    /// Also show record counts, sizes, and records per second over the last minute. Counts include
    /// the offsets of compacted and aborted records, and of transaction markers.
    #[arg(long)]
    sizes: bool,

    /// List the deleted topics that can be restored instead.
    #[arg(long, conflicts_with = "sizes")]
    deleted: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Command {
    fn connection(&self) -> &Connection {
        match self {
            Command::Create(args) => &args.connection,
            Command::List(args) => &args.connection,
            Command::Describe(args) => &args.connection,
            Command::Alter(args) => &args.connection,
            Command::Delete(args) => &args.connection,
            Command::DeleteRecords(args) => &args.connection,
            Command::Restore(args) => &args.connection,
            Command::Elect(args) => &args.connection,
            Command::Reassign(args) => &args.connection,
        }
    }
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    let format = command.connection().format;
    let client = command.connection().client().await?;
    let admin = client.admin();
    match command {
        Command::Create(args) => {
            let mut all = Vec::new();
            for topic in new_topics(&args)? {
                let topic = match admin.create_topic(topic).await {
                    Err(error) if args.if_not_exists && error.is(R::TopicAlreadyExists) => continue,
                    result => result?,
                };
                warn_no_effect(&topic, &args.configs, format);
                if format == Format::Text {
                    output::line(&created(&topic, args.dry_run))?;
                }
                all.push(to_json(&topic));
            }
            if format == Format::Json {
                output::json(&one_or_all(all))?;
            }
        }
        Command::Restore(args) => restore::run(&admin, args, format).await?,
        Command::List(args) if args.deleted => restore::list(&admin, format).await?,
        Command::List(args) => list(&client, &args).await?,
        Command::Describe(args) => describe::run(&client, &args).await?,
        Command::Alter(args) => alter::run(&admin, args, format).await?,
        Command::DeleteRecords(args) => delete_records::run(&client, args, format).await?,
        Command::Elect(args) => elect::run(&admin, args, format).await?,
        Command::Reassign(args) => reassign::run(&admin, args, format).await?,
        Command::Delete(args) => delete::run(&client, &args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn new_topics(args: &Create) -> anyhow::Result<Vec<NewTopic>> {
    let configs = each_once(args.configs.clone())?;
    let topic = |name: &String| NewTopic {
        name: name.clone(),
        partitions: args.partitions,
        // 0 stands for the cluster's default.
        replication_factor: args.replication_factor.unwrap_or(0),
        configs: configs.clone(),
        validate_only: args.dry_run,
    };
    Ok(args.names.iter().map(topic).collect())
}

/// Warns about the options in `set` that have no effect.
fn warn_no_effect(topic: &v1::TopicMetadata, set: &[(String, String)], format: Format) {
    for (option, _) in set.iter().filter(|(option, _)| topic.no_effect_configs.contains(option)) {
        let name = &topic.name;
        warn(&format!("topic {name}: {option} is accepted as in Kafka, but has no effect"), format);
    }
}

/// The only topic as it is, or an object with all of them.
fn one_or_all(mut topics: Vec<Value>) -> Value {
    match topics.len() {
        1 => topics.remove(0),
        _ => json!({ "topics": topics }),
    }
}

fn created(topic: &v1::TopicMetadata, dry_run: bool) -> String {
    let what = if dry_run { "would create" } else { "created" };
    let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    let partitions = topic.partitions.len();
    format!("{what} topic {}: partitions {partitions}, replication factor {replicas}", topic.name)
}

async fn list(client: &Client, args: &List) -> anyhow::Result<()> {
    let (admin, format) = (client.admin(), args.connection.format);
    let Shown { what: topics, is_confirmed } =
        or_known(Box::pin(admin.list_topics()), Box::pin(admin.local_topics()), format).await?;
    let held = match args.sizes {
        true => {
            let logs = held::Logs::load(client, &[]).await;
            let total = |topic: &v1::TopicSummary| {
                held::total(&logs.partitions(&topic.name, topic.partitions))
            };
            Some(topics.iter().map(total).collect::<Vec<_>>())
        }
        false => None,
    };
    if format == Format::Json {
        let mut topics = summaries(&topics);
        for (topic, held) in topics.iter_mut().zip(held.into_iter().flatten()) {
            Held::tell(held, topic);
        }
        return Ok(output::json(&json!({ "topics": topics, "confirmed": is_confirmed }))?);
    }
    Ok(output::line(&list_text(&topics, held.as_deref()))?)
}

fn list_text(topics: &[v1::TopicSummary], held: Option<&[Option<Held>]>) -> String {
    let mut heading = vec!["NAME", "PARTITIONS", "REPLICATION"];
    if held.is_some() {
        heading.extend(["RECORDS", "SIZE", "PER SECOND"]);
    }
    let has_states = topics.iter().any(|it| it.restore.is_some());
    heading.extend(has_states.then_some("STATE"));
    let rows = topics.iter().enumerate().map(|(index, topic)| {
        let (partitions, replicas) = (topic.partitions, topic.replication_factor);
        let target =
            topic.target_replication_factor.map(|it| format!("->{it}")).unwrap_or_default();
        let mut row =
            vec![topic.name.clone(), partitions.to_string(), format!("{replicas}{target}")];
        row.extend(held.into_iter().flat_map(|held| Held::cells(held[index])));
        row.extend(
            has_states.then(|| topic.restore.as_ref().map_or("-", |_| "restoring").to_owned()),
        );
        row
    });
    table(&heading, rows)
}

pub(crate) fn summaries(topics: &[v1::TopicSummary]) -> Vec<Value> {
    let summary = |topic: &v1::TopicSummary| {
        json!({
            "name": topic.name,
            "topic_id": uuid(&topic.topic_id),
            "partitions": topic.partitions,
            "replication_factor": topic.replication_factor,
            "target_replication_factor": topic.target_replication_factor,
            "restoring_from": topic.restore.as_ref().map(|it| &it.source),
        })
    };
    topics.iter().map(summary).collect()
}

fn to_json(topic: &v1::TopicMetadata) -> Value {
    json!({
        "name": topic.name,
        "topic_id": uuid(&topic.topic_id),
        "configs": topic.configs.iter().collect::<BTreeMap<_, _>>(),
        "restoring_from": topic.restore.as_ref().map(|it| &it.source),
        "partitions": topic.partitions.iter().map(partition_json).collect::<Vec<_>>(),
    })
}

fn partition_json(partition: &v1::PartitionMetadata) -> Value {
    json!({
        "partition": partition.partition,
        "leader": partition.leader_id,
        "leader_epoch": partition.leader_epoch,
        "partition_epoch": partition.partition_epoch,
        "replicas": partition.replicas,
        "isr": partition.isr,
        "elr": partition.elr,
        "last_known_elr": partition.last_known_elr,
        "recovering": partition.recovering,
        "adding_replicas": partition.adding_replicas,
        "removing_replicas": partition.removing_replicas,
    })
}

fn uuid(bytes: &[u8]) -> String {
    ottla_proto::TopicId::from_wire(bytes).map_or_else(|| "?".to_owned(), |id| id.to_string())
}
