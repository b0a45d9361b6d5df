//! `ottla backup`: copies topics, their options, group offsets, queues and optionally users and
//! ACLs to files, and restores them into another cluster, over the public protocol alone.
//!
//! **Create.** The files hold record batches as the leader has them on disk, compressed and
//! with the producer's CRC. So damage anywhere between that disk and the next one is found,
//! and the files are segments that `ottla log dump` and Kafka's tools can read. Most records are
//! copied first. Then a cut is taken while no transaction commits (`cut`, `barrier`), and each
//! partition is copied up to it (`copied`). The manifest is written last: a directory without one
//! is no backup.
//!
//! **Restore.** By default, a producer writes the records (`fill`). They are numbered from 0 without
//! gaps, and each group's offset becomes the number of records before it (`mapping`). With
//! `--keep-offsets`, the batches are imported as they are (`import`).
//!
//! Every byte is checked, and the cluster is asked whether it can create everything, before
//! anything is created. A topic that exists is refused: two histories would be mixed.
//!
//! While a topic is filled it deletes nothing, keeps timestamps and takes the largest batches,
//! and gets its own options when it is full. Otherwise retention would run after the restore,
//! `LogAppendTime` would overwrite timestamps, and compaction would remove records that are
//! being counted.
//!
//! **Resume.** The same command continues an interrupted restore. A journal says which topics
//! it created and which groups have their offsets (`journal`). The end of a partition says
//! which record is next, after everything in it is committed. The last 65,536 records are read
//! back and compared, since the first attempt may not have known their fate (`there`). If a
//! late write of the first attempt, or of another program, moves a record to another offset
//! than the expected one, the restore fails for good: its topics have to be deleted, and it
//! begins again.
//!
//! Not kept: leader epochs, topic ids, producer state, group members, and, without
//! `--keep-offsets`, batch boundaries. Below feature level 5, a record of over 8 MiB uncompressed
//! cannot be restored, and the error names it.
//!
//! Not its job: a copy of a node's disk, which replicas are for.

mod barrier;
mod batches;
mod check;
mod copied;
mod create;
mod cut;
mod error;
mod fill;
mod import;
mod journal;
mod manifest;
mod mapping;
mod queues;
mod restore;
mod source;
mod target;
mod there;
mod uncommitted;
mod verify;

use clap::Subcommand;
use error::BackupError;
use manifest::TopicEntry;
use ottla_cli::output::count;
use ottla_client::{Admin, v1};
use ottla_proto::redrive::progress_group;
use regex::Regex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// Back up and restore topics, topic configuration, group offsets and queues.
#[derive(Subcommand)]
pub(crate) enum Command {
    Create(create::Create),
    Restore(restore::Restore),
    Verify(verify::Verify),
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Create(args) => create::run(&args).await,
        Command::Restore(args) => restore::run(args).await,
        Command::Verify(args) => tokio::task::block_in_place(|| verify::run(&args)),
    }
}

/// A log does not record which other partitions a transaction wrote to, so any subset may split one.
const PARTIAL_WARNING: &str = "some topics or groups are left out: a transaction that also wrote \
    to them is incomplete, and a group offset may lack its output";

fn warn(warnings: &[String]) {
    for warning in warnings {
        ottla_cli::failure::diagnose(&format!("ottla: warning: {warning}"));
    }
}

/// Which topics and groups.
#[derive(clap::Args)]
struct Selection {
    /// Select topics whose full name matches this regular expression. May be repeated. Default: all
    /// topics.
    #[arg(long = "topic", value_name = "PATTERN", value_parser = pattern)]
    topics: Vec<Regex>,

    /// Select groups and queues whose full name matches this regular expression. May be repeated.
    /// Default: all that read the selected topics.
    #[arg(long = "group", value_name = "PATTERN", value_parser = pattern)]
    groups: Vec<Regex>,
}

/// As in a subscription, the pattern has to match the whole name.
fn pattern(text: &str) -> Result<Regex, String> {
    Regex::new(&format!("^(?:{text})$")).map_err(|error| error.to_string())
}

/// The text that [`pattern`] was given.
fn as_given(pattern: &Regex) -> &str {
    pattern.as_str().trim_start_matches("^(?:").trim_end_matches(")$")
}

