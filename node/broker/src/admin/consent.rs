//! Decides which changes need consent, and describes their consequences, for every port.

use crate::operation::{Call, Operation};
use crate::{Topic, share};
use futures::future::join_all;
use ottla_metadata::image::Image;
use ottla_metadata::records::{KEY_INDEX, KEY_PARTITIONER};
use ottla_proto::v1::{self, start_moves_request::Goal};
use ottla_proto::{ApiError, Partitioner};
use std::time::Duration;
use tokio::time::Instant;

/// How long leaders may take to report their records. Those of the others count as unknown.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3);

/// A change to a topic that can harm what the topic already holds.
#[derive(Clone, Copy, Debug)]
enum Change {
    FewerReplicas { from: usize, to: usize },
    MovedKeys,
}

/// What a change would affect.
#[derive(Default)]
struct Contents {
    /// `None` if a leader did not respond.
    records: Option<u64>,
    is_compacted: bool,
    /// The ordered queues that have unfinished jobs.
    ordered_queues: Vec<String>,
}

fn consequence(topic: &str, change: Change, contents: &Contents) -> Option<String> {
    let records = match contents.records {
        Some(0) => return None,
        Some(1) => "1 record".to_owned(),
        Some(count) => format!("up to {count} records"),
        None => "an unknown number of records".to_owned(),
    };
    match change {
        Change::FewerReplicas { from, to } => {
            let risk = if to == 1 { ", and one failed disk then loses them" } else { "" };
            Some(format!(
                "fewer copies remain of {records} in topic `{topic}`: {to} instead of {from}{risk}"
            ))
        }
        Change::MovedKeys if contents.is_compacted => Some(format!(
            "keys of the compacted topic `{topic}` move to other partitions, where new values and \
             tombstones do not replace its {records}"
        )),
        Change::MovedKeys => contents.ordered_queues.first().map(|queue| {
            format!(
                "keys of topic `{topic}` move to other partitions, so the ordered queue {queue} can \
                 run new jobs of a key before its unfinished ones"
            )
        }),
    }
}

/// Checks the change that `classify` finds. The controller rejects an unknown topic later.
async fn check(
    call: Call<'_>,
    name: &str,
    classify: impl FnOnce(&Image, &Topic) -> Option<Change>,
) -> Result<(), ApiError> {
    let image = &call.broker.metadata.current_image(call.deadline).await?;
    let Some(topic) = image.topic_by_name(name) else { return Ok(()) };
    let Some(change) = classify(image, topic) else { return Ok(()) };
    let deadline = call.deadline.min(Instant::now() + MEASURE_TIMEOUT);
    let counts = image.partitions_of(topic.id).map(|(id, _)| async move {
        let position = call.broker.partitions.position(image, id, 0, deadline).await.ok()?;
        Some(position.high_watermark.saturating_sub(position.next))
    });
    let mut contents = Contents {
        records: join_all(counts).await.into_iter().sum(),
        is_compacted: topic.config.cleanup_policy.compacts(),
        ..Contents::default()
    };
    if matches!(change, Change::MovedKeys) && !contents.is_compacted && contents.records != Some(0)
    {
        contents.ordered_queues = share::busy_ordered_queues(call, image, topic).await?;
    }
    let remedy = "To accept that, pass --consent to the ottla command, or set `consent` over gRPC";
    consequence(name, change, &contents)
        .map_or(Ok(()), |it| Err(ApiError::needs_consent(&it, remedy)))
}

/// `target` gives the new number of replicas of a partition, if that is part of the change.
fn fewer_replicas(
    image: &Image,
    topic: &Topic,
    target: impl Fn(u32) -> Option<usize>,
) -> Option<Change> {
    let counts = image.partitions_of(topic.id);
    let counts = counts.filter_map(|(id, it)| Some((it.replication_factor(), target(id.index)?)));
    let (from, to) = counts.filter(|(from, to)| (1..*from).contains(to)).min_by_key(|it| it.1)?;
    Some(Change::FewerReplicas { from, to })
}

