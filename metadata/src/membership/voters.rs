//! Membership of the metadata quorum, changed by its leader. Nodes join as learners, which
//! follow the log without a vote.
//!
//! Only operators give votes: they know which machines should vote. The exception is a node
//! listed in its own `[voters]`, which asks for its vote once it has caught up
//! (`broker::vote_claim`). That is a voter with a replaced disk.
//!
//! Changes use openraft's joint consensus, one at a time, and run to their end even if the
//! caller is gone. If the leader fails during a change, both the old and the new voters must
//! agree until the next leader completes it ([`tend`]).
//!
//! A node that leaves loses its vote first, then the metadata records its departure
//! (`controller::voters`), then it gets no more log entries. So if that stops half-way, a
//! retired node has no vote, and repeating the call completes it. A leader transfers its
//! leadership before it is removed.
//!
//! Not its job: whether a change is allowed (`controller::members`).

use crate::context::local_controller::Submitted;
use crate::context::{Context, SILENT_AFTER};
use crate::controller::{self, Command, Member, Quorum};
use crate::image::Image;
use crate::quorum::MetadataRaft;
use crate::quorum::types::{Peer, TypeConfig};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _, RaftMetrics};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which the leader looks for unfinished membership changes.
const TEND_INTERVAL: Duration = Duration::from_secs(1);

/// Longest wait for a leaving node to receive the entry that records its departure, and for a
/// new leader if the current one leaves. The first takes a heartbeat, the second an election.
const FAREWELL: Duration = Duration::from_secs(1);

/// Poll interval during that wait.
const FAREWELL_LOOK: Duration = Duration::from_millis(20);

type Change = ChangeMembers<u64, Peer>;

/// Makes a node a learner, unless it is a member of the quorum already. Returns the last entry
/// that it must have applied before it may be elected.
pub(crate) async fn enroll(
    context: &Arc<Context>,
    node: NodeId,
    peer: Peer,
) -> Result<u64, ApiError> {
    let raft = context.raft.get().ok_or_else(|| context.local_controller.not_controller())?;
    let now = metrics(raft);
    if now.membership_config.membership().get_node(&node.0).is_some() {
        return Ok(now.last_log_index.unwrap_or(0));
    }
    whole(context, |context| async move {
        let nodes = Change::AddNodes(BTreeMap::from([(node.0, peer)]));
        let index = change(&context, nodes).await?;
        tracing::info!(%node, "node joined the metadata quorum as a learner");
        Ok(index)
    })
    .await
}

/// Whether a node is a voter that has acknowledged entries to this leader.
pub(crate) fn had_entries(context: &Context, node: NodeId) -> Result<bool, ApiError> {
    Ok(see(context)?.members.get(&node).is_some_and(|it| it.voter && it.matched.is_some()))
}

/// Describes the quorum, if this node leads it.
pub(crate) async fn describe(
    context: &Arc<Context>,
) -> Result<v1::DescribeQuorumResponse, ApiError> {
    context.local_controller.until_active().await?;
    let quorum = see(context)?;
    let members = quorum.members.iter().map(|(id, member)| v1::QuorumMember {
        node_id: id.0,
        voter: member.voter,
        up: member.up,
        lag: quorum.lag(*id),
    });
    Ok(v1::DescribeQuorumResponse {
        header: header(context),
        leader_id: quorum.leader.0,
        term: context.quorum.borrow().term,
        last_index: quorum.last,
        changing: quorum.changing,
        members: members.collect(),
        brokers_heard: Some(context.heartbeat_streams.heard(&context.image())),
    })
}

/// Gives a learner a vote.
pub(crate) async fn add(
    context: Arc<Context>,
    request: v1::AddVoterRequest,
) -> Result<v1::AddVoterResponse, ApiError> {
    let node = NodeId(request.node_id);
    context.local_controller.until_active().await?;
    whole(&context, |context| async move {
        let changed = controller::check_promotion(&see(&context)?, &context.image(), node)?;
        if changed {
            change(&context, Change::AddVoterIds(BTreeSet::from([node.0]))).await?;
            tracing::info!(%node, "node is now a voter in the metadata quorum");
        }
        Ok(v1::AddVoterResponse { header: header(&context), changed, voters: voters(&context)? })
    })
    .await
}

