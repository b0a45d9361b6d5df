//! `ottla mirror list` and `ottla mirror describe`.

use super::json::{self, state};
use super::{Named, section};
use crate::connection::Connection;
use ottla_cli::output::{count, known, list as join, printable, rate, table};
use ottla_client::v1::{self, MirrorState};
use std::collections::BTreeMap;

/// How many partitions are named for one error.
const NAMED_PARTITIONS: usize = 5;

/// Show a mirror's progress, lag and problems.
///
/// Lag counts offsets, which include transaction markers and compacted records. BEHIND is the time
/// since nothing was missing. Exits with 0 in every state.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror describe old-kafka
  ottla mirror describe old-kafka --partitions
  ottla mirror describe old-kafka --format json | jq .lag.records")]
pub(crate) struct Describe {
    /// Show every partition with its offsets.
    #[arg(long)]
    partitions: bool,

    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn list(connection: &Connection) -> anyhow::Result<()> {
    let mirrors = connection.client().await?.admin().describe_mirrors("", false).await?;
    let heading = ["MIRROR", "STATE", "SOURCE", "TOPICS", "COPIED", "LAG", "BEHIND", "PROBLEMS"];
    let row = |mirror: &v1::Mirror| {
        let mut row = vec![mirror.name.clone(), state(mirror.state()).to_owned()];
        row.extend([join(&mirror.bootstrap_servers), mirror.topics.len().to_string()]);
        row.extend(progress(mirror));
        row.push((mirror.problems.len() + errors(&mirror.topics).len()).to_string());
        row
    };
    Ok(connection
        .format
        .print(|| table(&heading, mirrors.iter().map(row)), || json::list(&mirrors))?)
}

pub(super) async fn describe(args: &Describe) -> anyhow::Result<()> {
    let connection = &args.mirror.connection;
    let mirror = args.mirror.fetch(&connection.client().await?.admin(), args.partitions).await?;
    Ok(connection.format.print(|| text(&mirror, args.partitions), || json::mirror(&mirror))?)
}

fn text(mirror: &v1::Mirror, with_partitions: bool) -> String {
    let facts = facts(mirror).into_iter();
    let facts = facts.map(|(label, value)| format!("\n{label:<15}{}", printable(&value)));
    let (name, facts) = (printable(&mirror.name), facts.collect::<String>());
    let mut text = format!("mirror {name}: {}{facts}", state(mirror.state()));
    if !mirror.topics.is_empty() {
        let rows = mirror.topics.iter().map(|topic| {
            let mut row = vec![topic.name.clone(), state(topic.state()).to_owned()];
            row.push(topic.partition_count.to_string());
            row.extend(progress_cells(topic.records, topic.lag));
            row
        });
        let heading = ["TOPIC", "STATE", "PARTITIONS", "COPIED", "LAG", "BEHIND"];
        text += &format!("\n\n{}", table(&heading, rows));
    }
    if with_partitions && mirror.topics.iter().any(|topic| !topic.partitions.is_empty()) {
        text += &format!("\n\n{}", partition_table(&mirror.topics, "LAG"));
    }
    text += &section("warnings", &mirror.warnings);
    text += &section("problems", &mirror.problems);
    text + &section("partitions that are not copying", &errors(&mirror.topics))
}

fn facts(mirror: &v1::Mirror) -> Vec<(&'static str, String)> {
    let v1::Mirror { bootstrap_servers, security, source_cluster_id, .. } = mirror;
    let options = mirror.options.clone().unwrap_or_default();
    let yes_or_no = |is_on: bool| if is_on { "yes" } else { "no" }.to_owned();
    let mut facts = vec![
        ("source", format!("{}, {security}, cluster {source_cluster_id}", join(bootstrap_servers))),
        ("topics", patterns(&options.topics, &options.exclude_topics)),
        ("groups", patterns(&options.groups, &options.exclude_groups)),
        ("ACLs", yes_or_no(options.acls)),
        ("follow deletes", yes_or_no(options.follow_deletes)),
    ];
    if mirror.state() == MirrorState::Promoted {
        return facts;
    }
    let limit = match options.bytes_per_second {
        0 => String::new(),
        limit => format!(" (limit {} per node)", rate(limit as f64)),
    };
    let ([copied, _, behind], lag) = (progress(mirror), mirror.lag.and_then(|lag| lag.records));
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "unknown".to_owned());
    let age = mirror.offsets_age_ms.map(|ms| format!("{} old", span(ms)));
    if mirror.topics.iter().any(is_following) {
        facts.extend([
            ("copied", copied),
            ("lag", or_unknown(lag.map(|records| count(records, "record")))),
            ("behind", behind),
            ("rate", rate(mirror.bytes_per_second as f64) + &limit),
            ("remaining", or_unknown(mirror.remaining_ms.map(span))),
            ("group offsets", age.unwrap_or_else(|| "not all copied yet".to_owned())),
        ]);
    } else {
        facts.push(("copied", format!("no topic is being copied{limit}")));
    }
    facts
}

fn patterns(include: &[String], exclude: &[String]) -> String {
    let included = if include.is_empty() { "all".to_owned() } else { include.join(", ") };
    if exclude.is_empty() { included } else { format!("{included} except {}", exclude.join(", ")) }
}

fn is_following(topic: &v1::MirrorTopic) -> bool {
    topic.state() != MirrorState::Promoted
}

fn progress(mirror: &v1::Mirror) -> [String; 3] {
    let records = mirror.topics.iter().map(|topic| topic.records).fold(0, u64::saturating_add);
    // Without topics the lag is 0, which would read as a complete copy.
    progress_cells(records, mirror.lag.filter(|_| mirror.topics.iter().any(is_following)))
}

