//! `ottla mirror check` and `ottla mirror create`.

use super::selection::{Selection, bandwidth};
use super::{json, section, source};
use crate::connection::Connection;
use ottla_cli::output::{count, known, printable, size, table};
use ottla_client::v1;
use std::path::PathBuf;
use std::process::ExitCode;

/// A check creates nothing, but its request needs a valid name.
const CHECK_NAME: &str = "ottla-mirror-check";

/// Show what a mirror would copy, and what prevents it. Changes nothing.
///
/// The nodes connect to the source, so they must be able to reach all its brokers. Exits with 1 if
/// there are problems.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror check --source kafka:9092
  ottla mirror check --source-config client.properties --topics 'shop\\..*'")]
pub(crate) struct Check {
    /// Kafka addresses of the source. Defaults to bootstrap.servers in --source-config.
    #[arg(long, value_name = "HOST:PORT[,…]", required_unless_present = "source_config")]
    source: Option<String>,

    /// Kafka client properties with the source's TLS and SASL settings, in the format of Java or
    /// librdkafka. Certificates must be PEM. Relative paths are relative to this file.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,

    #[command(flatten)]
    selection: Selection,

    /// Also copy the source's ACLs, and follow their changes.
    #[arg(long)]
    acls: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Start copying topics and group offsets from another cluster.
///
/// The cluster stores the credentials, and never shows them. Topics with a problem are skipped
/// until it is solved; `ottla mirror check` lists them in advance.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror create old-kafka --source-config client.properties --acls
  ottla mirror create east --source east:9092 --exclude-topics 'tmp-.*' \\
      --bytes-per-second 50MB")]
pub(crate) struct Create {
    /// Mirror name: letters, digits, `.`, `_` and `-`.
    name: String,

    #[command(flatten)]
    check: Check,

    /// Delete records here once the source has deleted them. By default, only this cluster's
    /// retention deletes them.
    #[arg(long)]
    follow_deletes: bool,

    /// Limit how fast each node copies, such as 50MB. 0 means no limit.
    #[arg(long, value_name = "SIZE", default_value = "0", value_parser = bandwidth)]
    bytes_per_second: u64,
}

impl Check {
    fn options(&self) -> v1::MirrorOptions {
        self.selection.apply(v1::MirrorOptions { acls: self.acls, ..Default::default() })
    }

    async fn send(&self, mut request: v1::CreateMirrorRequest) -> anyhow::Result<v1::MirrorCheck> {
        let source = source::load(self.source.as_deref(), self.source_config.as_deref());
        let source = source.map_err(anyhow::Error::msg)?;
        if source.bootstrap_servers.is_empty() {
            anyhow::bail!("pass --source, or set bootstrap.servers in --source-config");
        }
        request.source = Some(source);
        Ok(self.connection.client().await?.admin().create_mirror(request).await?)
    }
}

pub(super) async fn check(args: &Check) -> anyhow::Result<ExitCode> {
    let (name, options) = (CHECK_NAME.to_owned(), Some(args.options()));
    let request =
        v1::CreateMirrorRequest { name, options, validate_only: true, ..Default::default() };
    let found = args.send(request).await?;
    let verdict = match found.problems.len() {
        0 => "no problems found".to_owned(),
        problems => format!("{} found", count(problems as u64, "problem")),
    };
    args.connection.format.print(|| text(&found, &verdict), || json::check(&found))?;
    Ok(if found.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(super) async fn create(args: &Create) -> anyhow::Result<()> {
    let Create { name, check, follow_deletes, bytes_per_second } = args;
    let options = Some(v1::MirrorOptions {
        follow_deletes: *follow_deletes,
        bytes_per_second: *bytes_per_second,
        ..check.options()
    });
    let request = v1::CreateMirrorRequest { name: name.clone(), options, ..Default::default() };
    let found = check.send(request).await?;
    let verdict =
        format!("created mirror {name}; `ottla mirror describe {name}` shows its progress");
    Ok(check.connection.format.print(|| text(&found, &verdict), || json::check(&found))?)
}

fn text(found: &v1::MirrorCheck, verdict: &str) -> String {
    let mut text = format!(
        "source cluster {}: {}, {}",
        printable(&found.source_cluster_id),
        count(found.topics.len() as u64, "topic"),
        count(found.groups.into(), "group"),
    );
    if let Some(required) = found.required_bytes {
        text += &format!("\nall replicas need {}", size(required));
        text.extend(found.free_bytes.map(|free| format!("; the nodes have {} free", size(free))));
    }
    if !found.topics.is_empty() {
        let row = |topic: &v1::CheckedTopic| {
            vec![topic.name.clone(), topic.partitions.to_string(), known(topic.bytes.map(size))]
        };
        let rows = found.topics.iter().map(row);
        text += &format!("\n\n{}", table(&["TOPIC", "PARTITIONS", "SIZE"], rows));
    }
    text += &section("users that do not exist here (`ottla user create`)", &found.missing_users);
    text += &section("warnings", &found.warnings);
    text += &section("problems", &found.problems);
    format!("{text}\n\n{verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::parse;

    #[test]
    fn a_source_is_required_and_flags_are_validated() {
        assert!(parse("check --source-config f").is_ok());
        assert!(parse("create m --source a:1 --bytes-per-second 50MB/s").is_ok());
        for line in [
            "create m",
            "check --source a:1 --topics *",
            "create m --source a:1 --bytes-per-second 5M",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_report_escapes_text_from_the_source() {
        let found = v1::MirrorCheck {
            source_cluster_id: "c\x1b".into(),
            topics: vec![v1::CheckedTopic { name: "t".into(), partitions: 3, bytes: Some(2048) }],
            groups: 2,
            missing_users: vec!["u\n".into()],
            problems: vec!["p\r".into()],
            warnings: Vec::new(),
            required_bytes: Some(6144),
            free_bytes: Some(1024),
            local_topics: Vec::new(),
        };
        let expected = r"source cluster c\u{1b}: 1 topic, 2 groups
all replicas need 6.0 KiB; the nodes have 1.0 KiB free

TOPIC  PARTITIONS  SIZE
t      3           2.0 KiB

users that do not exist here (`ottla user create`):
  u\n

problems:
  p\r

verdict";
        assert_eq!(text(&found, "verdict"), expected);
    }
}
