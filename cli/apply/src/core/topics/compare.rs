//! Plans the changes of a topic.

use super::file::{MIN_ISR, Topic, min_isr, target_factor};
use super::impact::{Shape, compare_shapes};
use crate::core::node::Location;
use crate::core::plan::{Change, Extent, Phase, Plan, Step, differences};
use crate::core::state::{Options, State};
use anyhow::Result;
use ottla_access::{Operation, ResourceKind};
use ottla_client::{NewTopic, TopicChange};
use ottla_metadata::records::{KEY_INDEX, KEY_PARTITIONER};
use ottla_proto::v1;

pub(in crate::core) fn plan(
    plan: &mut Plan,
    state: &State,
    name: &str,
    at: &Location,
    new: Option<&Topic>,
) -> Result<()> {
    let old = state.topics.get(name);
    let mut change = Change::new("topic", name, at, old.is_some(), new.is_some());
    match (old, new) {
        (None, None) => {}
        (Some(old), _) if old.is_mirrored => {
            plan.warn(&change.error("skipped, because a mirror copies it"))
        }
        (Some(old), _) if old.restore.is_some() => return Err(change.error("it is being restored")),
        (Some(old), None) => {
            if state.in_force(&old.configs.clone().into_iter().collect())?.deletion_protection {
                return Err(
                    change.error("first turn off its deletion.protection, in a separate run")
                );
            }
            change.unmeasured.push(("deletes its jobs in all queues, and", Extent::All));
            change.require(Operation::Delete, ResourceKind::Topic, name);
            change.steps.push((Phase::DeleteTopics, Step::DeleteTopic));
        }
        (None, Some(new)) => {
            let shape = Shape {
                partitions: new.partitions.unwrap_or(0),
                factor: new.factor.unwrap_or(0),
                options: new.options.clone(),
            };
            change.fields.extend(differences(&Options::new(), &shape.fields()));
            // Reverting a deletion in the files does not bring the records back.
            if state.restorable_topics.contains(name) {
                change.impacts.push(format!("the new topic is empty; `ottla topic restore {name}` restores the deleted one instead"));
            }
            change.require(Operation::Create, ResourceKind::Topic, name);
            let topic = NewTopic {
                replication_factor: shape.factor,
                configs: shape.options.into_iter().collect(),
                ..NewTopic::new(name, shape.partitions)
            };
            change.steps.push((Phase::Topics, Step::CreateTopic(topic)));
        }
        (Some(old), Some(new)) => update(&mut change, state, old, new)?,
    }
    plan.add(change);
    Ok(())
}

fn update(
    change: &mut Change,
    state: &State,
    found: &v1::TopicSummary,
    declared: &Topic,
) -> Result<()> {
    let old = Shape {
        partitions: found.partitions,
        factor: target_factor(found),
        options: found.configs.clone().into_iter().collect(),
    };
    let mut new = Shape {
        partitions: declared.partitions.unwrap_or(old.partitions),
        factor: declared.factor.unwrap_or(old.factor),
        options: declared.options.clone(),
    };
    let has_index = new.options.get(KEY_INDEX).is_some_and(|it| it != "false");
    // A node chooses the partitioner when it indexes existing records.
    if has_index && let Some(chosen) = old.options.get(KEY_PARTITIONER) {
        new.options.entry(KEY_PARTITIONER.to_owned()).or_insert_with(|| chosen.clone());
    }
    let at = change.at.clone();
    let invalid = |key: &str, message: &str| {
        declared
            .locations
            .get(key)
            .unwrap_or(&at)
            .error(format_args!("topic {}: {message}", found.name))
    };
    (change.fields, change.unmeasured) =
        compare_shapes(state, &old, &new).map_err(|it| invalid(it.option(), &it.to_string()))?;
    if change.fields.is_empty() {
        return Ok(());
    }
    if new.partitions < old.partitions {
        return Err(invalid(
            "partitions",
            &format!("it has {} partitions, and cannot shrink", old.partitions),
        ));
    }
    if new.partitions > old.partitions && has_index {
        return Err(invalid(
            "partitions",
            "more partitions would split the history of its keys, which key.index needs",
        ));
    }
    if min_isr(&new.options) > new.factor {
        return Err(invalid(MIN_ISR, &format!("{MIN_ISR} exceeds its {} replicas", new.factor)));
    }

    let mut options = TopicChange::default();
    for name in change.fields.iter().map(|it| it.name.clone()) {
        match new.options.get(&name) {
            Some(value) => drop(options.set.insert(name, value.clone())),
            None => options.unset.extend(old.options.contains_key(&name).then_some(name)),
        }
    }
    if options != TopicChange::default() {
        change.require(Operation::AlterConfigs, ResourceKind::Topic, &found.name);
    }
    let waits =
        min_isr(&new.options) > found.replication_factor && options.set.remove(MIN_ISR).is_some();
    let mut steps =
        Vec::from_iter((options != TopicChange::default()).then_some(Step::AlterTopic(options)));
    if new.partitions > old.partitions {
        change.require(Operation::Alter, ResourceKind::Topic, &found.name);
        steps.push(Step::AddPartitions(new.partitions));
    }
    if new.factor != old.factor {
        change.require_on_cluster(Operation::Alter);
        steps.push(Step::Replicate {
            factor: new.factor,
            can_validate: min_isr(&old.options) <= new.factor,
        });
    }
    steps.extend(waits.then(|| Step::RaiseMinIsr(min_isr(&new.options))));
    change.steps.extend(steps.into_iter().map(|it| (Phase::Topics, it)));
    Ok(())
}
