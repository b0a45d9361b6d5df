//! The JSON output of mirror commands. Fields have the names of the protocol's messages.

use ottla_client::v1::{self, MirrorState};
use serde_json::{Value, json};
use uuid::Uuid;

pub(super) fn state(state: MirrorState) -> &'static str {
    match state {
        MirrorState::Unspecified => "unknown",
        MirrorState::Promoted => "promoted",
        MirrorState::Copying => "copying",
        MirrorState::Paused => "paused",
        MirrorState::Waiting => "waiting",
        MirrorState::Retrying => "retrying",
        MirrorState::Stopped => "stopped",
    }
}

pub(super) fn check(check: &v1::MirrorCheck) -> Value {
    let topic = |v1::CheckedTopic { name, partitions, bytes }: &v1::CheckedTopic| {
        json!({
            "name": name,
            "partitions": partitions,
            "bytes": bytes,
        })
    };
    json!({
        "source_cluster_id": check.source_cluster_id,
        "topics": check.topics.iter().map(topic).collect::<Value>(),
        "groups": check.groups,
        "missing_users": check.missing_users,
        "problems": check.problems,
        "warnings": check.warnings,
        "required_bytes": check.required_bytes,
        "free_bytes": check.free_bytes,
    })
}

pub(crate) fn list(mirrors: &[v1::Mirror]) -> Value {
    json!({ "mirrors": mirrors.iter().map(mirror).collect::<Value>() })
}

pub(super) fn mirror(mirror: &v1::Mirror) -> Value {
    json!({
        "name": mirror.name,
        "bootstrap_servers": mirror.bootstrap_servers,
        "security": mirror.security,
        "source_cluster_id": mirror.source_cluster_id,
        "options": mirror.options.as_ref().map(options),
        "state": state(mirror.state()),
        "topics": mirror.topics.iter().map(topic).collect::<Value>(),
        "problems": mirror.problems,
        "warnings": mirror.warnings,
        "lag": mirror.lag.map(lag),
        "bytes_per_second": mirror.bytes_per_second,
        "remaining_ms": mirror.remaining_ms,
        "offsets_age_ms": mirror.offsets_age_ms,
    })
}

pub(super) fn promotion(promoted: &v1::PromoteMirrorResponse) -> Value {
    let topics: Value = promoted.topics.iter().map(topic).collect();
    json!({ "topics": topics, "warnings": promoted.warnings })
}

fn options(options: &v1::MirrorOptions) -> Value {
    json!({
        "topics": options.topics,
        "exclude_topics": options.exclude_topics,
        "groups": options.groups,
        "exclude_groups": options.exclude_groups,
        "bytes_per_second": options.bytes_per_second,
        "acls": options.acls,
        "follow_deletes": options.follow_deletes,
    })
}

fn topic(topic: &v1::MirrorTopic) -> Value {
    let source_id = Uuid::from_slice(&topic.source_topic_id).ok().filter(|id| !id.is_nil());
    json!({
        "name": topic.name,
        "source_topic_id": source_id.map(|id| id.to_string()),
        "state": state(topic.state()),
        "partition_count": topic.partition_count,
        "lag": topic.lag.map(lag),
        "records": topic.records,
        "partitions": topic.partitions.iter().map(partition).collect::<Value>(),
        "promoted_epochs": topic.promoted_epochs,
    })
}

fn partition(partition: &v1::MirrorPartition) -> Value {
    json!({
        "partition": partition.partition,
        "state": state(partition.state()),
        "end_offset": partition.end_offset,
        "source_end_offset": partition.source_end_offset,
        "lag": partition.lag.map(lag),
        "error": partition.error,
    })
}

fn lag(lag: v1::MirrorLag) -> Value {
    json!({ "records": lag.records, "ms": lag.ms })
}
