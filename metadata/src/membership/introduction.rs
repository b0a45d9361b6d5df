//! How a node with an empty Raft log joins the quorum.
//!
//! A voter promises one vote per term, and to keep every entry that it acknowledged. With a
//! lost disk it has forgotten both: under its old id it could vote twice in a term, or help to
//! elect a leader that lacks committed entries. So a node with an empty log takes no part in
//! Raft (its service answers introductions only) until one of these holds:
//!
//! - **The quorum is new.** A majority of the configured voters, this node included, is blank,
//!   and none that answered is initialised. Then it initialises itself with the configured
//!   voters. Several nodes may do so: their first entries are the same. A node that has
//!   initialised itself, but has not heard from a leader, still counts as blank; otherwise it
//!   would keep away the votes that it needs. A node with partition logs or a pinned cluster
//!   identity never counts as blank.
//!
//! - **The quorum knows this disk.** The active controller has committed its directory id.
//!   Each format draws a new id, so a voter with another one on record has lost its disk and
//!   is refused. A node that is no member yet becomes a learner. A member that has the directory
//!   on record but lost its log must catch up before it votes (`survey`).
//!
//! Cost: the first start of a cluster waits for a majority, and a node that is started later
//! needs a working quorum. Not recognised: a voter that loses its disk while the quorum forms,
//! before its registration is committed. So an operator has to start all voters of a new
//! cluster.
//!
//! A lost disk is replaced by retiring the old directory (`voters`); the node returns as a
//! learner. With `replace_directory` (`dev` only) the node's own request is enough.

