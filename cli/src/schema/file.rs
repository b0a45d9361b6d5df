//! Registers and checks schema files.

use crate::connection::Connection;
use crate::registry::built_in;
use anyhow::{Context as _, anyhow, bail};
use ottla_cli::output::printable;
use ottla_schemas::subject_path;
use serde_json::{Value, json};
use std::io::Read as _;
use std::path::PathBuf;
use std::process::ExitCode;

/// Above the registry's limit, even for UTF-16.
const MAX_FILE_BYTES: u64 = 3 * 1024 * 1024;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Subject, such as TOPIC-value.
    subject: String,
    /// Schema file, or - for standard input.
    file: PathBuf,
    /// Schema type. Default: avro for .avsc, protobuf for .proto, and json for .json.
    #[arg(long = "type", value_name = "TYPE", value_parser = ["avro", "protobuf", "json"], ignore_case = true)]
    schema_type: Option<String>,
    /// A registered schema that the file uses under NAME: a type, an import or a $ref. The version
    /// defaults to the latest. May be repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    references: Vec<Value>,
    /// Ignore differences in order and notation when comparing with existing versions.
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    connection: Connection,
}

fn reference(text: &str) -> Result<Value, String> {
    let (name, target) = text.split_once('=').ok_or("expected NAME=SUBJECT[:VERSION]")?;
    let versioned = target
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = versioned.unwrap_or((target, -1));
    Ok(json!({ "name": name, "subject": subject, "version": version }))
}

impl Args {
    fn body(&self) -> anyhow::Result<Value> {
        let Some(schema_type) =
            self.schema_type.as_deref().or(ottla_schemas::type_of_file(&self.file))
        else {
            bail!("the schema type of {} is unknown: set --type", self.file.display())
        };
        let schema = self.read().with_context(|| self.file.display().to_string())?;
        Ok(
            json!({ "schema": schema, "schemaType": schema_type.to_uppercase(), "references": self.references }),
        )
    }

    fn read(&self) -> anyhow::Result<String> {
        let mut bytes = Vec::new();
        let length = match self.file.to_str() {
            Some("-") => std::io::stdin().take(MAX_FILE_BYTES).read_to_end(&mut bytes)?,
            _ => std::fs::File::open(&self.file)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?,
        };
        anyhow::ensure!((length as u64) < MAX_FILE_BYTES, "the file is too large for a schema");
        ottla_input::decode(bytes).map_err(|error| anyhow!(error))
    }
}

pub(super) async fn register(args: &Args) -> anyhow::Result<()> {
    let (body, Args { subject, normalize, connection, .. }) = (args.body()?, args);
    let path = format!("{}/versions?normalize={normalize}", subject_path("subjects", subject));
    let stored: Value = built_in(&connection.client().await?).call("POST", &path, &body)?;
    let (version, id) = (&stored["version"], &stored["id"]);
    let as_text =
        || format!("the schema is version {version} of {}, with id {id}", printable(subject));
    Ok(connection
        .format
        .print(as_text, || json!({ "subject": subject, "version": version, "id": id }))?)
}

pub(super) async fn check(args: &Args) -> anyhow::Result<ExitCode> {
    let (body, Args { subject, normalize, connection, .. }) = (args.body()?, args);
    let (registry, path) =
        (built_in(&connection.client().await?), subject_path("subjects", subject));
    let mut verdict: Value = registry.call(
        "POST",
        &format!("/compatibility{path}/versions?verbose=true&normalize={normalize}"),
        &body,
    )?;
    let messages: Vec<String> = serde_json::from_value(verdict["messages"].take())?;
    // A misspelled subject accepts every schema.
    let is_new = registry.find::<Value>(&format!("{path}/versions?limit=1"))?.is_none();
    let (name, is_compatible) = (printable(subject), messages.is_empty());
    let as_text = || match (is_compatible, is_new) {
        (true, true) => format!("valid; {name} has no versions to compare with"),
        (true, false) => format!("compatible with {name}"),
        (false, _) => messages.iter().fold(format!("incompatible with {name}:"), |all, it| {
            format!("{all}\n- {}", printable(it))
        }),
    };
    connection.format.print(
        as_text,
        || json!({ "compatible": is_compatible, "new_subject": is_new, "messages": messages }),
    )?;
    Ok(if is_compatible { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
