//! The controller: takes commands, decides them against an image of the metadata, and returns
//! the records that make the decision durable.
//!
//! Not its job: writing the records to the quorum's log, streams, timers. The active
//! controller's task does that. It owns one [`Controller`] and passes in the time.
//!
//! All decisions about partitions apply the same rules (`partitions::partition_change`): an ISR contains
//! only active brokers with a working disk, the leader is in the ISR, and a replica that left
//! an ISR which could no longer commit is eligible to lead when the ISR is empty. Fencing,
//! shutdown, a new process, unfencing, a failed disk, changed options and a leader's proposal
//! differ only in what they change before the rules are applied.
//!
//! The controller decides and the log stores the result, so replaying the log needs no rules:
//! a release that decides differently still computes the same image from old records.

mod access;
mod alter_partition;
mod assignment;
mod balance;
mod brokers;
mod chosen;
mod command;
mod create_partitions;
mod deletion;
mod deletion_command;
mod draft;
mod drain;
mod elect;
mod features;
mod fence;
mod group_configs;
mod hand_over;
mod heartbeat;
mod invariants;
mod log_comparison;
mod log_reports;
mod losses;
mod members;
mod mirror_command;
mod mirrors;
mod offline;
mod partitions;
mod parts;
pub(crate) mod placement;
mod placement_command;
mod precondition;
mod producer_ids;
mod reassign;
mod redundancy;
mod remote;
mod remote_command;
mod requests;
pub(crate) mod restore;
mod sessions;
mod settings;
mod tiering;
mod topics;
mod voters;

#[cfg(test)]
mod tests;

pub use crate::planner::redundancy::DEFAULT_REPLICATION_FACTOR;
pub use access::{MAX_ACLS, MAX_USERS};
pub use balance::MAX_LEADER_MOVES;
pub(crate) use brokers::current_broker;
pub use brokers::{MAX_HOST_BYTES, MAX_RACK_BYTES};
pub use chosen::Chosen;
pub use deletion_command::{DeletionEvent, PurgeTopic, RestoreTopic, UpdateDeletedTopic};
pub use placement_command::{AlterAutopilot, PlacementCommand};

pub use command::{
    AlterAcls, AlterConfig, AlterGroupConfig, AlterPartition, AlterTopicConfig, AlterUser,
    CancelReassignment, Command, CreatePartitions, CreateTopic, ElectLeader, Election, Expected,
    Heartbeat, IsrProposal, PartitionOutcome, PartitionState, PlannedTopic, Reassign,
    RegisterBroker, Reply, ReportLogs, ReportOffline, Requested,
};
pub use fence::{FenceCheck, Subject};
pub use hand_over::{Leadership, leaderships_moved_by};
pub use log_comparison::{LogCondition, LogSummary, MAX_REPORTED_EPOCHS};
pub use log_reports::MAX_REPORTED_LOGS;
pub use members::{
    MAX_MEMBER_LAG, MAX_VOTERS, Member, Quorum, check_departure, check_gone, check_promotion,
    unknown as unknown_node,
};
pub use mirror_command::{AlterMirror, MirrorAction, MirrorCommand, SourceTopic};
pub use offline::MAX_OFFLINE_REPLICAS;
pub use precondition::Precondition;
pub use producer_ids::PRODUCER_ID_BLOCK;
pub use redundancy::inherit_redundancy;
pub use remote_command::{RemoteCommand, RestoredTopic};
pub use requests::{MAX_REMEMBERED_REQUESTS, REMEMBERED_REQUESTS_MS};
pub use topics::{MAX_TOPIC_NAME_BYTES, check_topic_name, plan_topic, unknown_topic};

pub use voters::{check_removable, check_replaceable};

use crate::image::Image;
use crate::records::{FeatureLevels, MetadataRecord};
use draft::Draft;
use fence::Fence;
use log_reports::LogReports;
use ottla_proto::{ApiError, ClusterIdentity, MetadataOffset, NodeId};
use sessions::Sessions;

