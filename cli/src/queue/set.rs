//! `ottla queue set`: how a queue treats its jobs.

use crate::connection::Connection;
use clap::ValueEnum;
use ottla_cli::flags::{duration, span};
use ottla_cli::output::printable;
use ottla_client::v1;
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
  ottla queue set codes --ttl 10m --max-length 1000 --overflow dead-letter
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
    /// Remove this topic from the queue, with its bindings and unfinished jobs. May be repeated. The
    /// queue must have no workers.
    #[arg(long = "remove-topic", value_name = "TOPIC")]
    removed_topics: Vec<String>,

    /// How long a worker holds a job before it is redelivered to another worker. Default: 30s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    lease: Option<Duration>,

    /// Maximum delivery attempts before a job becomes a dead letter. Default: 5, or 84 with push.
    #[arg(long, value_name = "N")]
    max_deliveries: Option<u32>,

    /// Initial backoff before a failed job is retried; doubles after each failure. Default: 1s.
    #[arg(long, value_name = "DURATION", value_parser = span)]
    first_pause: Option<Duration>,

    /// Maximum backoff between attempts. Default: 1h.
    #[arg(long, value_name = "DURATION", value_parser = span)]
    longest_pause: Option<Duration>,

    /// Process jobs with the same key one at a time, in order. Default: false.
    #[arg(long, value_name = "BOOL")]
    ordered: Option<bool>,

    /// Deliver jobs with a higher `ottla-priority` header first. Default: false.
    #[arg(long, value_name = "BOOL")]
    priorities: Option<bool>,

    /// How much waiting time one level of priority outweighs. Default: 1m.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    priority_step: Option<Duration>,

    /// Make a job a dead letter if no worker has it this long after it is due. Default: 0s (never).
    #[arg(long, value_name = "DURATION", value_parser = span)]
    ttl: Option<Duration>,

    /// Maximum number of waiting jobs. Default: 0 (no limit).
    #[arg(long, value_name = "N")]
    max_length: Option<u32>,

    /// What happens at --max-length. Default: reject.
    #[arg(long, value_name = "ACTION")]
    overflow: Option<Overflow>,

    /// Delete the queue after this long without workers. A later worker creates a new queue, without
    /// its bindings and progress. Default: 0s (never).
    #[arg(long, value_name = "DURATION", value_parser = span)]
    idle_timeout: Option<Duration>,

    /// Deduplication window: skip a job if one with the same `ottla-job-id` was sent within this
    /// time. Default: 0s (disabled).
    #[arg(long, value_name = "DURATION", value_parser = span)]
    repeat_window: Option<Duration>,

    /// Dead-letter topic, or `none` to discard dead letters. Default: TOPIC-dead.
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,

    /// Keep unfinished jobs this long, regardless of the topic's retention. Default: 366d.
    #[arg(long, value_name = "DURATION", value_parser = span)]
    keep: Option<Duration>,

    /// Start position in a topic that the queue has not read yet. Default: start.
    #[arg(long, value_name = "PLACE")]
    begin: Option<Begin>,

    /// With `--begin start`, skip existing jobs that are older than this. Default: 0 (none).
    #[arg(long, value_name = "DURATION", value_parser = span)]
    begin_within: Option<Duration>,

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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Overflow {
    /// Reject writes that contain a job for the queue.
    Reject,
    /// Make the oldest waiting jobs dead letters.
    DeadLetter,
}

fn long_millis(time: Option<Duration>) -> Option<u64> {
    time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Restates a node's range error in terms of the flag.
fn range_error(message: &str) -> Option<String> {
    let (key, range) = ottla_apply::queue_option_range(message)?;
    Some(format!("--{} must be {range}", key.replace('_', "-")))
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
        begin_within_ms: long_millis(args.begin_within),
        keep_ms: long_millis(args.keep),
        ttl_ms: long_millis(args.ttl),
        max_length: args.max_length,
        overflow: args.overflow.map(|overflow| match overflow {
            Overflow::Reject => v1::Overflow::Reject.into(),
            Overflow::DeadLetter => v1::Overflow::DeadLetter.into(),
        }),
        idle_timeout_ms: long_millis(args.idle_timeout),
        priority_step_ms: millis(args.priority_step),
    };
    let admin = args.connection.client().await?.admin();
    // A mistyped topic must not leave a queue behind.
    for topic in &args.topics {
        admin.describe_topic(topic).await?;
    }
    if !args.removed_topics.is_empty() {
        let found = admin.describe_share_group(&args.queue).await?;
        let topics = found
            .partitions
            .iter()
            .map(|it| &it.topic)
            .chain(found.bindings.iter().map(|it| &it.topic));
        if let Some(unknown) =
            args.removed_topics.iter().find(|topic| !topics.clone().any(|it| it == *topic))
        {
            anyhow::bail!("the queue does not have the topic {}", printable(unknown));
        }
    }
    if let Err(error) = admin.alter_share_group(&args.queue, options, args.defaults).await {
        let restated = error.api().and_then(|error| range_error(&error.message));
        return Err(restated.map_or_else(|| error.into(), anyhow::Error::msg));
    }
    if !args.topics.is_empty() {
        admin.subscribe_share_group(&args.queue, args.topics).await?;
    }
    let found = super::subscribe_by_default(&admin, &args.queue).await?;
    if !args.removed_topics.is_empty() {
        admin.unsubscribe_share_group(&args.queue, args.removed_topics).await?;
    }
    let options = shown(&found.options.unwrap_or_default());
    let shown: Vec<_> = options.iter().map(|(name, value)| format!("{name} {value}")).collect();
    let text = || format!("queue {}: {}", printable(&args.queue), shown.join(", "));
    args.connection.format.print(text, || json!({ "queue": args.queue, "options": options }))?;
    Ok(())
}

/// The options by the names of their flags, as they can be typed.
pub(super) fn shown(options: &v1::ShareGroupOptions) -> BTreeMap<String, String> {
    let set = ottla_apply::queue_options(options)
        .into_iter()
        .map(|(key, it)| (key.replace('_', "-"), it));
    // A node omits this option while each topic has its own dead-letter topic.
    [("dead-letters".to_owned(), "*-dead".to_owned())].into_iter().chain(set).collect()
}