pub(super) async fn check_options(
    call: Call<'_>,
    request: &v1::AlterTopicConfigRequest,
) -> Result<(), ApiError> {
    let new = match request.set.get(KEY_PARTITIONER) {
        Some(name) => Partitioner::from_name(name),
        None => request.unset.iter().any(|it| it == KEY_PARTITIONER).then(Partitioner::default),
    };
    // A new key index verifies that the keys already follow the partitioner.
    let is_verified =
        request.set.get(KEY_INDEX).is_some_and(|it| !it.eq_ignore_ascii_case("false"));
    let Some(new) = new.filter(|_| !request.consent && !is_verified) else { return Ok(()) };
    let classify = |_: &Image, topic: &Topic| {
        let moves = topic.partitions > 1 && topic.config.key_partitioner != new;
        (moves && !topic.config.key_index.is_enabled()).then_some(Change::MovedKeys)
    };
    check(call, &request.name, classify).await
}

impl Operation for v1::CreatePartitionsRequest {
    type Response = v1::CreatePartitionsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        // No consent helps with the others.
        let classify = |image: &Image, topic: &Topic| {
            let may_grow = !topic.config.key_index.is_enabled()
                && !ottla_proto::is_internal_topic(&topic.name)
                && topic.name != ottla_proto::SCHEMAS_TOPIC
                && image.mirrors.following(topic.id).is_none();
            (may_grow && self.partitions > topic.partitions).then_some(Change::MovedKeys)
        };
        if !self.consent {
            Box::pin(check(call, &self.name, classify)).await?;
        }
        call.broker.metadata.administer(self, call.deadline).await
    }
}

impl Operation for v1::ReassignPartitionsRequest {
    type Response = v1::ReassignPartitionsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let target = |index| {
            self.partitions.iter().find(|it| it.partition == index).map(|it| it.replicas.len())
        };
        if !self.consent
            && let Err(error) =
                Box::pin(check(call, &self.topic, |image, it| fewer_replicas(image, it, target)))
                    .await
        {
            // Consent would not help with an invalid assignment.
            let dry_run = Self { validate_only: true, ..self };
            return call.broker.metadata.administer(dry_run, call.deadline).await.and(Err(error));
        }
        call.broker.metadata.administer(self, call.deadline).await
    }
}

impl Operation for v1::StartMovesRequest {
    type Response = v1::StartMovesResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        if let Some(Goal::ReplicationFactor(goal)) = self.goal.as_ref().filter(|_| !self.consent) {
            let target = |_| Some(goal.factor as usize);
            Box::pin(check(call, &goal.topic, |image, it| fewer_replicas(image, it, target)))
                .await?;
        }
        call.broker.metadata.administer(self, call.deadline).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_harm_to_existing_records_needs_consent() {
        let fewer = Change::FewerReplicas { from: 3, to: 1 };
        for (change, records, is_compacted, has_queue, expected) in [
            (fewer, Some(0), true, true, None),
            (fewer, Some(5), false, false, Some("up to 5 records in topic `t`: 1 instead of 3")),
            (fewer, None, false, false, Some("an unknown number")),
            (Change::MovedKeys, Some(0), true, true, None),
            (Change::MovedKeys, Some(5), false, false, None),
            (Change::MovedKeys, Some(5), true, false, Some("tombstones")),
            (Change::MovedKeys, None, true, false, Some("tombstones")),
            (Change::MovedKeys, Some(5), false, true, Some("ordered queue `q`")),
        ] {
            let ordered_queues = Vec::from_iter(has_queue.then(|| "`q`".to_owned()));
            let found =
                consequence("t", change, &Contents { records, is_compacted, ordered_queues });
            assert_eq!(found.is_some(), expected.is_some(), "{change:?} {records:?}: {found:?}");
            assert!(found.zip(expected).is_none_or(|(found, part)| found.contains(part)));
        }
    }
}
