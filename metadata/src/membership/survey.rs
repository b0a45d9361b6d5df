//! Keeps a restarted node out of elections until it has compared its log with the other voters'
//! and caught up. The rules are in `quorum::election_rules`.
//!
//! An undamaged node follows a leader in the meantime. A damaged node starts Raft only after a
//! conclusive survey: without its old vote, it could acknowledge the entries of a deposed leader.

use crate::context::Context;
use crate::context::eviction::Evicted;
use crate::membership::cluster_check;
use crate::quorum::election_rules::{Integrity, Report, Survey};
use crate::quorum::network::channel;
use crate::quorum::network::raft_client::Ballot;
use crate::quorum::storage::disk_room;
use crate::quorum::storage::segments::next_index;
use crate::quorum::types::{self, LeaderId, LogId, Peer, TypeConfig, Vote};
use crate::status::Abstention;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use ottla_proto::NodeId;
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::raft_service_client::RaftServiceClient;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

const ROUND_INTERVAL: Duration = Duration::from_millis(50);

/// An abstention that lasts longer is logged.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// This node's report, or `None` once its log is closed.
pub(crate) fn report(context: &Context) -> Option<Report> {
    let (log, witness) = (context.log.upgrade()?, context.witness.get());
    let membership = match context.raft.get() {
        Some(raft) => raft.metrics().borrow_watched().membership_config.as_ref().clone(),
        None => Default::default(),
    };
    // openraft's metrics are empty until its task has started.
    let membership = Some(membership).filter(|it| it.log_id().is_some());
    let membership = membership.unwrap_or_else(|| context.initial_membership.clone());
    let last = log.ends().1;
    let integrity = if context.abstention().is_none() {
        Integrity::Verified
    } else if witness.recovering || context.was_blank {
        Integrity::Damaged
    } else {
        Integrity::Unverified
    };
    let is_voter = membership.membership().voter_ids().any(|id| id == context.options.node_id.0);
    let unreachable = context.self_check.lock().fitness().unreachable.unwrap_or_default();
    let (failed, reached): (Vec<_>, Vec<_>) =
        membership.membership().voter_ids().partition(|id| unreachable.contains(&NodeId(*id)));
    let is_stuck = context.lacks_reports.load(Relaxed) && context.catch_up_target.lock().is_none();
    Some(Report {
        integrity,
        is_isolated: is_stuck || failed.len() >= reached.len(),
        history: context.image().recent_history(),
        vote: log.vote().map(|vote| *vote.leader_id()),
        last,
        committed: witness.committed,
        membership,
        electable: is_voter && next_index(last) > witness.admitted_at,
    })
}

async fn request_report(context: &Context, target: u64, peer: &Peer) -> anyhow::Result<Report> {
    let channel = channel::connect(&context.options.network, peer, context.graces.own()).await?;
    let mut client = ottla_proto::service_client!(RaftServiceClient, channel);
    let request = |ballot: &Ballot| {
        anyhow::Ok(wire::VoteRequest {
            cluster_id: context.options.cluster_id.clone(),
            target_node_id: target,
            sender: context.identity.sender(target),
            payload: types::encode(ballot)?.into(),
        })
    };
    match client.vote(request(&Ballot::Survey)?).await {
        Err(status) if status.code() == tonic::Code::InvalidArgument => {}
        response => return Ok(types::decode(&response?.into_inner().payload)?),
    }
    // An older release reveals its vote and log end in response to a pre-vote, which has no effect.
    let probe = Ballot::PreVote(VoteRequest::new(Vote::new(0, context.options.node_id.0), None));
    let response = client.vote(request(&probe)?).await?.into_inner();
    let response: VoteResponse<TypeConfig> = types::decode(&response.payload)?;
    Ok(Report {
        integrity: Integrity::Verified,
        vote: Some(*response.vote.leader_id()),
        last: response.last_log_id,
        electable: context.quorum.borrow().voters.contains(&NodeId(target)),
        ..Report::default()
    })
}

/// The state of a node's surveys across rounds.
pub(crate) struct Surveyor {
    context: Arc<Context>,
    /// The voters that any report has named.
    peers: BTreeMap<u64, Peer>,
    started: Instant,
    majority_since: Option<Instant>,
    committed: Option<LogId>,
}

