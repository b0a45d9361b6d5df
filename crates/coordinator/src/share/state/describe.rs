//! Describes a group for the public API.

use super::Entry;
use crate::share::core::Totals;
use ottla_metadata::image::Image;
use ottla_proto::{PartitionId, TopicId, v1};
use std::collections::BTreeSet;

impl<T> Entry<T> {
    pub(crate) fn describe(
        &self,
        id: &str,
        image: &Image,
        push_problem: Option<String>,
    ) -> v1::DescribeShareGroupResponse {
        let mut totals = [0; 4];
        for (_, queue) in self.group.queues() {
            totals.iter_mut().zip(queue.counts()).for_each(|(sum, count)| *sum += count as u64);
        }
        let [ready, leased, later, dead] = totals;
        let partitions = self.group.queues().filter_map(|(id, queue)| {
            let [ready, leased, later, dead] = queue.counts().map(|count| count as u64);
            Some(v1::SharePartition {
                topic: image.topics.get(&id.topic)?.name.clone(),
                partition: id.index,
                start: queue.start(),
                next: queue.next(),
                ready,
                leased,
                later,
                dead,
                unread: queue.gaps().map(|gap| gap.end - gap.start).sum(),
                first_ready: queue.first_waiting(),
                cancelled: queue.cancelled_unread() as u64,
            })
        });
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
            partitions: partitions.collect(),
            workers,
            coordinator_id: 0,
            bindings: self.bindings.values().map(|bound| bound.bindings.clone()).collect(),
            push: push.map(|push| v1::Push { secrets: Vec::new(), ..push }),
        }
    }
}

/// Names of the topics that have these partitions.
fn topics(image: &Image, partitions: &BTreeSet<PartitionId>) -> Vec<String> {
    let mut ids: Vec<TopicId> = partitions.iter().map(|id| id.topic).collect();
    ids.dedup();
    ids.iter().filter_map(|id| Some(image.topics.get(id)?.name.clone())).collect()
}