impl Selection {
    fn topics<'a>(&self, all: impl Iterator<Item = &'a str>) -> Result<Vec<&'a str>, BackupError> {
        select(&self.topics, "topic", all)
    }

    /// Selects among consumer groups and queues. A queue brings the progress of its redrives along.
    fn groups<'a>(
        &self,
        groups: impl Iterator<Item = &'a str> + Clone,
        queues: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(Vec<String>, Vec<String>), BackupError> {
        let selected = select(&self.groups, "group", groups.clone().chain(queues.clone()))?;
        let mut selected: BTreeSet<String> = selected.into_iter().map(str::to_owned).collect();
        let queues: Vec<_> =
            queues.filter(|name| selected.contains(*name)).map(str::to_owned).collect();
        selected.extend(queues.iter().map(|queue| progress_group(queue)));
        Ok((groups.filter(|name| selected.contains(*name)).map(str::to_owned).collect(), queues))
    }
}

/// Refuses a pattern that matches nothing: it is a mistake, and the backup would lack
/// something.
fn select<'a>(
    patterns: &[Regex],
    what: &'static str,
    all: impl Iterator<Item = &'a str>,
) -> Result<Vec<&'a str>, BackupError> {
    let all: Vec<&str> = all.collect();
    let useless = patterns.iter().find(|pattern| !all.iter().any(|name| pattern.is_match(name)));
    if let Some(pattern) = useless {
        let pattern = as_given(pattern).to_owned();
        return Err(BackupError::NoMatch { what, pattern });
    }
    let is_chosen =
        |name: &str| patterns.is_empty() || patterns.iter().any(|pattern| pattern.is_match(name));
    Ok(all.into_iter().filter(|name| is_chosen(name)).collect())
}

/// Options that are set on the cluster.
async fn cluster_options(admin: &Admin) -> anyhow::Result<BTreeMap<String, String>> {
    let options = admin.describe_config(None).await?.into_iter();
    let set = options.filter(|option| option.source() == v1::ConfigSource::Cluster);
    Ok(set.filter_map(|option| Some((option.name, option.value?))).collect())
}

/// For example `2 topics, 5 partitions, 1200 records, 3400 bytes, 1 group`.
fn summary(topics: &[TopicEntry], groups: usize, queues: usize, has_access: bool) -> String {
    let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let records: u64 = topics.iter().map(TopicEntry::records).sum();
    let bytes: u64 = topics.iter().map(TopicEntry::bytes).sum();
    let all = [
        (topics.len() as u64, "topic"),
        (partitions as u64, "partition"),
        (records, "record"),
        (bytes, "byte"),
        (groups as u64, "group"),
    ];
    let all = all.into_iter().chain((queues > 0).then_some((queues as u64, "queue")));
    let access = has_access.then(|| "users and ACLs".to_owned());
    all.map(|(number, thing)| count(number, thing)).chain(access).collect::<Vec<_>>().join(", ")
}

fn topics_json(topics: &[TopicEntry]) -> Vec<Value> {
    let topic = |topic: &TopicEntry| {
        json!({
            "name": topic.name,
            "partitions": topic.partitions.len(),
            "replication_factor": topic.replication_factor,
            "records": topic.records(),
            "bytes": topic.bytes(),
        })
    };
    topics.iter().map(topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(patterns: &[&str]) -> Result<Vec<&'static str>, String> {
        let patterns: Vec<Regex> =
            patterns.iter().map(|text| pattern(text).expect("a pattern")).collect();
        let all = ["orders", "orders-eu", "refunds"];
        select(&patterns, "topic", all.into_iter()).map_err(|error| error.to_string())
    }

    #[test]
    fn patterns_match_whole_names_and_must_match_something() {
        assert_eq!(chosen(&[]), Ok(vec!["orders", "orders-eu", "refunds"]));
        assert_eq!(chosen(&["orders"]), Ok(vec!["orders"]));
        assert_eq!(chosen(&["refunds|x", "orders.+"]), Ok(vec!["orders-eu", "refunds"]));
        assert_eq!(chosen(&["orders", "order"]), Err("no topic matches order".to_owned()));
        assert!(pattern("(").is_err());
    }
}