impl Surveyor {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        Self {
            context: Arc::clone(context),
            peers: BTreeMap::new(),
            started: Instant::now(),
            majority_since: None,
            committed: None,
        }
    }

    fn learn_voters(&mut self, report: &Report) {
        let membership = report.membership.membership();
        for id in membership.voter_ids() {
            let peer = self.context.addresses.of(NodeId(id));
            self.peers.extend(peer.or_else(|| membership.get_node(&id).cloned()).map(|p| (id, p)));
        }
    }

    async fn collect(&mut self) -> Option<Survey> {
        let context = &Arc::clone(&self.context);
        let (node_id, own) = (context.options.node_id, report(context)?);
        self.learn_voters(&own);
        if own.integrity == Integrity::Damaged || self.peers.is_empty() {
            let known = context.addresses.others(node_id);
            self.peers.extend(known.into_iter().map(|(id, peer)| (id.0, peer)));
        }
        let timeout = 4 * context.options.timings.election_max + context.graces.own();
        let others = self.peers.iter().filter(|(id, _)| **id != node_id.0);
        let requests = others.map(|(&id, peer)| async move {
            (id, tokio::time::timeout(timeout, request_report(context, id, peer)).await)
        });
        let mut reports = BTreeMap::from([(node_id.0, own)]);
        let mut failures = Vec::new();
        for (id, response) in futures::future::join_all(requests).await {
            match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(report) => {
                    self.learn_voters(&report);
                    reports.insert(id, report);
                }
                Err(error) => failures.push((id, error)),
            }
        }
        let mut survey =
            Survey { reports, configured: context.addresses.configured.keys().copied().collect() };
        cluster_check::handle_failures(
            context,
            &survey.voter_sets().into_iter().flatten().collect(),
            failures,
        );
        // The log of another history is no evidence, and this node must not overwrite it.
        let image = context.image();
        let foreign = survey.reports.iter().filter(|(_, it)| image.diverges_from(&it.history));
        let foreign = BTreeSet::from_iter(foreign.map(|(id, _)| *id));
        if survey.is_majority(&foreign) {
            context.evict(Evicted::Diverged(format!("nodes {foreign:?} have another history")));
        }
        survey.reports.retain(|id, _| !foreign.contains(id));
        context.evicted.borrow().is_none().then_some(survey)
    }

    /// Runs one round, and returns the survey if it is conclusive.
    async fn round(&mut self) -> Option<Survey> {
        let survey = self.collect().await?;
        self.committed = self.committed.max(survey.committed());
        let (context, overlaps) = (&self.context, survey.overlaps_every_majority());
        context.lacks_reports.store(!overlaps, Relaxed);
        if overlaps {
            self.majority_since.get_or_insert_with(Instant::now);
        }
        let wait_ms = context.image().node_options(context.options.node_id).election_wait_ms;
        let elapsed = self.majority_since.map(|at| at.elapsed());
        let waited = elapsed
            >= Some(Duration::from_millis(wait_ms.unwrap_or(context.options.election_wait_ms)));
        let connected =
            Some(survey.without_isolated()).filter(|it| waited && it.is_conclusive(true));
        let survey = connected.unwrap_or(survey);
        *context.waited_for_voters.lock() =
            elapsed.filter(|_| !survey.missing().is_empty()).unwrap_or_default();
        let conclusive = survey.is_conclusive(waited);
        if conclusive {
            let target = survey.best_log().max(self.committed);
            // Any conclusive survey is sufficient. The lowest target counts, because the voter with
            // the best log may fail before it has been elected.
            let mut lowest = self.context.catch_up_target.lock();
            *lowest = Some(lowest.map_or(target, |earlier| earlier.min(target)));
        }
        self.publish(&survey);
        conclusive.then_some(survey)
    }

    fn publish(&self, survey: &Survey) {
        let damaged = self.context.witness.get().recovering;
        let missing = Vec::from_iter(survey.missing().into_iter().map(NodeId));
        let reason = if self.context.catch_up_target.lock().is_none() {
            Abstention::AwaitingVoters { damaged, missing }
        } else if missing.is_empty() && survey.best_log() < self.committed {
            Abstention::CommittedEntriesLost
        } else {
            Abstention::CatchingUp { damaged }
        };
        if self.started.elapsed() >= QUIET_PERIOD {
            self.context.warn(&format!("this node does not vote: {reason}"));
        }
        self.context.set_abstention(Some(reason));
    }

    /// Waits for a conclusive survey, and returns the highest vote that this node may have cast.
    pub(crate) async fn recover_vote(&mut self) -> Option<LeaderId> {
        loop {
            if let Some(survey) = self.round().await {
                return survey.highest_vote();
            }
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }

    /// Ends the abstention once this node's durable log has reached the target.
    pub(crate) async fn catch_up(mut self) {
        let context = Arc::clone(&self.context);
        let mut witness = context.witness.subscribe();
        let mut delay = Duration::ZERO;
        loop {
            let target = *context.catch_up_target.lock();
            let round = async {
                tokio::time::sleep(delay).await;
                self.round().await
            };
            tokio::select! {
                biased;
                () = context.stop.cancelled() => return,
                _ = witness.wait_for(|it| target.is_some_and(|end| it.synced >= end)) => break,
                _ = round => {}
            }
            delay = ROUND_INTERVAL;
        }
        if context.witness.get().recovering {
            let witness = Arc::clone(&context.witness);
            let clear = move || witness.store(|witness| witness.recovering = false);
            if let Err(error) = disk_room::with_room(&context.log_writer, clear).await {
                tracing::warn!(%error, "the next start will treat the metadata as damaged again");
            }
            tracing::info!("METADATA_REPAIRED: this node has caught up with the quorum");
        }
        context.set_abstention(None);
    }
}
