//! Reads and writes the declaration of a queue.

use super::options;
use super::push::{self, Push};
use crate::core::node::{Location, Node, Reader};
use crate::core::state::State;
use crate::core::writer::{Writer, insert_rows, scalar};
use anyhow::Result;
use ottla_filter::Filter;
use ottla_proto::v1::{self, RecordFilter};
use std::collections::BTreeMap;
use toml_edit::{Array, InlineTable, Table};

const BINDING_KEYS: [&str; 5] =
    ["topic", "routing_key", "routing_pattern", "header_policy", "value_policy"];

pub(crate) struct Queue {
    pub(super) options: v1::ShareGroupOptions,
    /// The empty filter selects all records. `None` means the topic with the queue's name.
    pub(super) topics: Option<BTreeMap<String, (Location, Vec<RecordFilter>)>>,
    pub(super) removed_topics: Vec<String>,
    pub(crate) push: Option<Push>,
    pub(crate) renamed_from: Option<String>,
}

pub(in crate::core) fn parse(node: &Node, read: Reader<'_>) -> Result<Queue> {
    node.check_keys(
        &[
            &["topics", "bindings", "remove_topics", "renamed_from", "push", "absent"],
            options::KEYS,
        ]
        .concat(),
    )?;
    let mut topics = BTreeMap::new();
    for binding in node.list("bindings") {
        binding.check_keys(&BINDING_KEYS)?;
        let [_, key, pattern, headers, value] = BINDING_KEYS;
        let policy = |key| binding.optional(key, Node::json_text).map(Option::unwrap_or_default);
        let filter = RecordFilter {
            key: binding.optional(key, Node::text)?,
            pattern: binding.optional(pattern, Node::text)?,
            headers: policy(headers)?,
            value: policy(value)?,
        };
        Filter::parse(&filter).map_err(|it| binding.at.error(it))?;
        let topic = binding.required("topic")?;
        topics
            .entry(topic.text()?)
            .or_insert_with(|| (topic.at.clone(), Vec::new()))
            .1
            .push(filter);
    }
    let twice = |topic: &Node| {
        topic
            .at
            .error("a topic can be in only one of `topics`, `bindings` and `remove_topics`, once")
    };
    for topic in node.list("topics") {
        if topics.insert(topic.text()?, (topic.at.clone(), vec![RecordFilter::default()])).is_some()
        {
            return Err(twice(topic));
        }
    }
    let removed = node
        .list("remove_topics")
        .iter()
        .map(|it| if topics.contains_key(&it.text()?) { Err(twice(it)) } else { it.text() });
    Ok(Queue {
        options: options::parse(node)?,
        removed_topics: removed.collect::<Result<_>>()?,
        topics: node.get("topics").or(node.get("bindings")).map(|_| topics),
        renamed_from: node.optional("renamed_from", Node::text)?,
        push: node.optional("push", |it| Push::parse(it, read))?,
    })
}

pub(super) fn filters_by_topic(
    queue: &v1::DescribeShareGroupResponse,
) -> BTreeMap<&str, Vec<RecordFilter>> {
    let subscribed = queue.partitions.iter().map(|it| (&*it.topic, vec![RecordFilter::default()]));
    subscribed.chain(queue.bindings.iter().map(|it| (&*it.topic, it.filters.clone()))).collect()
}

pub(super) fn is_unfiltered(filters: &[RecordFilter]) -> bool {
    filters == [RecordFilter::default()]
}

pub(super) fn binding(topic: &str, filter: &RecordFilter) -> InlineTable {
    let [headers, value] =
        [&filter.headers, &filter.value].map(|it| (!it.is_empty()).then_some(&**it));
    let values = [Some(topic), filter.key.as_deref(), filter.pattern.as_deref(), headers, value];
    BINDING_KEYS.into_iter().zip(values).filter_map(|(key, it)| Some((key, it?))).collect()
}

pub(in crate::core) fn export(writer: &mut Writer<'_>, state: &State) {
    for (name, queue) in &state.queues {
        let set = queue.options.clone().unwrap_or_default();
        let is_temporary = set.idle_timeout_ms() > 0
            && set.begins_at_end()
            && set.dead_letter_topic.as_deref() == Some("");
        if is_temporary || ottla_proto::check_started_at(name).is_some() {
            continue;
        }
        if set.dead_letter_topic() == "(hidden)" {
            writer.warnings.push(format!(
                "queue {name} is not exported, because you may not describe its dead-letter topic"
            ));
            continue;
        }
        let topics = filters_by_topic(queue)
            .into_iter()
            .filter(|(topic, filters)| state.topics.contains_key(*topic) && !filters.is_empty());
        let (whole, bound): (Vec<_>, Vec<_>) = topics.partition(|it| is_unfiltered(&it.1));
        let mut table = Table::from_iter(
            (bound.is_empty() || !whole.is_empty())
                .then(|| ("topics", Array::from_iter(whole.iter().map(|it| it.0)))),
        );
        let mut rows = Vec::from_iter(
            bound.iter().flat_map(|(topic, filters)| filters.iter().map(|it| binding(topic, it))),
        );
        rows.sort_by_cached_key(ToString::to_string);
        insert_rows(&mut table, "bindings", rows);
        table.extend(
            options::without_defaults(&set, queue.push.is_some())
                .iter()
                .map(|(key, it)| (key, scalar(it))),
        );
        table.extend(queue.push.iter().map(|it| ("push", push::export(name, it))));
        writer.add("queues", name, table);
    }
}