/// What a controller needs besides the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerOptions {
    /// Id of the cluster. Brokers of another cluster are refused.
    pub cluster_id: String,
    /// Silence after which a broker is fenced, in milliseconds.
    pub session_timeout_ms: u64,
    /// The feature levels that this release supports.
    pub levels: FeatureLevels,
    /// A random value, used if the cluster has no identity yet. It also seeds the fence.
    pub new_identity: ClusterIdentity,
}

/// The active controller. Its only soft state is the broker sessions, the log reports and the fence;
/// everything else is in the image.
#[derive(Clone, Debug)]
pub struct Controller {
    options: ControllerOptions,
    sessions: Sessions,
    logs: LogReports,
    fence: Fence,
    follows_restart: bool,
}

/// The outcome of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Records to be written together, in this order; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The answer, to be given once the records are committed.
    pub reply: Result<Reply, ApiError>,
}

/// The outcome of several commands, each decided on the result of those before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchDecision {
    /// Offset of the image that was decided on. The records may be written only if they
    /// directly follow it.
    pub expected_offset: MetadataOffset,
    /// Records of all commands, to be written together, in this order.
    pub records: Vec<MetadataRecord>,
    /// One answer for each command, in their order, to be given once the
    /// records are committed.
    pub replies: Vec<Result<Reply, ApiError>>,
    /// The image with all records replayed.
    pub image: Image,
}

impl Controller {
    /// Starts as the active controller on an image that holds everything committed before.
    /// Every unfenced broker gets a fresh session, because the new controller cannot know when
    /// it was last heard from.
    #[must_use]
    pub fn activate(options: ControllerOptions, image: &Image, now_ms: u64) -> Self {
        let sessions = Sessions::fresh(image, options.session_timeout_ms, now_ms);
        let fence = Fence::new(options.new_identity.0.as_u64_pair().0);
        Self { options, sessions, logs: LogReports::default(), fence, follows_restart: false }
    }

    /// Notes that this node has restarted since the last controller, so that all others may have too.
    pub fn note_restart(&mut self) {
        self.follows_restart = true;
    }

    /// Shortens a broker's session by the time for which it was already silent.
    pub fn was_silent(&mut self, node: NodeId, silence_ms: u64) {
        self.sessions.was_silent(node, silence_ms);
    }

    /// Extends the sessions. `stalled_ms` is the time since the last call in which the controller
    /// could not process heartbeats; `grace_ms` gives each broker's current grace.
    pub fn extend_sessions(&mut self, stalled_ms: u64, grace_ms: impl Fn(NodeId) -> u64) {
        self.sessions.extend(stalled_ms, grace_ms);
    }

    /// Decides one command. The time is in milliseconds of any clock that
    /// never goes back.
    pub fn decide(&mut self, image: &Image, command: Command, now_ms: u64) -> Decision {
        let mut batch = self.decide_batch(image, vec![command], now_ms);
        let reply = batch.replies.pop().expect("one reply for one command");
        Decision { records: batch.records, reply }
    }

    /// Decides commands in their order, each on the image that results from those before it. A
    /// refused command adds no record.
    ///
    /// If the records were not committed, the commands may be decided again on another image.
    ///
    /// # Panics
    /// If a decision breaks an invariant of the image (see `invariants`). Once written, it
    /// would make every node wrong in the same way.
    pub fn decide_batch(
        &mut self,
        image: &Image,
        commands: Vec<Command>,
        now_ms: u64,
    ) -> BatchDecision {
        let mut draft = Draft::on(image);
        let mut replies = Vec::with_capacity(commands.len());
        if !commands.is_empty() {
            features::begin(&mut draft, &self.options);
        }
        for command in commands {
            let before = draft.mark();
            let reply = self.run(&mut draft, command, now_ms);
            tiering::follow_unclean_elections(&mut draft, &before);
            let reply = features::within_level(&mut draft, &before, reply);
            let decided = draft.records_since(&before);
            assert!(reply.is_ok() || decided.is_empty(), "a refused command changes nothing");
            invariants::check(before.image(), draft.image(), decided);
            replies.push(reply);
        }
        let (records, after) = draft.finish();
        BatchDecision { expected_offset: image.offset, records, replies, image: after }
    }

