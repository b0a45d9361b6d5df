//! Describes a group for the public API.

use super::Entry;
use crate::share::core::{Millis, Totals};
use ottla_metadata::image::Image;
use ottla_proto::{PartitionId, TopicId, v1};
use std::collections::BTreeSet;

impl<T> Entry<T> {
    pub(crate) fn describe(
        &self,
        id: &str,
        image: &Image,
        push_problem: Option<String>,
        now: Millis,
    ) -> v1::DescribeShareGroupResponse {
        let partitions = Vec::from_iter(self.group.queues().filter_map(|(id, queue)| {
            let (topic, counting) =
                (image.topics.get(&id.topic)?.name.clone(), self.counting.contains(&id));
            Some(v1::SharePartition { topic, partition: id.index, counting, ..queue.describe(now) })
        }));
        let sum = |field: fn(&v1::SharePartition) -> u64| partitions.iter().map(field).sum();
        let (ready, leased, later, dead) =
            (sum(|it| it.ready), sum(|it| it.leased), sum(|it| it.later), sum(|it| it.dead));
        let workers = self.group.members().map(|(member_id, member)| v1::ShareWorker {
            member_id: member_id.to_string(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            topics: topics(image, &member.partitions),
        });
        let workers: Vec<v1::ShareWorker> = workers.collect();
        let total = |field: fn(Totals) -> u64| {
            self.group.queues().map(|(_, queue)| field(queue.totals())).sum()
        };
        let letter_problem = self.letter_problem.clone().filter(|_| dead > 0);
        let read_problem = self
            .read_problem
            .clone()
            .filter(|(id, offset, _)| self.group.look(*id).is_some_and(|it| it.start() <= *offset));
        let gaps = self.group.queues().filter_map(|(id, queue)| {
            let (topic, gap) = (&image.topics.get(&id.topic)?.name, queue.gaps().next()?);
            Some(format!(
                "{topic}-{}: the bucket could not serve offset {}, which is retried while the queue has workers",
                id.index, gap.start
            ))
        });
        let unreadable = self.bindings.values().any(|bound| bound.compiled.is_none());
        let unreadable = unreadable.then(|| "a binding is from a newer release".to_owned());
        let push = self.push.as_ref().and_then(|value| value.push.clone());
        v1::DescribeShareGroupResponse {
            header: None,
            group: Some(v1::ListedShareGroup {
                unmeasured_partitions: 0,
                group: id.to_owned(),
                workers: u32::try_from(workers.len()).unwrap_or(u32::MAX),
                ready,
                leased,
                later,
                dead,
                unread: 0,
                oldest_ms: None,
                dead_letters: total(|totals| totals.dead_letters),
                skipped: total(|totals| totals.skipped),
                unparsable: total(|totals| totals.unparsable),
                lost: total(|totals| totals.lost),
                expired: total(|totals| totals.expired),
                overflowed: total(|totals| totals.overflowed),
                duplicates: total(|totals| totals.duplicates),
                cancelled: total(|totals| totals.cancelled),
                redriven_for_others: total(|totals| totals.redriven_for_others),
                full: self.group.is_full(),
                problems: letter_problem
                    .into_iter()
                    .chain(unreadable)
                    .chain(read_problem.map(|(.., cause)| cause))
                    .chain(gaps.take(1))
                    .chain(push_problem)
                    .collect(),
            }),
            options: Some(self.group.options().told()),
            partitions,
            workers,
            coordinator_id: 0,
            bindings: self.bindings.values().map(|bound| bound.bindings.clone()).collect(),
            push: push.map(without_secrets),
        }
    }
}

fn without_secrets(push: v1::Push) -> v1::Push {
    let names = push.headers().lines().filter_map(|line| Some(line.split_once(':')?.0));
    let headers = Some(Vec::from_iter(names).join("\n")).filter(|names| !names.is_empty());
    v1::Push { secrets: Vec::new(), headers, ..push }
}

/// Names of the topics that have these partitions.
fn topics(image: &Image, partitions: &BTreeSet<PartitionId>) -> Vec<String> {
    let mut ids: Vec<TopicId> = partitions.iter().map(|id| id.topic).collect();
    ids.dedup();
    ids.iter().filter_map(|id| Some(image.topics.get(id)?.name.clone())).collect()
}
