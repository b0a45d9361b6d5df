//! `ottla queue set`: how a queue treats its jobs.

use crate::connection::Connection;
use clap::ValueEnum;
use ottla_cli::flags::duration;
use ottla_cli::output::printable;
use ottla_client::v1::{self, ErrorReason as R};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Configure a queue, creating it if it does not exist.
///
/// Options that you omit keep their current values.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue set mails --lease 5m --max-deliveries 10
  ottla queue set payments --ordered true
  ottla queue set archive --topic mails
  ottla queue set mails --defaults")]
pub(crate) struct Set {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Subscribe the queue to this topic, so that its records count as jobs even before a worker
    /// connects. May be repeated. Default for a queue with no topics: the topic with the same name,
    /// if it exists.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,

    /// How long a worker holds a job before it is redelivered to another worker. Default: 30s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    lease: Option<Duration>,

    /// Maximum delivery attempts before a job becomes a dead letter. Default: 5.
    #[arg(long, value_name = "N")]
    max_deliveries: Option<u32>,

    /// Initial backoff before a failed job is retried; doubles after each failure. Default: 1s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    first_pause: Option<Duration>,

    /// Maximum backoff between attempts. Default: 1h.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    longest_pause: Option<Duration>,

    /// Process jobs with the same key one at a time, in order. Default: false.
    #[arg(long, value_name = "BOOL")]
    ordered: Option<bool>,

    /// Deliver jobs with a higher `ottla-priority` header first. Default: false.
    #[arg(long, value_name = "BOOL")]
    priorities: Option<bool>,

    /// Deduplication window: skip a job if one with the same `ottla-job-id` was sent within this
    /// time. Default: 0s (disabled).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    repeat_window: Option<Duration>,

    /// Dead-letter topic, or `none` to discard dead letters. Default: TOPIC-dead.
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,

    /// Keep unfinished jobs this long, regardless of the topic's retention. Default: 366d.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    keep: Option<Duration>,

    /// Start position in a topic that the queue has not read yet. Default: start.
    #[arg(long, value_name = "PLACE")]
    begin: Option<Begin>,

    /// Reset all other options to their defaults.
    #[arg(long)]
    defaults: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Begin {
    /// Include existing jobs.
    Start,
    /// Include only jobs sent from then on.
    End,
}

fn millis(time: Option<Duration>) -> Option<u32> {
    time.map(|time| u32::try_from(time.as_millis()).unwrap_or(u32::MAX))
}

pub(super) async fn run(args: Set) -> anyhow::Result<()> {
    let options = v1::ShareGroupOptions {
        lease_ms: millis(args.lease),
        max_deliveries: args.max_deliveries,
        first_pause_ms: millis(args.first_pause),
        longest_pause_ms: millis(args.longest_pause),
        ordered: args.ordered,
        priorities: args.priorities,
        repeat_window_ms: millis(args.repeat_window),
        dead_letter_topic: args.dead_letters.map(|topic| match &*topic {
            "none" => String::new(),
            _ => topic,
        }),
        begins_at_end: args.begin.map(|begin| begin == Begin::End),
        keep_ms: args.keep.map(|keep| u64::try_from(keep.as_millis()).unwrap_or(u64::MAX)),
    };
    if options == v1::ShareGroupOptions::default() && !args.defaults && args.topics.is_empty() {
        anyhow::bail!("nothing to set: see `ottla queue set --help`");
    }
    let admin = args.connection.client().await?.admin();
    // A mistyped topic must not leave a queue behind.
    for topic in &args.topics {
        admin.describe_topic(topic).await?;
    }
    admin.alter_share_group(&args.queue, options, args.defaults).await?;
    if !args.topics.is_empty() {
        admin.subscribe_share_group(&args.queue, args.topics).await?;
    }
    let found = admin.describe_share_group(&args.queue).await?;
    if found.partitions.is_empty() && found.workers.is_empty() {
        match admin.subscribe_share_group(&args.queue, [&args.queue]).await {
            // The first worker will subscribe the queue to its topics.
            Err(error) if error.is(R::UnknownTopic) || error.is(R::AccessDenied) => {}
            subscribed => subscribed?,
        }
    }
    let options = shown(&found.options.unwrap_or_default());
    let shown: Vec<_> = options.iter().map(|(name, value)| format!("{name} {value}")).collect();
    let text = || format!("queue {}: {}", printable(&args.queue), shown.join(", "));
    args.connection.format.print(text, || json!({ "queue": args.queue, "options": options }))?;
    Ok(())
}

/// The options by the names of their flags, as they can be typed.
pub(super) fn shown(options: &v1::ShareGroupOptions) -> BTreeMap<&'static str, String> {
    let time = |ms: Option<u32>| ottla_input::length(ms.unwrap_or(0).into());
    let yes = |is: Option<bool>| is.unwrap_or(false).to_string();
    let dead_letters = match options.dead_letter_topic.as_deref() {
        None => "*-dead".to_owned(),
        Some("") => "none".to_owned(),
        Some(topic) => topic.to_owned(),
    };
    let begin = if options.begins_at_end == Some(true) { "end" } else { "start" };
    BTreeMap::from([
        ("lease", time(options.lease_ms)),
        ("max-deliveries", options.max_deliveries.unwrap_or(0).to_string()),
        ("first-pause", time(options.first_pause_ms)),
        ("longest-pause", time(options.longest_pause_ms)),
        ("ordered", yes(options.ordered)),
        ("priorities", yes(options.priorities)),
        ("repeat-window", time(options.repeat_window_ms)),
        ("dead-letters", dead_letters),
        ("begin", begin.to_owned()),
        ("keep", ottla_input::length(options.keep_ms.unwrap_or(0))),
    ])
}
