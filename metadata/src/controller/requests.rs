//! Idempotent requests of operators: each is executed once, however often it is sent.
//!
//! If the answer to `create` is lost, the operator does not know whether the topic exists. A
//! second `create` would fail with TOPIC_ALREADY_EXISTS, and a second `delete` could hit a
//! topic that was created since under the same name. So the client chooses an id for each
//! request, and the record [`RequestCarriedOut`] is committed in the same batch as the change.
//! A repeated request finds that record, changes nothing and gets the same answer.
//!
//! - A repeated answer shows the topic as it is now, without partitions if it was deleted.
//!   Storing whole answers would keep 10,000 partitions in the image twice.
//! - Refusals, and requests that changed nothing, are not remembered.
//! - The record lists the requests to forget, so replay needs no rule for that.
//! - Changes of the quorum's members take no id: they request a state, and find out what of it
//!   is already there.

use super::draft::Draft;
use super::topics::{partition_of, unknown_topic};
use super::{
    AlterAcls, AlterUser, Command, Controller, PlannedTopic, Reply, Requested, deletion, drain,
};
use crate::image::{CarriedOut, Image, Topic};
use crate::records::{RequestCarriedOut, TopicConfig};
use ottla_access::User;
use ottla_proto::{ApiError, MetadataOffset, RequestId, TopicId};

/// Requests that are remembered; then the oldest is forgotten. Our client repeats a request
/// for half a minute, so this allows 136 changes a second. The image grows by about half a
/// MiB.
pub const MAX_REMEMBERED_REQUESTS: usize = 4096;

/// Milliseconds after which a request is forgotten, once another one is executed: twice the
/// longest time for which a node keeps a call waiting.
pub const REMEMBERED_REQUESTS_MS: u64 = 600_000;

impl Controller {
    pub(super) fn request(
        &mut self,
        draft: &mut Draft,
        request: Requested,
        now_ms: u64,
    ) -> Result<Reply, ApiError> {
        let Requested { id, at_ms, precondition, command } = request;
        let Some(what) = subject(&command) else { return self.run(draft, *command, now_ms) };
        if let Some(done) = draft.image().requests.get(&id) {
            return repeated(draft.image(), id, done, &what, &command);
        }
        if let Some(precondition) = precondition {
            precondition.check(draft.image())?;
        }
        let before = draft.mark();
        let topic_before = topic_named(draft.image(), &command);
        let reply = match &*command {
            Command::DeleteTopic { name } => deletion::delete(draft, name, Some(at_ms)),
            Command::PurgeTopic(request) => deletion::purge(draft, request, Some(at_ms)),
            other => self.run(draft, other.clone(), now_ms),
        }?;
        if !draft.records_since(&before).is_empty() {
            let topic = topic_before.or_else(|| topic_named(draft.image(), &command));
            let (at_ms, forgotten) = make_room(draft.image(), at_ms);
            let added = if let Reply::PartitionsCreated { added, .. } = reply { added } else { 0 };
            draft.push(RequestCarriedOut { id, what, topic, added, at_ms, forgotten });
        }
        Ok(reply)
    }
}

/// The text that identifies the request; `None` for commands that no operator sends.
fn subject(command: &Command) -> Option<String> {
    Some(match command {
        Command::CreateTopic(request) => format!("create topic {}", request.name),
        Command::DeleteTopic { name } => format!("delete topic {name}"),
        Command::PurgeTopic(request) => format!("purge topic {}", request.name),
        Command::RestoreTopic(request) => {
            format!("restore topic {} as {}", request.name, request.new_name)
        }
        Command::AlterTopicConfig(request) => format!("alter topic {}", request.name),
        Command::AlterConfig(request) => format!("alter the options of {}", request.resource),
        Command::AlterGroupConfig(request) => format!("alter group {}", request.group),
        Command::CreatePartitions(request) => {
            format!("grow topic {} to {} partitions", request.name, request.partitions)
        }
        Command::ElectLeader(request) => {
            format!("elect a leader of {}-{}", request.topic, request.partition)
        }
        Command::Placement(_) => "change the targets of the autopilot".to_owned(),
        Command::Drain { node_id } => format!("drain node {node_id}"),
        Command::CancelDrain { node_id } => format!("stop draining node {node_id}"),
        Command::UpgradeFeatures { level: Some(level) } => {
            format!("finalise feature level {level}")
        }
        Command::UpgradeFeatures { level: None } => "finalise the newest feature level".to_owned(),
        Command::Reassign(request) => format!("move partitions of {}", request.topic),
        Command::CancelReassignment(request) => format!("cancel moves of {}", request.topic),
        Command::AlterUser(request) => format!("alter user {}", request.name),
        Command::DeleteUser { name, .. } => format!("delete user {name}"),
        Command::AlterAcls(request) => {
            format!("add {} ACLs and remove {}", request.add.len(), request.remove.len())
        }
        Command::RegisterBroker(_)
        | Command::Heartbeat(_)
        | Command::BrokerGone { .. }
        | Command::SessionExpired { .. }
        | Command::AlterPartition(_)
        | Command::ReportOffline(_)
        | Command::ReportLogs(_)
        | Command::AllocateProducerIds { .. }
        | Command::RecordVoterDirectory { .. }
        | Command::RetireDirectory { .. }
        | Command::RemoveNode { .. }
        | Command::FinishLeftOver
        | Command::BalanceLeaders
        | Command::Mirror(_)
        | Command::Remote(_)
        | Command::UpdateDeletedTopic(_)
        | Command::AcceptLoss(_)
        | Command::Fenced(..)
        | Command::Requested(_) => return None,
    })
}