/// Removes a node from the cluster for good.
pub(crate) async fn remove(
    context: Arc<Context>,
    request: v1::RemoveNodeRequest,
) -> Result<v1::RemoveNodeResponse, ApiError> {
    let node = NodeId(request.node_id);
    context.local_controller.until_active().await?;
    whole(&context, |context| async move {
        let (quorum, image) = (see(&context)?, context.image());
        let remaining = if request.force { replicas(&image, node) } else { 0 };
        if remaining == 0 {
            controller::check_removable(&image, node)?;
        } else {
            controller::check_gone(&quorum, &image, node)?;
            controller::check_replaceable(&image, node)?;
        }
        let votes = controller::check_departure(&quorum, node)?;
        if node == context.options.node_id {
            context.hand_over(Instant::now() + FAREWELL).await;
            // The caller retries with the next leader.
            return Err(context.local_controller.not_controller());
        }
        let command = if remaining == 0 {
            Command::RemoveNode { node_id: node }
        } else {
            Command::RetireDirectory { node_id: node }
        };
        leave(&context, node, votes, command).await?;
        Ok(v1::RemoveNodeResponse {
            header: header(&context),
            remaining_replicas: remaining,
            voters: voters(&context)?,
        })
    })
    .await
}

/// Retires the data directory of a stopped node.
pub(crate) async fn replace_disk(
    context: Arc<Context>,
    request: v1::ReplaceDiskRequest,
) -> Result<v1::ReplaceDiskResponse, ApiError> {
    let node = NodeId(request.node_id);
    context.local_controller.until_active().await?;
    whole(&context, |context| async move {
        controller::check_gone(&see(&context)?, &context.image(), node)?;
        give_up(&context, node).await?;
        Ok(v1::ReplaceDiskResponse {
            header: header(&context),
            replicas: replicas(&context.image(), node),
            voters: voters(&context)?,
        })
    })
    .await
}

/// Like [`replace_disk`], but requested by the node itself, which came with a new directory.
pub(crate) async fn replace_unasked(context: &Arc<Context>, node: NodeId) -> Result<(), ApiError> {
    context.local_controller.until_active().await?;
    whole(context, |context| async move { give_up(&context, node).await }).await
}

async fn give_up(context: &Arc<Context>, node: NodeId) -> Result<(), ApiError> {
    controller::check_replaceable(&context.image(), node)?;
    let votes = controller::check_departure(&see(context)?, node)?;
    leave(context, node, votes, Command::RetireDirectory { node_id: node }).await
}

/// Takes the vote first, then records the departure, then stops the replication of the log.
async fn leave(
    context: &Arc<Context>,
    node: NodeId,
    votes: bool,
    command: Command,
) -> Result<(), ApiError> {
    if votes {
        change(context, Change::RemoveVoters(BTreeSet::from([node.0]))).await?;
        tracing::info!(%node, "node is no longer a voter in the metadata quorum");
    }
    let Submitted { .. } = context.local_controller.submit_here(command).await?;
    forget(context, node).await
}

/// Stops the replication of the log to a node that has left. If it is up, it first gets the
/// entry that records its departure.
async fn forget(context: &Arc<Context>, node: NodeId) -> Result<(), ApiError> {
    let told = see(context)?.last;
    let deadline = Instant::now() + FAREWELL;
    loop {
        let quorum = see(context)?;
        let Some(member) = quorum.members.get(&node) else { return Ok(()) };
        let waits = member.up && member.matched.is_none_or(|matched| matched < told);
        if !waits || Instant::now() >= deadline {
            break;
        }
        tokio::time::sleep(FAREWELL_LOOK).await;
    }
    change(context, Change::RemoveNodes(BTreeSet::from([node.0]))).await?;
    tracing::info!(%node, "node left the metadata quorum");
    Ok(())
}

/// Finishes membership changes that an earlier leader began, whenever this node leads.
pub(crate) async fn tend(context: Arc<Context>) {
    let mut quorum = context.quorum.subscribe();
    loop {
        let leads = quorum.borrow_and_update().active_here;
        if leads && let Err(error) = finish(&context).await {
            tracing::warn!(%error, "a quorum membership change did not complete");
        }
        tokio::select! {
            () = context.stop.cancelled() => return,
            changed = quorum.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(TEND_INTERVAL), if leads => {}
        }
    }
}

