//! Starts Raft and the tasks of a node's metadata, and publishes openraft's metrics as the
//! status that the rest of the node watches.

use crate::active_controller::{autopilot, run};
use crate::broker::{health_probe, pings, registration, vote_claim};
use crate::context::eviction::Evicted;
use crate::context::{CALL_ROUND_TRIPS, Context, Unjoined, Way};
use crate::error::MetadataError;
use crate::membership::survey::Surveyor;
use crate::membership::{address_lookup, cluster_check, election, removal_check, voters};
use crate::quorum::MetadataRaft;
use crate::quorum::config::raft_config;
use crate::quorum::incompatible::Incompatible;
use crate::quorum::network::addresses::Endpoints;
use crate::quorum::network::raft_client::Connections;
use crate::quorum::storage::files::RESTORED;
use crate::quorum::types::{LeaderId, Peer, TypeConfig, Vote};
use crate::status::QuorumStatus;
use futures::FutureExt as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::storage::RaftLogStorage;
use openraft::{Instant as _, RaftMetrics};
use ottla_proto::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Minimum interval between syncs of the witness, which is how stale a power loss can leave it.
const WITNESS_SYNC_INTERVAL: Duration = Duration::from_millis(100);

/// How often the status is updated while no leader is known.
const LEADERLESS_CHECK: Duration = Duration::from_millis(10);

/// Starts Raft and the tasks of a cluster member.
pub(crate) async fn start(
    context: &Arc<Context>,
    unjoined: Unjoined,
    way: Option<Way>,
) -> Result<(), MetadataError> {
    let Unjoined { mut log, machine, active, commands } = unjoined;
    let mut surveyor = Surveyor::new(context);
    let recovering = context.witness.get().recovering;
    if recovering {
        let highest = context.unless_stopped(surveyor.recover_vote()).await?;
        if let Some(highest) = highest
            && log.files.vote().is_none_or(|vote| *vote.leader_id() < highest)
        {
            log.save_vote(&Vote::new(highest.term, highest.node_id)).await?;
        }
    }
    let node_id = context.options.node_id.0;
    let config =
        raft_config(&context.options.cluster_id, context.options.timings, context.options.limits)?;
    let (graces, round_trip) = (Arc::clone(&context.graces), context.options.network.round_trip());
    let connections = Connections {
        slack: Arc::new(move |node| CALL_ROUND_TRIPS * round_trip + graces.for_node(node)),
        network: Arc::clone(&context.options.network),
        cluster_id: context.options.cluster_id.clone(),
        identity: Arc::clone(&context.identity),
        images: context.images.clone(),
        endpoints: Arc::clone(&context.addresses.configured),
    };
    let incompatible = machine.incompatible();
    let starting = MetadataRaft::new(node_id, config, connections, log, machine);
    let raft = context.raft_thread.run(Box::pin(starting)).await;
    let raft = raft.map_err(|error| MetadataError::Raft(error.to_string()))?.map_err(|error| {
        match &*incompatible.borrow() {
            Some(why) => Evicted::from(why).into_error(&context.options),
            None => MetadataError::Raft(error.to_string()),
        }
    })?;
    if let Some(way) = way {
        tracing::info!(?way, "introduced to the metadata quorum");
        // Only this call sets it.
        let _ = context.way.set(way);
    }
    if way == Some(Way::Initialize) {
        initialize(&raft, &context.addresses.configured).await?;
    }
    // From here on the Raft service answers.
    let raft = context.raft.get_or_init(|| raft);
    if way.is_some() && !recovering {
        // A new member has nothing that it could have lost.
        context.set_abstention(None);
    } else {
        context.tasks.spawn(surveyor.catch_up());
    }
    context.tasks.spawn(cluster_check::run(Arc::clone(context)));
    context.tasks.spawn(sync_witness(Arc::clone(context)));
    if context.options.is_restored {
        context.tasks.spawn(clear_restored(Arc::clone(context)));
    }
    let observing = observe(Arc::clone(context), raft.clone(), active, incompatible);
    let apart = Arc::clone(context);
    // On Raft's thread: the metrics change with every heartbeat, and no other thread has to wake.
    context.tasks.spawn(async move { apart.raft_thread.run(observing).await });
    context.tasks.spawn(run::run(Arc::clone(context), commands));
    context.tasks.spawn(autopilot::run(Arc::clone(context)));
    context.tasks.spawn(health_probe::run(Arc::clone(context)));
    context.tasks.spawn(election::run(Arc::clone(context)));
    context.tasks.spawn(pings::run(Arc::clone(context)));
    context.tasks.spawn(registration::run(Arc::clone(context)));
    context.tasks.spawn(removal_check::run(Arc::clone(context)));
    context.tasks.spawn(address_lookup::look_up(Arc::clone(context)));
    context.tasks.spawn(voters::tend(Arc::clone(context)));
    context.tasks.spawn(vote_claim::run(Arc::clone(context)));
    Ok(())
}

/// Removes the mark of a restored node once its registration has recorded the consequences.
async fn clear_restored(context: Arc<Context>) {
    let (mut broker, dir) = (context.broker.subscribe(), context.options.dir.clone());
    let registered = async { broker.wait_for(|status| status.epoch.is_some()).await.is_ok() };
    if context.stop.run_until_cancelled(registered).await == Some(true)
        && let Ok(Err(error)) = ottla_host::blocking(move || dir.remove(RESTORED)).await
    {
        tracing::warn!(%error, "the next start will count as a restore from a snapshot again");
    }
}