    /// Returns the commands that are due: for expired sessions and the redundancy of
    /// internal topics. A command is returned again at each tick until the committed image shows
    /// its result.
    pub fn tick(&mut self, image: &Image, now_ms: u64) -> Vec<Command> {
        self.logs.prune(image, now_ms);
        let silent = self.sessions.silent(image, now_ms).into_iter();
        let expired =
            silent.map(|(node_id, broker_epoch)| Command::SessionExpired { node_id, broker_epoch });
        expired.chain(redundancy::next_steps(image)).collect()
    }

    fn run(&mut self, draft: &mut Draft, command: Command, now_ms: u64) -> Result<Reply, ApiError> {
        match command {
            Command::RegisterBroker(request) => self.register(draft, request, now_ms),
            Command::Heartbeat(heartbeat) => self.heartbeat(draft, heartbeat, now_ms),
            Command::BrokerGone { node_id, broker_epoch } => {
                self.sessions.expire(node_id, broker_epoch);
                Ok(self.fence_silent(draft, node_id, broker_epoch, now_ms))
            }
            Command::SessionExpired { node_id, broker_epoch } => {
                Ok(self.fence_silent(draft, node_id, broker_epoch, now_ms))
            }
            Command::CreateTopic(request) => topics::create(draft, &request),
            Command::DeleteTopic { name } => deletion::delete(draft, &name, None),
            Command::PurgeTopic(request) => deletion::purge(draft, &request, None),
            Command::RestoreTopic(request) => deletion::restore(draft, &request),
            Command::UpdateDeletedTopic(request) => deletion::update(draft, request),
            Command::AlterTopicConfig(request) => {
                mirrors::check_options(draft.image(), &request)?;
                topics::alter_config(draft, &request)
            }
            Command::AlterConfig(request) => settings::alter(draft, &request),
            Command::AlterGroupConfig(request) => group_configs::alter(draft, &request),
            Command::CreatePartitions(request) => {
                draft.image().check_writable(&request.name)?;
                create_partitions::create(draft, &request)
            }
            Command::Reassign(request) => reassign::begin(draft, &request),
            Command::CancelReassignment(request) => reassign::cancel(draft, &request),
            Command::ElectLeader(request) => elect::elect(draft, &self.logs, &request),
            Command::AcceptLoss(accepted) => losses::accept(draft, &self.logs, &accepted),
            Command::ReportLogs(request) => {
                self.logs.receive(draft, &self.sessions, request, now_ms)
            }
            Command::AlterPartition(request) => alter_partition::alter(draft, &request),
            Command::ReportOffline(request) => offline::report(draft, &request),
            Command::AllocateProducerIds { node_id, broker_epoch } => producer_ids::allocate(
                draft,
                node_id,
                broker_epoch,
                self.options.new_identity.0.as_u64_pair().0,
            ),
            Command::RecordVoterDirectory { node_id, directory } => {
                voters::record_directory(draft, node_id, directory)
            }
            Command::RetireDirectory { node_id } => voters::retire_directory(draft, node_id),
            Command::RemoveNode { node_id } => voters::remove_node(draft, node_id),
            Command::FinishLeftOver => Ok(parts::finish_left_over(draft)),
            Command::Drain { node_id } => drain::begin(draft, node_id),
            Command::CancelDrain { node_id } => drain::cancel(draft, node_id),
            Command::Placement(command) => {
                placement::run(draft, &command).map(|()| Reply::PlacementChanged)
            }
            Command::UpgradeFeatures { level } => features::finalise(draft, &self.options, level),
            Command::AlterUser(request) => access::alter_user(draft, &request),
            Command::DeleteUser { name, keep_acls } => access::delete_user(draft, &name, keep_acls),
            Command::AlterAcls(request) => access::alter_acls(draft, &request),
            Command::Mirror(command) => mirrors::run(draft, *command),
            Command::Remote(command) => remote::run(draft, *command),
            Command::Requested(request) => self.request(draft, request, now_ms),
            Command::Fenced(check, command) => {
                self.fence.admit(&check)?;
                command.map_or(Ok(Reply::Done), |command| self.run(draft, *command, now_ms))
            }
            Command::BalanceLeaders => Ok(balance::give_back(draft)),
        }
    }
}
