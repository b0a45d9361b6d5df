//! `ottla queue list` and `describe`: queue backlogs.

use super::{Named, push};
use crate::connection::Connection;
use crate::filter;
use crate::group::{names, warn_of_silent};
use ottla_cli::output::{self, Format, count, known, printable, table};
use ottla_client::{Reached, v1};
use ottla_http_api::json::totals;
use serde_json::{Value, json};
use std::time::Duration;

/// Refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// List queues with the number of waiting jobs and the age of the oldest.
#[derive(clap::Args)]
#[command(
    visible_alias = "stats",
    after_help = "\
Examples:
  ottla queue list
  ottla queue stats mails --watch
  ottla queue list --format json \\
      | jq -r '.queues[] | select(.waiting > 1000).queue'"
)]
pub(crate) struct List {
    /// Show only this queue.
    #[arg(value_name = "QUEUE")]
    queue: Option<String>,

    /// Refresh every two seconds.
    #[arg(long)]
    watch: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// Jobs available to workers, including those that the coordinator has not counted yet.
fn waiting(queue: &v1::ListedShareGroup) -> u64 {
    queue.ready + queue.unread
}

/// How long the next job has been waiting, in seconds.
fn oldest_seconds(queue: &v1::ListedShareGroup) -> Option<f64> {
    let now = ottla_host::unix_time();
    let sent = Duration::from_millis(u64::try_from(queue.oldest_ms?).ok()?);
    Some(now.saturating_sub(sent).as_secs_f64())
}

pub(super) async fn run(args: &List) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    loop {
        let (queues, silent) = if let Some(queue) = &args.queue {
            (Vec::from_iter(admin.describe_share_group(queue).await?.group), Vec::new())
        } else {
            let Reached { found, silent } = admin.reachable_share_groups().await?;
            (found, silent)
        };
        let json = || {
            let queues: Vec<Value> = queues.iter().map(to_json).collect();
            json!({ "queues": queues, "silent_nodes": names(&silent) })
        };
        args.connection.format.print(|| text(&queues), json)?;
        warn_of_silent(&silent, "queues", args.connection.format);
        if !args.watch {
            return Ok(());
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
        output::again(args.connection.format)?;
    }
}

fn text(queues: &[v1::ListedShareGroup]) -> String {
    let heading =
        ["QUEUE", "WORKERS", "WAITING", "OLDEST JOB", "IN PROGRESS", "SCHEDULED", "DEAD LETTERS"];
    let rows = queues.iter().map(|queue| {
        vec![
            queue.group.clone(),
            queue.workers.to_string(),
            waiting(queue).to_string(),
            known(oldest_seconds(queue).map(|seconds| format!("{seconds:.1} s"))),
            queue.leased.to_string(),
            queue.later.to_string(),
            queue.dead_letters.to_string(),
        ]
    });
    let problems = queues.iter().flat_map(|queue| {
        problems(queue).map(|problem| format!("\nqueue {}: {problem}", printable(&queue.group)))
    });
    table(&heading, rows) + &problems.collect::<String>()
}

fn problems(queue: &v1::ListedShareGroup) -> impl Iterator<Item = String> {
    let full = queue.full.then(|| "full, so new jobs are rejected".to_owned());
    let counts = [
        (queue.unmeasured_partitions.into(), "partitions whose waiting jobs are unknown"),
        (queue.lost, "offsets that were deleted from the log before they were done"),
        (queue.unparsable, "records that were skipped because the value is not a JSON object"),
    ];
    let counts = counts.into_iter().filter(|(n, _)| *n > 0).map(|(n, what)| format!("{what}: {n}"));
    let reported = queue.problems.iter().map(|problem| printable(problem).to_string());
    full.into_iter().chain(counts).chain(reported)
}

fn to_json(queue: &v1::ListedShareGroup) -> Value {
    let mut json = json!({
        "queue": queue.group,
        "workers": queue.workers,
        "waiting": waiting(queue),
        "ready": queue.ready,
        "uncounted": queue.unread,
        "oldest_seconds": oldest_seconds(queue),
        "working": queue.leased,
        "later": queue.later,
        "dead": queue.dead,
        "unmeasured_partitions": queue.unmeasured_partitions,
        "full": queue.full,
        "problems": queue.problems,
    });
    for (reason, count) in totals(queue) {
        json[reason] = count.into();
    }
    json
}

/// Without the push, whose URL may contain a secret.
pub(crate) fn described_json(found: &v1::DescribeShareGroupResponse) -> Value {
    let options = super::set::shown(&found.options.clone().unwrap_or_default());
    let mut described = to_json(&found.group.clone().unwrap_or_default());
    described["options"] = json!(options);
    described["coordinator"] = found.coordinator_id.into();
    described["workers"] = found
        .workers
        .iter()
        .map(|one| json!({ "worker": one.member_id, "client_id": one.client_id, "host": one.host }))
        .collect();
    described["partitions"] = found.partitions.iter().map(partition).collect();
    let binding = |one: &v1::TopicBindings| {
        let filters: Value = one.filters.iter().map(filter::to_json).collect();
        json!({ "topic": one.topic, "filters": filters })
    };
    described["bindings"] = found.bindings.iter().map(binding).collect();
    described
}

pub(super) async fn describe(args: &Named) -> anyhow::Result<()> {
    let found = args.connection.client().await?.admin().describe_share_group(&args.queue).await?;
    if args.connection.format == Format::Json {
        let mut described = described_json(&found);
        described["push"] = json!(found.push.as_ref().map(push::to_json));
        return Ok(output::json(&described)?);
    }
    let queue = found.group.unwrap_or_default();
    let options = super::set::shown(&found.options.unwrap_or_default());
    let oldest = oldest_seconds(&queue);
    let oldest = oldest.map_or_else(String::new, |seconds| format!(" (oldest {seconds:.1} s)"));
    output::line(&format!(
        "queue {}: {} waiting{oldest}, {}, coordinated by node {}",
        printable(&queue.group),
        count(waiting(&queue), "job"),
        count(queue.workers.into(), "worker"),
        found.coordinator_id,
    ))?;
    let options = options.into_iter().map(|(name, value)| format!("{name} {value}"));
    output::line(&options.collect::<Vec<_>>().join(", "))?;
    let counts = totals(&queue).into_iter().filter(|(_, count)| *count > 0);
    let counts = Vec::from_iter(
        counts.map(|(reason, count)| format!("{} {count}", reason.replace('_', " "))),
    );
    let counts = (!counts.is_empty()).then(|| format!("totals: {}", counts.join(", ")));
    for line in found.push.iter().map(push::text).chain(counts).chain(problems(&queue)) {
        output::line(&line)?;
    }
    if !found.bindings.is_empty() {
        let rows = found.bindings.iter().flat_map(|one| {
            let none = one.filters.is_empty().then(|| "no records".to_owned());
            one.filters
                .iter()
                .map(filter::flags)
                .chain(none)
                .map(|text| vec![one.topic.clone(), text])
        });
        let skipped = count(queue.skipped, "record");
        output::line(&format!(
            "\n{}\n{skipped} matched no binding",
            table(&["TOPIC", "BINDING"], rows)
        ))?;
    }
    if !found.workers.is_empty() {
        let rows = found.workers.iter().zip(1..).map(|(worker, number)| {
            vec![number.to_string(), worker.client_id.clone(), worker.host.clone()]
        });
        output::line(&format!("\n{}", table(&["WORKER", "CLIENT ID", "HOST"], rows)))?;
    }
    let heading =
        ["TOPIC", "PARTITION", "COMPLETED UP TO", "WAITING", "IN PROGRESS", "SCHEDULED", "DEAD"];
    let rows = found.partitions.iter().map(|one| {
        let waiting = one.ready + one.unread;
        let counts = [one.start, waiting, one.leased, one.later, one.dead];
        let mut row = vec![one.topic.clone(), one.partition.to_string()];
        row.extend(counts.iter().map(u64::to_string));
        row
    });
    Ok(output::line(&format!("\n{}", table(&heading, rows)))?)
}

fn partition(one: &v1::SharePartition) -> Value {
    json!({
        "topic": one.topic,
        "partition": one.partition,
        "done_until": one.start,
        "waiting": one.ready + one.unread,
        "working": one.leased,
        "later": one.later,
        "dead": one.dead,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_wait_whether_they_are_read_or_not() {
        let queue = v1::ListedShareGroup {
            group: "mails".to_owned(),
            ready: 3,
            unread: 4,
            later: 2,
            ..Default::default()
        };
        assert!(
            text(std::slice::from_ref(&queue))
                .ends_with("mails  0        7        -           0            2          0")
        );
        assert_eq!(to_json(&queue)["waiting"], 7);
    }
}
