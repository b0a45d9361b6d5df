//! `ottla schema`: the cluster's schema registry.

mod copy;
mod file;

use crate::connection::Connection;
use crate::registry::built_in;
use ottla_cli::output::{self, printable, table};
use ottla_schemas::subject_path;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Register, inspect and copy schemas.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List subjects with their latest versions.
    #[command(after_help = "Examples:\n  ottla schema list")]
    List(Connection),
    /// Print a schema. With --format json, also its id, references and metadata.
    #[command(
        after_help = "Examples:\n  ottla schema show orders-value --version 2\n  ottla schema show --id 7"
    )]
    Show(Show),
    /// Register a file as a subject's next version, unless the subject already has it.
    #[command(
        after_help = "Examples:\n  ottla schema register orders-value order.avsc\n  ottla schema register orders-value order.proto --reference money.proto=money:1"
    )]
    Register(file::Args),
    /// Check that a file could be registered. Changes nothing, and exits with 1 if it could not.
    #[command(after_help = "Examples:\n  ottla schema check orders-value order.avsc")]
    Check(file::Args),
    /// Show or set the compatibility rules of a subject, or the default ones.
    #[command(after_help = "Examples:\n  ottla schema config orders-value --compatibility FULL")]
    Config(Config),
    /// Delete a subject or one of its versions. Its schemas stay readable by id.
    #[command(after_help = "Examples:\n  ottla schema delete orders-value --version 2")]
    Delete(Delete),
    Copy(copy::Args),
}

#[derive(clap::Args)]
pub(crate) struct Show {
    /// Subject, such as TOPIC-value.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Version. Default: the latest.
    #[arg(long, value_name = "N")]
    version: Option<u32>,
    /// Print the schema with this id.
    #[arg(long, conflicts_with_all = ["subject", "version"])]
    id: Option<u32>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
pub(crate) struct Config {
    /// Subject. Without it, the command concerns the default of all subjects.
    subject: Option<String>,
    /// BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE.
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<String>,
    /// STRICT, or LENIENT to allow adding optional properties to an open JSON Schema.
    #[arg(long)]
    policy: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
pub(crate) struct Delete {
    /// Subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_name = "N")]
    version: Option<u32>,
    /// Erase what was deleted before. Records with its ids can then no longer be decoded.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(connection) => list(&connection).await?,
        Command::Show(args) => show(args).await?,
        Command::Register(args) => file::register(&args).await?,
        Command::Check(args) => return file::check(&args).await,
        Command::Config(args) => configure(args).await?,
        Command::Delete(args) => delete(args).await?,
        Command::Copy(args) => copy::run(&args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

async fn list(connection: &Connection) -> anyhow::Result<()> {
    let (registry, mut all) = (built_in(&connection.client().await?), Vec::new());
    for subject in registry.get::<Vec<String>>("/subjects")? {
        let latest = registry
            .find::<Value>(&format!("{}/versions/latest", subject_path("subjects", &subject)))?;
        all.extend(latest.map(|it| json!({ "subject": subject, "type": it["schemaType"], "version": it["version"], "id": it["id"] })));
    }
    let row =
        |it: &Value| ["subject", "type", "version", "id"].map(|name| text(&it[name])).to_vec();
    let as_text = || table(&["SUBJECT", "TYPE", "VERSION", "ID"], all.iter().map(row));
    Ok(connection.format.print(as_text, || json!({ "subjects": all }))?)
}

async fn show(Show { subject, version, id, connection }: Show) -> anyhow::Result<()> {
    let path = match id {
        Some(id) => format!("/schemas/ids/{id}"),
        None => format!(
            "{}/versions/{}",
            subject_path("subjects", &subject.unwrap_or_default()),
            version.map_or(-1, i64::from)
        ),
    };
    let found: Value = built_in(&connection.client().await?).get(&path)?;
    let as_text = || {
        text(&found["schema"])
            .split_inclusive(['\n', '\r', '\t'])
            .map(|it| {
                let (line, space) = it.split_at(it.trim_end_matches(['\n', '\r', '\t']).len());
                format!("{}{space}", printable(line))
            })
            .collect()
    };
    Ok(connection.format.print(as_text, || found.clone())?)
}

async fn configure(
    Config { subject, compatibility, policy, connection }: Config,
) -> anyhow::Result<()> {
    // An unset shell variable must not change all subjects.
    anyhow::ensure!(subject.as_deref() != Some(""), "the subject is empty");
    let (registry, path) = (
        built_in(&connection.client().await?),
        subject_path("config", &subject.unwrap_or_default()),
    );
    if compatibility.is_some() || policy.is_some() {
        registry.call::<Value>(
            "PUT",
            &path,
            &json!({ "compatibility": compatibility, "compatibilityPolicy": policy }),
        )?;
    }
    let config: serde_json::Map<String, Value> =
        registry.get(&format!("{path}?defaultToGlobal=true"))?;
    let as_text = || {
        table(
            &["SETTING", "VALUE"],
            config.iter().map(|(name, value)| vec![name.clone(), text(value)]),
        )
    };
    Ok(connection.format.print(as_text, || json!(config))?)
}

async fn delete(Delete { subject, version, permanent, connection }: Delete) -> anyhow::Result<()> {
    let version = version.map(|it| format!("/versions/{it}")).unwrap_or_default();
    let path = format!("{}{version}?permanent={permanent}", subject_path("subjects", &subject));
    let versions =
        match built_in(&connection.client().await?).call("DELETE", &path, &Value::Null)? {
            Value::Array(all) => all,
            one => vec![one],
        };
    let as_text =
        || format!("deleted versions of {}: {}", printable(&subject), output::list(&versions));
    Ok(connection.format.print(as_text, || json!({ "subject": subject, "deleted": versions }))?)
}
