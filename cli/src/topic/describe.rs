//! `ottla topic describe`: what topics hold, where it is, and their options.

use super::held::{self, Held, Partition};
use super::{one_or_all, to_json, uuid};
use crate::connection::Connection;
use crate::unconfirmed::{Shown, or_known};
use ottla_cli::output::{Format, count, known, list, list_or_none, setting, size, table};
use ottla_client::{Client, TopicDescription, v1};
use serde_json::{Value, json};
use std::slice;

/// Show the size, partitions, replicas and options of topics.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic describe orders
  ottla topic describe orders refunds
  ottla topic describe orders --format json")]
pub(crate) struct Describe {
    /// Topic names.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(client: &Client, args: &Describe) -> anyhow::Result<()> {
    let (admin, format) = (client.admin(), args.connection.format);
    let (mut all, mut shown) = (Vec::new(), Vec::new());
    for name in &args.names {
        let confirmed = Box::pin(admin.describe_topic(name));
        let known = Box::pin(admin.local_topic(name));
        let Shown { what: described, is_confirmed } = or_known(confirmed, known, format).await?;
        let count = u32::try_from(described.topic.partitions.len()).unwrap_or(u32::MAX);
        let held = held::Logs::load(client, slice::from_ref(name)).await.partitions(name, count);
        match format {
            Format::Json => {
                let mut topic = json(&described);
                topic["confirmed"] = is_confirmed.into();
                tell(&held, &mut topic);
                all.push(topic);
            }
            Format::Text => shown.push(text(&described, &held)),
        }
    }
    format.print(|| shown.join("\n\n"), || one_or_all(all))?;
    Ok(())
}

/// Adds what the topic holds.
fn tell(held: &[Option<Partition>], topic: &mut Value) {
    Held::tell(held::total(held), topic);
    for (index, held) in held.iter().enumerate() {
        let partition = &mut topic["partitions"][index];
        partition["start"] = json!(held.map(|(extent, _)| extent.start));
        partition["end"] = json!(held.map(|(extent, _)| extent.end));
        Held::tell(held.map(|(_, held)| held), partition);
    }
}

fn source(option: &v1::TopicOption) -> &'static str {
    match option.source() {
        v1::topic_option::Source::Topic => "topic",
        v1::topic_option::Source::Cluster => "cluster",
        v1::topic_option::Source::Default | v1::topic_option::Source::Unspecified => "default",
    }
}

/// A topic with the value and source of every option. The source is `topic`, `cluster` or
/// `default`. An option without effect also has `no_effect`.
pub(crate) fn json(described: &TopicDescription) -> Value {
    let mut json = to_json(&described.topic);
    let option = |option: &v1::TopicOption| {
        let mut shown = json!({ "value": option.value, "source": source(option) });
        if option.no_effect {
            shown["no_effect"] = true.into();
        }
        (option.name.clone(), shown)
    };
    json["options"] = Value::Object(described.options.iter().map(option).collect());
    json
}

fn text(described: &TopicDescription, held: &[Option<Partition>]) -> String {
    let topic = &described.topic;
    let partitions = count(topic.partitions.len() as u64, "partition");
    let holds = held::total(held).map_or_else(String::new, |held| {
        format!(", {}, {}", count(held.records, "record"), size(held.log_bytes))
    });
    let restore = topic.restore.as_ref().map(|it| {
        format!(
            "\nclosed to clients until it is restored from {}",
            ottla_cli::output::printable(&it.source)
        )
    });
    let head = format!(
        "topic {}: {partitions}{holds}\nid {}{}",
        topic.name,
        uuid(&topic.topic_id),
        restore.unwrap_or_default()
    );
    let (mut sizes, mut places) = (Vec::new(), Vec::new());
    for (partition, held) in topic.partitions.iter().zip(held) {
        let index = partition.partition.to_string();
        let extent = held.map(|(extent, _)| extent);
        let (start, end) = (extent.map(|all| all.start), extent.map(|all| all.end));
        let mut row = vec![index.clone(), known(start), known(end)];
        row.extend(Held::cells(held.map(|(_, held)| held)));
        sizes.push(row);
        places.push(vec![
            index,
            partition.leader_id.map_or_else(|| "none".to_owned(), |id| id.to_string()),
            partition.leader_epoch.to_string(),
            list(&partition.replicas),
            list_or_none(&partition.isr),
            list_or_none(&partition.elr),
        ]);
    }
    let options = described.options.iter().map(|option| {
        let value = setting(&option.name, &option.value);
        let note = if option.no_effect { " (no effect)" } else { "" };
        vec![option.name.clone(), value + note, source(option).to_owned()]
    });
    let sizes = table(&["PARTITION", "START", "END", "RECORDS", "SIZE", "PER SECOND"], sizes);
    let places = table(&["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "ELR"], places);
    let options = table(&["OPTION", "VALUE", "SOURCE"], options);
    format!("{head}\n\n{sizes}\n\n{places}\n\n{options}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    #[test]
    fn a_partition_without_leader_is_shown_as_such() {
        let partition = v1::PartitionMetadata {
            replicas: vec![1, 2, 3],
            elr: vec![2],
            ..v1::PartitionMetadata::default()
        };
        let topic = v1::TopicMetadata {
            name: "orders".to_owned(),
            topic_id: vec![0; 16].into(),
            partitions: vec![partition],
            configs: HashMap::from([("durability".to_owned(), "memory".to_owned())]),
            ..v1::TopicMetadata::default()
        };
        let option = |name: &str, value: &str, source: v1::topic_option::Source| v1::TopicOption {
            name: name.to_owned(),
            value: value.to_owned(),
            source: source.into(),
            ..v1::TopicOption::default()
        };
        let options = vec![
            option("durability", "memory", v1::topic_option::Source::Topic),
            option("segment.ms", "604800000", v1::topic_option::Source::Default),
        ];
        let described = TopicDescription { topic, options };
        let text = text(&described, &[None]);
        assert!(text.contains("durability  memory  topic\n"), "{text}");
        assert!(text.ends_with("segment.ms  7d      default"), "{text}");
        assert!(text.contains("\n0          none    0      1,2,3     none  2\n"), "{text}");
        let json = json(&described);
        assert!(json["partitions"][0]["leader"].is_null());
        assert_eq!(json["configs"], json!({ "durability": "memory" }));
        assert_eq!(
            json["options"]["segment.ms"],
            json!({ "value": "604800000", "source": "default" })
        );
    }
}