use crate::context::eviction::Evicted;
use crate::context::{Context, Way};
use crate::controller::{self, Command};
use crate::error::MetadataError;
use crate::membership::{cluster_check, voters};
use crate::quorum::network::channel;
use crate::quorum::types::Peer;
use crate::status::Abstention;
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::introduce_response::Standing;
use ottla_proto::internal::v1::raft_service_client::RaftServiceClient;
use ottla_proto::v1::{Endpoint, ErrorReason};
use ottla_proto::{ApiError, ClusterIdentity, DirectoryId, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for the answer to one introduction: an election and a commit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two rounds of introductions.
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// Rounds between two warnings that the node is still waiting.
const ROUNDS_PER_REPORT: u32 = 50;

/// A node that introduces itself.
#[derive(Clone, Debug)]
pub(crate) struct Newcomer {
    pub(crate) node_id: NodeId,
    /// Address of its services, if it sent one.
    pub(crate) peer: Option<Peer>,
    pub(crate) directory: DirectoryId,
    pub(crate) replace: bool,
    /// Whether its Raft log has entries.
    pub(crate) has_log: bool,
    pub(crate) has_partition_logs: bool,
    /// Whether its release abstains from elections after losing its log.
    pub(crate) can_recover: bool,
}

/// Introduces this node to the others until it knows how to join.
pub(crate) async fn introduce(context: &Context) -> Result<Way, MetadataError> {
    let mut round = 0_u32;
    let mut known = context.addresses.others(context.options.node_id);
    loop {
        let answers = ask_all(context, &known, false).await;
        known.extend(answers.iter().filter_map(leader_of));
        match conclude(context, &answers)? {
            Some(way) => return Ok(way),
            None if context.has_history() => {
                context
                    .warn(&format!("this node cannot start yet: {}", Abstention::MetadataMissing));
                context.set_abstention(Some(Abstention::MetadataMissing));
            }
            None if round % ROUNDS_PER_REPORT == ROUNDS_PER_REPORT - 1 => {
                tracing::warn!(
                    heard = answers.len(),
                    "still waiting for the metadata quorum: start a majority of the voters or, if \
                     their disks are lost, see docs/recovery.md"
                );
            }
            None => {}
        }
        round = round.wrapping_add(1);
        tokio::time::sleep(ROUND_PAUSE).await;
    }
}

/// How the node may join after one round of answers. `None`: not yet.
fn conclude(
    context: &Context,
    answers: &[wire::IntroduceResponse],
) -> Result<Option<Way>, MetadataError> {
    if let Some(evicted) = answers.iter().find_map(verdict) {
        return Err(evicted.into_error(&context.options));
    }
    let admitted = answers.iter().filter(|answer| answer.standing() == Standing::Admitted);
    if let Some(answer) = admitted.max_by_key(|answer| answer.admitted_at) {
        let identity = ClusterIdentity::from_wire(&answer.identity);
        return Ok(Some(Way::Follow {
            admitted_at: answer.admitted_at,
            identity,
            lost_log: answer.lost_log,
        }));
    }
    let configured = &context.addresses.configured;
    if context.has_history() || !configured.contains_key(&context.options.node_id.0) {
        // Only configured voters without data found a new cluster.
        return Ok(None);
    }
    let blank = 1 + answers.iter().filter(|answer| answer.standing() == Standing::Blank).count();
    let all_blank = blank == 1 + answers.len();
    Ok((all_blank && blank > configured.len() / 2).then_some(Way::Initialize))
}

/// The permanent refusal in an answer, if any.
pub(crate) fn verdict(answer: &wire::IntroduceResponse) -> Option<Evicted> {
    let detail = answer.message.clone();
    match answer.standing() {
        Standing::Refused => Some(Evicted::BlankDisk(detail)),
        Standing::Removed => Some(Evicted::Removed(detail)),
        _ => None,
    }
}

/// The quorum's leader according to an answer. It may be a node that is not configured here.
fn leader_of(answer: &wire::IntroduceResponse) -> Option<(NodeId, Peer)> {
    let endpoint = answer.leader.clone()?;
    let peer = Peer { host: endpoint.host, port: u16::try_from(endpoint.port).ok()? };
    Some((NodeId(answer.leader_id?), peer))
}

/// Introduces this node to others, and returns the responses that arrive in time.
pub(crate) async fn ask_all(
    context: &Context,
    peers: &BTreeMap<NodeId, Peer>,
    has_log: bool,
) -> Vec<wire::IntroduceResponse> {
    let requests = peers.iter().map(|(id, peer)| ask(context, *id, peer, has_log));
    let (mut responses, mut failures) = (Vec::new(), Vec::new());
    for (id, result) in peers.keys().zip(futures::future::join_all(requests).await) {
        match result {
            Ok(response) => responses.push(response),
            Err(error) => failures.push((id.0, error)),
        }
    }
    let voters = context.quorum.borrow().voters.iter().map(|id| id.0).collect();
    cluster_check::handle_failures(context, &voters, failures);
    responses
}

async fn ask(
    context: &Context,
    target: NodeId,
    peer: &Peer,
    has_log: bool,
) -> anyhow::Result<wire::IntroduceResponse> {
    let (host, port) = context.options.advertised.clone();
    let request = wire::IntroduceRequest {
        cluster_id: context.options.cluster_id.clone(),
        node_id: context.options.node_id.0,
        directory_id: context.options.directory_id.to_wire().into(),
        replace_directory: context.options.replace_directory,
        endpoint: Some(Endpoint { host, port: port.into() }),
        has_log,
        sender: context.identity.sender(target.0),
        has_partition_logs: context.options.has_partition_logs,
    };
    let call = async {
        let channel =
            channel::connect(&context.options.network, peer, context.graces.own()).await?;
        let mut client = ottla_proto::service_client!(RaftServiceClient, channel);
        anyhow::Ok(client.introduce(request).await?.into_inner())
    };
    tokio::time::timeout(ANSWER_TIMEOUT, call).await?
}

fn answer(standing: Standing, message: impl Into<String>) -> wire::IntroduceResponse {
    wire::IntroduceResponse {
        standing: standing.into(),
        message: message.into(),
        ..wire::IntroduceResponse::default()
    }
}

/// Tells the newcomer to wait, and which node leads if the error says so.
fn not_now(error: &ApiError) -> wire::IntroduceResponse {
    let leader = error.leader.clone();
    wire::IntroduceResponse {
        leader_id: leader.as_ref().map(|leader| leader.node_id.0),
        leader: leader.map(|leader| Endpoint { host: leader.host, port: leader.port.into() }),
        ..answer(Standing::Wait, error.to_string())
    }
}

/// Answers a node that introduces itself.
pub(crate) async fn receive(
    context: &Arc<Context>,
    newcomer: Newcomer,
) -> Result<wire::IntroduceResponse, ApiError> {
    let node = newcomer.node_id;
    // A node opens logs only after it has registered, so a current image must list it.
    if newcomer.has_partition_logs
        && !newcomer.has_log
        && !context.broker.borrow().fenced
        && !context.image().brokers.contains_key(&node)
    {
        let what = format!("node {node} has partition logs, but is not a member of this cluster");
        return Err(ApiError::new(ErrorReason::WrongCluster, what));
    }
    Ok(respond(context, newcomer).await)
}

async fn respond(context: &Arc<Context>, newcomer: Newcomer) -> wire::IntroduceResponse {
    if context.is_newborn() {
        // A new cluster forms only among its configured voters.
        let configured = &context.addresses.configured;
        let both = [newcomer.node_id, context.options.node_id];
        if both.iter().all(|node| configured.contains_key(&node.0)) {
            return answer(Standing::Blank, "");
        }
        return answer(Standing::Wait, "this node is also waiting to join the cluster");
    }
    let Some(peer) = newcomer.peer.clone() else {
        return answer(Standing::Wait, "expected a host and a port where the node can be reached");
    };
    match admit(context, &newcomer, peer).await {
        Ok(admitted) => admitted,
        Err(error) => match error.reason {
            ErrorReason::BlankDiskOfKnownVoter => answer(Standing::Refused, error.message),
            ErrorReason::NodeRemoved => answer(Standing::Removed, error.message),
            _ => not_now(&error),
        },
    }
}

async fn admit(
    context: &Arc<Context>,
    newcomer: &Newcomer,
    peer: Peer,
) -> Result<wire::IntroduceResponse, ApiError> {
    let Newcomer { node_id, directory, .. } = *newcomer;
    context.local_controller.until_active().await?;
    let registered = context.image().brokers.get(&node_id).map(|broker| broker.directory);
    if newcomer.has_partition_logs && registered.is_none() {
        // `receive` rejects it once this node is unfenced.
        return Err(controller::unknown_node(node_id));
    }
    if newcomer.replace {
        let known = context.image().voter_directories.get(&node_id).copied();
        if known.is_some_and(|known| known != directory) {
            voters::replace_unasked(context, node_id).await?;
        }
    }
    let had_entries = !newcomer.has_log && voters::had_entries(context, node_id)?;
    if had_entries && !newcomer.can_recover {
        let what = format!("node {node_id} is a voter that has lost its votes and its log");
        return Err(ApiError::new(ErrorReason::BlankDiskOfKnownVoter, what));
    }
    let record = Command::RecordVoterDirectory { node_id, directory };
    context.local_controller.submit_here(record).await?;
    Ok(wire::IntroduceResponse {
        admitted_at: voters::enroll(context, node_id, peer).await?,
        identity: context.identity.cluster().map(|it| it.to_wire().into()).unwrap_or_default(),
        lost_log: had_entries || registered == Some(directory),
        ..answer(Standing::Admitted, "")
    })
}
