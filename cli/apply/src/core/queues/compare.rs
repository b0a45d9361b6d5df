//! Plans the changes of a queue.

use super::file::{Queue, binding, filters_by_topic, is_unfiltered};
use super::options;
use super::push::without_path;
use crate::core::node::{Location, suggestion};
use crate::core::plan::{Change, Phase, Plan, Step, differences};
use crate::core::state::{Options, State};
use anyhow::Result;
use ottla_access::Operation::{Alter, Create, Delete, Read, Write};
use ottla_access::ResourceKind::{Group, Topic};
use ottla_coordinator::share::{MAX_BINDINGS_BYTES, MAX_FILTERS};
use ottla_filter::Filter;
use ottla_proto::v1::{self, DescribeShareGroupResponse as Description, RecordFilter};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

type Filters<'a> = BTreeMap<&'a str, Vec<RecordFilter>>;

/// `topics` are those that exist after the run.
pub(in crate::core) fn plan(
    plan: &mut Plan,
    state: &State,
    topics: &BTreeSet<&str>,
    name: &str,
    at: &Location,
    new: Option<&Queue>,
) -> Result<()> {
    let previous = new.and_then(|it| state.queues.get_key_value(it.renamed_from.as_ref()?));
    let (found, none) =
        (previous.map(|it| it.1).or(state.queues.get(name)), Description::default());
    let (old, mut change) =
        (found.unwrap_or(&none), Change::new("queue", name, at, found.is_some(), new.is_some()));
    if let Some((from, queue)) = previous {
        rename(&mut change, from, queue, state.queues.get(name))?;
    }
    let (mut before, after) = (
        filters_by_topic(old),
        new.map(|it| declared_filters(it, name, topics)).transpose()?.unwrap_or_default(),
    );
    if before.keys().chain(after.keys()).any(|it| state.is_mirrored(it)) {
        plan.warn(&change.error("skipped, because a mirror copies its topic"));
        return Ok(());
    }
    let Some(new) = new else {
        if found.is_some() {
            discard(&mut change, old, None)?;
        }
        plan.add(change);
        return Ok(());
    };

    for topic in new.removed_topics.iter().filter(|it| before.remove(it.as_str()).is_some()) {
        discard(&mut change, old, Some(topic))?;
    }
    // First, so that the old receiver gets no jobs of new bindings.
    if let (Some(push), None) = (&old.push, &new.push) {
        change.field("push.url", Some(without_path(push.url())), None);
        change.steps.push((Phase::Queues, Step::SetPush(None)));
    }
    let all = BTreeSet::from_iter(before.keys().chain(after.keys()).copied());
    set_options(&mut change, old, new, &all, topics)?;
    for &topic in all.intersection(topics) {
        match (before.get(topic), after.get(topic)) {
            (Some(filters), None) if is_unfiltered(filters) => {
                plan.warn_of_drift(&change.error(format_args!("the cluster's queue also has the topic {topic}: add that to `topics` or `remove_topics`"
                )));
            }
            (old, Some(filters)) if old.is_none() && !new.options.begins_at_end() => {
                change.new_topics.push(topic.to_owned());
                bind(&mut change, topic, None, filters);
            }
            (old, new) => {
                bind(&mut change, topic, old.map(Vec::as_slice), new.map_or(&[], Vec::as_slice))
            }
        }
    }
    if let Some(push) = &new.push {
        push.plan(
            plan,
            &mut change,
            &old.push.clone().unwrap_or_default(),
            state.pushes.get(name),
        )?;
    }
    require_permissions(&mut change, old, new, &all);
    plan.add(change);
    Ok(())
}