/// Syncs the witness in the background, so that no commit waits for it.
async fn sync_witness(context: Arc<Context>) {
    let mut changes = context.witness.subscribe();
    let syncing = async {
        loop {
            let witness = Arc::clone(&context.witness);
            if let Ok(Err(error)) = ottla_host::blocking(move || witness.sync()).await {
                context.warn(&format!("failed to sync the quorum witness: {error}"));
            }
            tokio::time::sleep(WITNESS_SYNC_INTERVAL).await;
            // The context owns the sender.
            let _ = changes.changed().await;
        }
    };
    context.stop.run_until_cancelled(syncing).await;
}

async fn initialize(raft: &MetadataRaft, voters: &Endpoints) -> Result<(), MetadataError> {
    match raft.initialize(BTreeMap::clone(voters)).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(MetadataError::Raft(error.to_string())),
    }
}

/// Publishes openraft's metrics as the status that the rest of the node watches, and sends a
/// leader's heartbeats.
async fn observe(
    context: Arc<Context>,
    raft: MetadataRaft,
    active: watch::Sender<Option<LeaderId>>,
    incompatible: watch::Receiver<Option<Incompatible>>,
) {
    let (mut metrics, interval) = (raft.metrics(), context.options.timings.raft_heartbeat);
    let (mut in_contact, mut next_heartbeat) = (false, Instant::now());
    loop {
        // Cloned at once: holding the reference could block openraft.
        let now = metrics.borrow_watched().clone();
        let ended = now.running_state.is_err();
        let patience = patience(&context, &now);
        let heard = patience.is_none_or(|left| !left.is_zero());
        let leads = now.state.is_leader() && now.vote.is_committed() && !ended && heard;
        let term = *now.vote.leader_id();
        let caught_up = now.last_applied.is_some_and(|applied| applied.leader_id == term);
        let active_term = (leads && caught_up).then_some(term);
        context.addresses.learn(members_of(&now));
        // The stored vote names a leader whose address may belong to another cluster by now. This
        // node must not register there, so it first waits for a request with valid credentials.
        in_contact |= now.current_leader.map(NodeId).is_some_and(|leader| {
            leader == context.options.node_id || context.last_leader.silence_of(leader).is_some()
        });
        let status = |abstention: Option<_>| QuorumStatus {
            leader: now.current_leader.filter(|_| !ended && heard && in_contact).map(NodeId),
            term: now.current_term,
            voters: voters_of(&context, &now),
            learners: learners_of(&now),
            may_campaign: abstention.is_none() && context.has_admission_entry(),
            abstention,
            active_here: active_term.is_some(),
        };
        active.send_if_modified(|known| replace(known, active_term));
        context.quorum.send_if_modified(|known| replace(known, status(known.abstention.clone())));
        if let Err(fatal) = now.running_state
            && !context.stop.is_cancelled()
        {
            // Set before Raft stopped because of it.
            let why = incompatible.borrow().as_ref().map(Evicted::from);
            context.evict(why.unwrap_or_else(|| Evicted::Failed(fatal.to_string())));
            break;
        }
        let at = Instant::now();
        if now.state.is_leader() && at >= next_heartbeat {
            next_heartbeat = at + interval;
            // Skipped while openraft's queue is full: this task must still notice that.
            let _ = raft.trigger().heartbeat().now_or_never();
        }
        // The status also depends on state that the metrics lack.
        let wake = match context.quorum.borrow().leader {
            _ if now.state.is_leader() => next_heartbeat,
            Some(_) => at + context.options.timings.election_max,
            None => at + LEADERLESS_CHECK,
        };
        let wake = patience.filter(|_| heard).map_or(wake, |left| wake.min(at + left));
        tokio::select! {
            () = context.stop.cancelled() => break,
            changed = metrics.changed() => if changed.is_err() { break },
            () = tokio::time::sleep_until(wake) => {}
        }
    }
    active.send_replace(None);
    context.quorum.send_modify(|status| {
        status.leader = None;
        status.active_here = false;
    });
}

fn members_of(metrics: &RaftMetrics<TypeConfig>) -> BTreeMap<u64, Peer> {
    let membership = metrics.membership_config.membership();
    membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect()
}

fn learners_of(metrics: &RaftMetrics<TypeConfig>) -> Vec<NodeId> {
    metrics.membership_config.membership().learner_ids().map(NodeId).collect()
}

/// How long a leader still counts as one if no majority answers it any longer. After an
/// election timeout the others may have elected another (KAFKA-15489). Like Kafka, this allows
/// one and a half timeouts: a busy follower answers late without starting an election. A
/// cut-off leader cannot commit anything, so continuing would be safe, but its callers would
/// wait in vain. `None`: this node does not lead, or is the only voter.
fn patience(context: &Context, metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
    let alone = metrics.membership_config.membership().voter_ids().count() == 1;
    let leads = metrics.state.is_leader() && !alone;
    let heard = metrics.last_quorum_acked.filter(|_| leads)?;
    // Stepping down restarts all sessions. If slow followers caused that regularly, no session
    // would ever expire.
    let timeout = context.options.timings.election_max * 3 / 2 + context.slack();
    Some(timeout.saturating_sub(heard.into_inner().elapsed()))
}

fn voters_of(context: &Context, metrics: &RaftMetrics<TypeConfig>) -> Vec<NodeId> {
    let mut voters: Vec<NodeId> =
        metrics.membership_config.membership().voter_ids().map(NodeId).collect();
    if voters.is_empty() {
        voters = context.options.voters.keys().copied().collect();
    }
    voters.sort_unstable();
    voters
}

fn replace<T: PartialEq>(known: &mut T, new: T) -> bool {
    let changed = *known != new;
    *known = new;
    changed
}