/// Formats the columns COPIED, LAG and BEHIND.
fn progress_cells(records: u64, lag: Option<v1::MirrorLag>) -> [String; 3] {
    let lag = lag.unwrap_or_default();
    let copied = lag.records.map(|missing| percent(records, missing));
    [known(copied), known(lag.records), known(lag.ms.map(span))]
}

/// Rounds down, so that 100% means that nothing is missing.
fn percent(copied: u64, missing: u64) -> String {
    if missing == 0 {
        return "100%".to_owned();
    }
    let permille = u128::from(copied) * 1000 / (u128::from(copied) + u128::from(missing));
    format!("{}.{}%", permille / 10, permille % 10)
}

fn span(ms: u64) -> String {
    let (seconds, minutes, hours) = (ms / 1000, ms / 60_000, ms / 3_600_000);
    match seconds {
        0..10 => format!("{seconds}.{}s", ms % 1000 / 100),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m {}s", seconds % 60),
        3600..86_400 => format!("{hours}h {}m", minutes % 60),
        _ => format!("{}d {}h", hours / 24, hours % 24),
    }
}

pub(super) fn partition_table(topics: &[v1::MirrorTopic], lag_heading: &str) -> String {
    let rows = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let lag = partition.lag.unwrap_or_default();
            vec![
                topic.name.clone(),
                partition.partition.to_string(),
                state(partition.state()).to_owned(),
                known(partition.end_offset),
                known(partition.source_end_offset),
                known(lag.records),
                known(lag.ms.map(span)),
            ]
        })
    });
    table(&["TOPIC", "PARTITION", "STATE", "END", "SOURCE END", lag_heading, "BEHIND"], rows)
}

/// Lists each error once with its partitions, stopped ones first. An outage of the source gives
/// all partitions the same error.
pub(super) fn errors(topics: &[v1::MirrorTopic]) -> Vec<String> {
    let mut by_error: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|it| !it.error.is_empty()) {
            let key = (std::cmp::Reverse(partition.state()), &partition.error);
            by_error
                .entry(key)
                .or_default()
                .push(format!("{}-{}", topic.name, partition.partition));
        }
    }
    let lines = by_error.into_iter().map(|((order, error), mut names)| {
        let more = names.len().saturating_sub(NAMED_PARTITIONS);
        names.truncate(NAMED_PARTITIONS);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{}{more} ({}): {error}", names.join(", "), state(order.0))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirror() -> v1::Mirror {
        let lag = Some(v1::MirrorLag { records: Some(250), ms: Some(61_000) });
        let partition = |partition| {
            let (state, error) = match partition {
                6 => (MirrorState::Stopped, "gone\x1b[2J"),
                _ => (MirrorState::Retrying, "no route"),
            };
            let (state, error) = (state.into(), error.to_owned());
            v1::MirrorPartition { partition, state, error, ..Default::default() }
        };
        let topic = v1::MirrorTopic {
            name: "t".into(),
            state: MirrorState::Stopped.into(),
            partition_count: 7,
            lag,
            records: 750,
            partitions: (0..7).map(partition).collect(),
            ..Default::default()
        };
        let options = v1::MirrorOptions {
            exclude_topics: vec!["tmp-.*".into()],
            bytes_per_second: 50_000_000,
            ..Default::default()
        };
        v1::Mirror {
            name: "m".into(),
            bootstrap_servers: vec!["kafka:9092".into()],
            security: "SSL".into(),
            source_cluster_id: "c\n".into(),
            options: Some(options),
            state: MirrorState::Stopped.into(),
            topics: vec![topic],
            problems: vec!["group \u{202e}".into()],
            lag,
            bytes_per_second: 2_000_000,
            remaining_ms: None,
            warnings: Vec::new(),
            offsets_age_ms: Some(1_250),
            promoted_at_ms: 0,
        }
    }

    #[test]
    fn the_description_shows_progress_and_escapes_text_from_the_source() {
        let expected = r"mirror m: stopped
source         kafka:9092, SSL, cluster c\n
topics         all except tmp-.*
groups         all
ACLs           no
follow deletes no
copied         75.0%
lag            250 records
behind         1m 1s
rate           2.0 MB/s (limit 50.0 MB/s per node)
remaining      unknown
group offsets  1.2s old

TOPIC  STATE    PARTITIONS  COPIED  LAG  BEHIND
t      stopped  7           75.0%   250  1m 1s

problems:
  group \u{202e}

partitions that are not copying:
  t-6 (stopped): gone\u{1b}[2J
  t-0, t-1, t-2, t-3, t-4 and 1 more (retrying): no route";
        assert_eq!(text(&mirror(), false), expected);
        assert!(text(&mirror(), true).contains("SOURCE END"));
    }

    #[test]
    fn only_a_complete_copy_shows_100_percent() {
        assert_eq!([percent(0, 0), percent(u64::MAX, 1), percent(0, 5)], ["100%", "99.9%", "0.0%"]);
        let lag = Some(v1::MirrorLag { records: Some(0), ms: Some(0) });
        assert_eq!(progress(&v1::Mirror { lag, ..Default::default() }), ["-", "-", "-"]);
    }

    #[test]
    fn long_times_have_two_units() {
        assert_eq!([59_999, 3_720_000, 90_000_000].map(span), ["59s", "1h 2m", "1d 1h"]);
    }

    #[test]
    fn json_has_state_names_and_null_for_unknown_values() {
        let json = json::mirror(&mirror());
        assert_eq!(json["state"], "stopped");
        assert_eq!(json["lag"]["records"], 250);
        assert_eq!(json.get("remaining_ms"), Some(&serde_json::Value::Null));
        assert_eq!(json["topics"][0]["partitions"][6]["error"], "gone\x1b[2J");
    }
}