fn declared_filters<'a>(
    queue: &'a Queue,
    name: &'a str,
    topics: &BTreeSet<&str>,
) -> Result<Filters<'a>> {
    let Some(declared) = &queue.topics else {
        let has_topic = topics.contains(name) && queue.removed_topics.iter().all(|it| it != name);
        return Ok(Filters::from_iter(has_topic.then(|| (name, vec![RecordFilter::default()]))));
    };
    let mut bytes = 0;
    for (topic, (at, filters)) in declared {
        if !topics.contains(&**topic) {
            let hint = suggestion(topic, topics.iter().copied()).unwrap_or_default();
            return Err(at.error(format_args!(
                "topic `{topic}` would not exist after this run, or is hidden from you{hint}"
            )));
        }
        bytes += v1::TopicBindings {
            topic: topic.clone(),
            filters: filters.clone(),
            earlier: Vec::new(),
        }
        .encoded_len();
        if bytes > MAX_BINDINGS_BYTES || filters.len() > MAX_FILTERS {
            return Err(at.error(format_args!("the bindings of a queue are limited to {MAX_BINDINGS_BYTES} bytes, and {MAX_FILTERS} for each topic")));
        }
    }
    Ok(declared.iter().map(|(topic, it)| (&**topic, it.1.clone())).collect())
}

fn jobs(queue: &Description, topic: Option<&str>) -> String {
    let all = queue.group.clone().unwrap_or_default();
    let count = match topic {
        None => all.ready + all.leased + all.later + all.dead + all.unread,
        Some(topic) => queue
            .partitions
            .iter()
            .filter(|it| it.topic == topic)
            .map(|it| it.ready + it.leased + it.later + it.dead + it.unread)
            .sum(),
    };
    let rest = if all.unmeasured_partitions > 0 {
        ", and an unknown number in unreachable partitions"
    } else {
        ""
    };
    format!("up to {count} unfinished jobs{rest}")
}

fn rename(
    change: &mut Change,
    from: &str,
    queue: &Description,
    target: Option<&Description>,
) -> Result<()> {
    [queue].into_iter().chain(target).try_for_each(|it| check_no_workers(change, it))?;
    let name = change.name.clone();
    change.field("name", Some(from.to_owned()), Some(name.clone()));
    // Also after an interrupted rename.
    change.impacts.extend(target.map(|it| {
        format!(
            "the queue exists already, and the progress of {from} replaces its {}",
            jobs(it, None)
        )
    }));
    let letters = queue.group.as_ref().map_or(0, |it| it.dead_letters);
    change.impacts.extend((letters > 0).then(|| {
        format!("up to {letters} dead letters can be redriven only before the queue is renamed")
    }));
    for (operation, group) in [(Read, from), (Delete, from), (Read, &name)] {
        change.require(operation, Group, group);
    }
    queue.partitions.iter().for_each(|it| change.require(Read, Topic, &it.topic));
    change.steps.push((Phase::Queues, Step::RenameQueue(from.to_owned())));
    Ok(())
}

fn check_no_workers(change: &Change, queue: &Description) -> Result<()> {
    if !queue.workers.is_empty() {
        return Err(change.error(if queue.push.is_some() {
            "first remove its push, in a separate run"
        } else {
            "first stop its workers"
        }));
    }
    Ok(())
}

/// Deletes the queue, or one of its topics.
fn discard(change: &mut Change, queue: &Description, topic: Option<&str>) -> Result<()> {
    check_no_workers(change, queue)?;
    change.field("topic", topic.map(str::to_owned), None);
    change.impacts.push(format!("deletes {}", jobs(queue, topic)));
    change.require(Delete, Group, &change.name.clone());
    change.steps.push((
        Phase::Queues,
        topic.map_or(Step::DeleteQueue, |it| Step::Unsubscribe(it.to_owned())),
    ));
    Ok(())
}

