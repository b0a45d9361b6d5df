//! `ottla backup`: the flags and the output. [`ottla_backup`] does the work.

mod create;
mod restore;
mod verify;

use clap::Subcommand;
use ottla_backup::{TopicEntry, pattern};
use ottla_cli::output::count;
use ottla_cli::progress::{Progress, Unit};
use parking_lot::Mutex;
use regex::Regex;
use serde_json::{Value, json};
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

/// Shows progress and warnings, and keeps the warnings for the JSON output.
#[derive(Default)]
struct Terminal {
    bar: Mutex<Option<Progress>>,
    warnings: Mutex<Vec<String>>,
}

impl ottla_backup::Progress for Terminal {
    fn start(&self, total_bytes: Option<u64>) {
        *self.bar.lock() = Some(Progress::new(Unit::Bytes, total_bytes, true));
    }

    fn add(&self, bytes: u64) {
        self.bar.lock().iter().for_each(|bar| bar.add(bytes));
    }

    fn end(&self) {
        self.bar.lock().take();
    }

    fn warn(&self, warning: String) {
        let mut warnings = self.warnings.lock();
        if !warnings.contains(&warning) {
            ottla_cli::failure::diagnose(&format!("ottla: warning: {warning}"));
            warnings.push(warning);
        }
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

impl From<&Selection> for ottla_backup::Selection {
    fn from(flags: &Selection) -> Self {
        Self { topics: flags.topics.clone(), groups: flags.groups.clone() }
    }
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