async fn finish(context: &Arc<Context>) -> Result<(), ApiError> {
    // The holder of the lock finishes its own change.
    let Ok(_one_at_a_time) = lock(context) else { return Ok(()) };
    let raft = context.raft.get().ok_or_else(|| context.local_controller.not_controller())?;
    if metrics(raft).membership_config.membership().get_joint_config().len() > 1 {
        change(context, Change::AddVoterIds(BTreeSet::new())).await?;
        tracing::info!("completed a voter change that a previous leader started");
    }
    let image = context.image();
    let gone = |node: &NodeId| {
        !image.voter_directories.contains_key(node)
            && image.retired_directories.values().any(|owner| owner == node)
    };
    let learners = context.quorum.borrow().learners.clone();
    for node in learners.iter().filter(|node| gone(node)) {
        forget(context, *node).await?;
    }
    Ok(())
}

/// Runs a change to its end, even if the caller is gone. It is rejected while another runs.
async fn whole<T, F>(
    context: &Arc<Context>,
    run: impl FnOnce(Arc<Context>) -> F,
) -> Result<T, ApiError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let (shared, change) = (Arc::clone(context), run(Arc::clone(context)));
    let task = context.tasks.spawn(async move {
        let _one_at_a_time = lock(&shared)?;
        change.await
    });
    task.await.unwrap_or_else(|error| Err(unknown_fate(&error)))
}

fn lock(context: &Context) -> Result<tokio::sync::MutexGuard<'_, ()>, ApiError> {
    context.changing.try_lock().map_err(|_| change_running())
}

/// Makes one membership change and returns its log index. If this node's leadership ends
/// first, the outcome is unknown.
async fn change(context: &Context, change: Change) -> Result<u64, ApiError> {
    let raft = context.raft.get().ok_or_else(|| context.local_controller.not_controller())?;
    let mut quorum = context.quorum.subscribe();
    tokio::select! {
        changed = raft.change_membership(change, true) => {
            Ok(changed.map_err(|error| refused(context, error))?.log_id.index)
        }
        _ = quorum.wait_for(|status| !status.active_here) => {
            Err(unknown_fate(&"this node no longer leads the metadata quorum"))
        }
    }
}

fn metrics(raft: &MetadataRaft) -> RaftMetrics<TypeConfig> {
    // Cloned at once: holding the reference could block openraft.
    raft.metrics().borrow_watched().clone()
}

/// The quorum's state, if this node leads it.
fn see(context: &Context) -> Result<Quorum, ApiError> {
    let raft = context.raft.get().ok_or_else(|| context.local_controller.not_controller())?;
    let now = metrics(raft);
    let (Some(heard), Some(progress)) = (now.heartbeat, now.replication) else {
        return Err(context.local_controller.not_controller());
    };
    let effective = now.membership_config.membership();
    let voters: BTreeSet<u64> = effective.voter_ids().collect();
    let member = |id: u64| Member {
        voter: voters.contains(&id),
        matched: progress.get(&id).and_then(|at| at.as_ref()).map(|at| at.index),
        up: id == context.options.node_id.0
            || heard
                .get(&id)
                .and_then(|at| at.as_ref())
                .is_some_and(|at| at.elapsed() <= SILENT_AFTER + context.slack()),
    };
    Ok(Quorum {
        leader: context.options.node_id,
        changing: effective.get_joint_config().len() > 1
            || now.membership_config.log_id() != now.committed_membership_config.log_id(),
        last: now.last_log_index.unwrap_or(0),
        members: effective.nodes().map(|(id, _)| (NodeId(*id), member(*id))).collect(),
    })
}

fn voters(context: &Context) -> Result<Vec<u64>, ApiError> {
    Ok(see(context)?.voters().into_iter().map(|node| node.0).collect())
}

fn replicas(image: &Image, node: NodeId) -> u32 {
    let hosted = image.partitions.values().filter(|p| p.replicas.contains(&node)).count();
    u32::try_from(hosted).unwrap_or(u32::MAX)
}

fn header(context: &Context) -> Option<v1::ResponseHeader> {
    Some(context.header(context.image().offset))
}

fn change_running() -> ApiError {
    let what = "another quorum membership change is in progress; only one can run at a time";
    ApiError::new(ErrorReason::MembershipChangeRunning, what)
}

fn unknown_fate(what: &dyn std::fmt::Display) -> ApiError {
    let what = format!("the outcome of the quorum membership change is unknown: {what}");
    ApiError::new(ErrorReason::LeadershipLost, what)
}

/// Converts openraft's error from a membership change.
fn refused(
    context: &Context,
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> ApiError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
            context.local_controller.not_controller()
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => change_running(),
        other => unknown_fate(&other),
    }
}