fn topic_named(image: &Image, command: &Command) -> Option<TopicId> {
    let name = match command {
        Command::CreateTopic(request) => &request.name,
        Command::DeleteTopic { name } => name,
        Command::RestoreTopic(request) => &request.new_name,
        Command::AlterTopicConfig(request) => &request.name,
        Command::CreatePartitions(request) => &request.name,
        Command::ElectLeader(request) => &request.topic,
        Command::Reassign(request) => &request.topic,
        Command::CancelReassignment(request) => &request.topic,
        _ => return None,
    };
    image.topic_ids.get(name).copied()
}

/// The answer to a request that was executed before.
fn repeated(
    image: &Image,
    id: RequestId,
    done: &CarriedOut,
    what: &str,
    command: &Command,
) -> Result<Reply, ApiError> {
    let mismatch = || {
        let message = format!(
            "request id {id} was already used to {}, and cannot be reused to {what}: every \
             request needs a unique id",
            done.what
        );
        ApiError::invalid(message)
    };
    if done.what != what {
        return Err(mismatch());
    }
    match command {
        Command::UpgradeFeatures { .. } => {
            return Ok(Reply::FeaturesUpgraded { level: image.feature_level, changed: true });
        }
        Command::Drain { node_id } | Command::CancelDrain { node_id } => {
            return Ok(drain::repeated(image, *node_id));
        }
        Command::AlterUser(AlterUser { name, .. }) => {
            let user = image.access.users().get(name).map(|user| User::clone(user));
            return Ok(Reply::UserAltered { name: name.clone(), user: user.unwrap_or_default() });
        }
        Command::AlterGroupConfig(_) => return Ok(Reply::GroupConfigAltered),
        Command::Placement(_) => return Ok(Reply::PlacementChanged),
        Command::PurgeTopic(_) => return Ok(Reply::TopicPurged),
        Command::DeleteUser { .. } => return Ok(Reply::UserDeleted { removed_acls: 0 }),
        Command::AlterAcls(AlterAcls { add, remove }) => {
            return Ok(Reply::AclsAltered { added: add.len(), removed: remove.len() });
        }
        _ => {}
    }
    if let Command::AlterConfig(request) = command {
        let options = image.settings_of(request.resource).set_options();
        return Ok(Reply::ConfigAltered { options });
    }
    let topic = done.topic.ok_or_else(mismatch)?;
    match command {
        Command::CreateTopic(request) => {
            Ok(Reply::TopicCreated(present(image, topic, &request.name)))
        }
        Command::AlterTopicConfig(request) => {
            Ok(Reply::TopicConfigAltered(present(image, topic, &request.name)))
        }
        Command::CreatePartitions(request) => {
            let planned = present(image, topic, &request.name);
            Ok(Reply::PartitionsCreated { planned, added: done.added })
        }
        Command::Reassign(request) => {
            let planned = present(image, topic, &request.topic);
            let changed = request.partitions.iter().map(|(index, _)| *index).collect();
            Ok(Reply::Reassigned { planned, changed })
        }
        Command::CancelReassignment(request) => {
            let planned = present(image, topic, &request.topic);
            let cancelled = request.partitions.clone();
            Ok(Reply::ReassignmentCancelled { planned, cancelled })
        }
        Command::RestoreTopic(request) => {
            Ok(Reply::TopicRestored(present(image, topic, &request.new_name)))
        }
        Command::DeleteTopic { .. } => Ok(Reply::TopicDeleted { topic_id: topic }),
        Command::ElectLeader(request) => {
            let topic = image.topics.get(&topic).ok_or_else(|| unknown_topic(&request.topic))?;
            let (id, partition) = partition_of(image, topic, request.partition)?;
            let partition = (*partition).clone();
            Ok(Reply::Elected { index: id.index, partition, changed: true })
        }
        _ => Err(mismatch()),
    }
}

/// A topic as it is now; without partitions and options if it was deleted since.
fn present(image: &Image, id: TopicId, name: &str) -> PlannedTopic {
    let partitions = image.partitions_of(id).map(|(_, partition)| (**partition).clone()).collect();
    let gone = || Topic {
        id,
        name: name.to_owned(),
        partitions: 0,
        config: TopicConfig::default(),
        memory_until: MetadataOffset(0),
        renamed: None,
    };
    let topic = image.topics.get(&id).map_or_else(gone, |topic| (**topic).clone());
    PlannedTopic { topic, partitions }
}

/// Returns the time of the next request, by a clock that never goes back, and the requests to
/// forget.
fn make_room(image: &Image, at_ms: u64) -> (u64, Vec<RequestId>) {
    let mut known: Vec<(u64, RequestId)> =
        image.requests.iter().map(|(id, request)| (request.at_ms, *id)).collect();
    known.sort_unstable();
    let at_ms = known.last().map_or(at_ms, |(newest, _)| at_ms.max(*newest));
    let surplus = (known.len() + 1).saturating_sub(MAX_REMEMBERED_REQUESTS);
    let expired =
        known.iter().take_while(|(then, _)| at_ms - then > REMEMBERED_REQUESTS_MS).count();
    (at_ms, known.into_iter().take(surplus.max(expired)).map(|(_, id)| id).collect())
}