fn set_options(
    change: &mut Change,
    old: &Description,
    new: &Queue,
    own_topics: &BTreeSet<&str>,
    topics: &BTreeSet<&str>,
) -> Result<()> {
    let (after, dead_letters) =
        (options::in_force(&new.options, new.push.is_some()), new.options.dead_letter_topic());
    if own_topics.contains(dead_letters) || old.partitions.is_empty() && dead_letters == change.name
    {
        return Err(change
            .error(format_args!("dead letters in {dead_letters} would become its jobs again")));
    }
    match &old.options {
        // A push changes a default, and a node does not tell whether that option is set.
        Some(before)
            if options::shown(before) == options::shown(&after)
                && old.push.is_some() == new.push.is_some() =>
        {
            return Ok(());
        }
        Some(before) => {
            change.fields.extend(differences(&options::shown(before), &options::shown(&after)));
            change.impacts.extend(
                options::impacts(before, &after).map(|it| format!("{it} {}", jobs(old, None))),
            );
        }
        None => change.fields.extend(differences(
            &Options::new(),
            &options::without_defaults(&after, new.push.is_some()),
        )),
    }
    if !dead_letters.is_empty() {
        change.require(Write, Topic, dead_letters);
        change.permissions.extend(
            (!topics.contains(dead_letters)).then(|| (Topic, dead_letters.to_owned(), Create)),
        );
    }
    // A node discards a queue that has neither topics nor options, so one option is always set. This
    // one also confirms the start of a queue that was deleted, which the plan has counted.
    let set = v1::ShareGroupOptions { begins_at_end: after.begins_at_end, ..new.options.clone() };
    change.steps.push((Phase::Queues, Step::SetQueue(set)));
    Ok(())
}

fn bind(change: &mut Change, topic: &str, old: Option<&[RecordFilter]>, new: &[RecordFilter]) {
    let only_in = |these: &[RecordFilter], others: &[RecordFilter]| {
        let others = Vec::from_iter(others.iter().map(Filter::parse));
        Vec::from_iter(
            these
                .iter()
                .filter(|it| !others.contains(&Filter::parse(it)))
                .map(|it| binding(topic, it).to_string()),
        )
    };
    let (removed, added) =
        (only_in(old.unwrap_or_default(), new), only_in(new, old.unwrap_or_default()));
    if old.is_none() && is_unfiltered(new) {
        change.field("topic", None, Some(topic.to_owned()));
        change.steps.push((Phase::Queues, Step::Subscribe(topic.to_owned())));
    } else if removed.len() + added.len() > 0 {
        change.impacts.extend((!removed.is_empty() && !is_unfiltered(new)).then(|| {
            format!("new records of {topic} that only the old bindings match are never delivered")
        }));
        removed.into_iter().for_each(|it| change.field("binding", Some(it), None));
        added.into_iter().for_each(|it| change.field("binding", None, Some(it)));
        change.steps.push((Phase::Queues, Step::Bind(topic.to_owned(), new.to_vec())));
    }
}

/// A node cannot check these in advance, because the queue and its topics may not exist yet.
fn require_permissions(
    change: &mut Change,
    old: &Description,
    new: &Queue,
    topics: &BTreeSet<&str>,
) {
    let (name, limit) = (
        change.name.clone(),
        options::limit(&options::in_force(&new.options, false), v1::Overflow::Reject),
    );
    let is_new_limit = limit > 0
        && old.options.as_ref().is_none_or(|it| options::limit(it, v1::Overflow::Reject) != limit);
    let mut reads_all = false;
    change.require(Alter, Group, &name);
    for (_, step) in change.steps.clone() {
        match step {
            Step::Subscribe(topic) | Step::Bind(topic, _) => {
                change.require(Read, Topic, &topic);
                change.permissions.extend((limit > 0).then_some((Topic, topic, Alter)));
            }
            Step::Unsubscribe(topic) => change.require(Read, Topic, &topic),
            Step::SetPush(push) => {
                change.require(Read, Group, &name);
                reads_all |= push.is_some();
            }
            _ => reads_all |= !new.options.dead_letter_topic().is_empty(),
        }
    }
    for operation in
        [reads_all.then_some(Read), is_new_limit.then_some(Alter)].into_iter().flatten()
    {
        topics.iter().for_each(|it| change.require(operation, Topic, it));
    }
}
