//! Reads and writes the subscriptions and assignments that classic consumers exchange.
//!
//! An error is the reason why the coordinator cannot assign partitions to the member.

use crate::group::classic::Protocol;
use crate::group::consumer::{Member, MemberRecord, Topics};
use bytes::Bytes;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ConsumerMetadata};
use ottla_proto::PartitionId;
use std::collections::BTreeSet;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// Assignors whose user data only describes the previous assignment, which the coordinator knows.
const STICKY_ASSIGNORS: [&str; 2] = ["sticky", "cooperative-sticky"];

/// Most memory for a member's topic and assignor names: about what other members may subscribe to.
const MAX_NAMES_BYTES: usize = 256 * 1024;

/// The first subscription version with a rack.
const RACK_VERSION: i16 = 3;

pub(super) struct Subscription {
    /// Never empty.
    pub(super) protocols: Vec<String>,
    pub(super) topics: BTreeSet<String>,
    pub(super) rack: Option<String>,
    pub(super) owned: BTreeSet<PartitionId>,
}

/// Reads the subscription of a member's preferred assignor, and checks those of all.
pub(super) fn subscription(
    protocol_type: &str,
    protocols: &[Protocol],
    topics: &dyn Topics,
) -> Result<Subscription, String> {
    if protocol_type != CONSUMER {
        return Err(format!("the protocol type is `{protocol_type}`, not `{CONSUMER}`"));
    }
    let mut preferred = None;
    for Protocol { name, metadata } in protocols {
        let metadata = ConsumerMetadata::decode(metadata.clone())
            .map_err(|error| format!("a subscription for `{name}` is malformed: {error}"))?;
        if has_content(metadata.user_data.as_ref()) && !STICKY_ASSIGNORS.contains(&name.as_str()) {
            return Err(format!("the assignor `{name}` needs user data"));
        }
        preferred.get_or_insert(metadata);
    }
    let metadata = preferred.ok_or("a member has no assignor")?;
    let protocols: Vec<String> = protocols.iter().map(|protocol| protocol.name.clone()).collect();
    let names = protocols.iter().chain(&metadata.topics);
    if names.map(|name| size_of::<String>() + name.len()).sum::<usize>() > MAX_NAMES_BYTES {
        return Err(format!("a member's topics and assignors exceed {MAX_NAMES_BYTES} bytes"));
    }
    Ok(Subscription {
        protocols,
        topics: metadata.topics.into_iter().collect(),
        rack: metadata.rack.filter(|rack| !rack.is_empty()),
        owned: partition_ids(&metadata.owned, topics),
    })
}

/// Reads an assignment that a leader computed. It is empty if the leader omitted the member.
pub(super) fn assignment(
    bytes: Bytes,
    protocols: &[Protocol],
    topics: &dyn Topics,
) -> Result<BTreeSet<PartitionId>, String> {
    if bytes.is_empty() {
        return Ok(BTreeSet::new());
    }
    let assignment = ConsumerAssignment::decode(bytes)
        .map_err(|error| format!("an assignment is malformed: {error}"))?;
    // librdkafka echoes a subscription's user data in the assignment.
    let is_sticky = protocols.iter().all(|it| STICKY_ASSIGNORS.contains(&it.name.as_str()));
    if has_content(assignment.user_data.as_ref()) && !is_sticky {
        return Err("the group's assignor needs user data".to_owned());
    }
    Ok(partition_ids(&assignment.topics, topics))
}

/// Encodes a member's partitions. Clients reject topics that they do not subscribe to.
pub(super) fn encode_assignment(member: &Member, topics: &dyn Topics) -> Bytes {
    let assigned = |name: &String| {
        let topic = topics.by_name(name)?;
        let all = PartitionId { topic, index: 0 }..=PartitionId { topic, index: u32::MAX };
        let ids = member.current.assigned.range(all);
        let partitions: Vec<i32> = ids.filter_map(|id| i32::try_from(id.index).ok()).collect();
        (!partitions.is_empty()).then(|| AssignedTopic { name: name.clone(), partitions })
    };
    let topics = member.record.topics.iter().filter_map(assigned).collect();
    ConsumerAssignment { topics, ..ConsumerAssignment::default() }.encode()
}

/// Encodes a member's subscription. A leader sees it only if a static member fails to rejoin.
pub(super) fn encode_protocols(record: &MemberRecord) -> Vec<Protocol> {
    let metadata = ConsumerMetadata {
        version: RACK_VERSION,
        topics: record.topics.iter().cloned().collect(),
        rack: record.rack.clone(),
        ..ConsumerMetadata::default()
    }
    .encode();
    let protocol = |name: &String| Protocol { name: name.clone(), metadata: metadata.clone() };
    record.classic_protocols.iter().map(protocol).collect()
}

fn has_content(user_data: Option<&Bytes>) -> bool {
    user_data.is_some_and(|data| !data.is_empty())
}

/// Omits deleted topics.
fn partition_ids(listed: &[AssignedTopic], topics: &dyn Topics) -> BTreeSet<PartitionId> {
    let mut ids = BTreeSet::new();
    for AssignedTopic { name, partitions } in listed {
        let Some(topic) = topics.by_name(name) else { continue };
        let indexes = partitions.iter().filter_map(|index| u32::try_from(*index).ok());
        ids.extend(indexes.map(|index| PartitionId { topic, index }));
    }
    ids
}
