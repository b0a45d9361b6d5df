//! The commands of the controller and their replies.

use super::Chosen;
use super::log_comparison::LogSummary;
use crate::image::{Partition, Topic};
use crate::records::{Addresses, ConfigResource, FeatureLevel, FeatureLevels};
use bytes::Bytes;
use ottla_access::scram::{Credential, Mechanism};
use ottla_access::{Acl, User};
use ottla_proto::{
    ApiError, BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, NodeId,
    PartitionEpoch, PartitionId, RequestId, TopicId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A command for the controller. Random numbers and new ids come with the command, so that a
/// decision depends on its input only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A process requests a broker epoch. Answered by [`Reply::Registered`].
    RegisterBroker(RegisterBroker),
    /// A heartbeat of a broker. Answered by [`Reply::Heartbeat`].
    Heartbeat(Heartbeat),
    /// Proof that the process with this registration is gone: its stream broke and its port
    /// refuses connections. Fences the broker at once. Answered by [`Reply::Done`], also if
    /// nothing changes.
    BrokerGone {
        /// Id of the broker.
        node_id: NodeId,
        /// The registration that the proof is about.
        broker_epoch: BrokerEpoch,
    },
    /// A broker was silent for the session timeout; comes from
    /// [`Controller::tick`](super::Controller::tick). Answered by [`Reply::Done`], also if the
    /// broker was heard from since.
    SessionExpired {
        /// Id of the broker.
        node_id: NodeId,
        /// The registration that was silent.
        broker_epoch: BrokerEpoch,
    },
    /// Creates a topic. Answered by [`Reply::TopicCreated`].
    CreateTopic(CreateTopic),
    /// Deletes a topic permanently. Answered by [`Reply::TopicPurged`].
    PurgeTopic(super::PurgeTopic),
    /// Undoes a deletion. Answered by [`Reply::TopicRestored`].
    RestoreTopic(super::RestoreTopic),
    /// Answered by [`Reply::DeletedTopicUpdated`].
    UpdateDeletedTopic(super::UpdateDeletedTopic),
    /// An operator gives up records, and lists those that partitions still wait for.
    AcceptLoss(Vec<ottla_proto::v1::PartitionLoss>),
    /// Deletes a topic. Answered by [`Reply::TopicDeleted`].
    DeleteTopic {
        /// Name of the topic.
        name: String,
    },
    /// Changes options of a topic. Answered by [`Reply::TopicConfigAltered`], also if nothing
    /// changes.
    AlterTopicConfig(AlterTopicConfig),
    /// Changes options of the cluster or of a node. Answered by [`Reply::ConfigAltered`], also
    /// if nothing changes.
    AlterConfig(AlterConfig),
    /// Changes options of a consumer group. The reply is [`Reply::GroupConfigAltered`], even if
    /// nothing changes.
    AlterGroupConfig(AlterGroupConfig),
    /// Adds partitions to a topic. Answered by [`Reply::PartitionsCreated`], also if it has as many
    /// already.
    CreatePartitions(CreatePartitions),
    /// Starts to move partitions to other nodes. Answered by [`Reply::Reassigned`], also if
    /// they are there already.
    Reassign(Reassign),
    /// Moves partitions back to their previous nodes. Answered by
    /// [`Reply::ReassignmentCancelled`], also if no reassignment is under way.
    CancelReassignment(CancelReassignment),
    /// Elects another leader on an operator's request. Answered by [`Reply::Elected`].
    ElectLeader(ElectLeader),
    /// A leader proposes new ISRs. Answered by [`Reply::Altered`].
    AlterPartition(AlterPartition),
    /// A broker lost the disk under some of its replicas. Answered by [`Reply::Done`].
    ReportOffline(ReportOffline),
    /// A broker describes its logs of partitions that have no leader.
    ReportLogs(ReportLogs),
    /// A broker requests a block of producer ids. Answered by [`Reply::ProducerIds`].
    AllocateProducerIds {
        /// Id of the broker.
        node_id: NodeId,
        /// Its current registration.
        broker_epoch: BrokerEpoch,
    },
    /// Records the data directory of a member of the quorum. Answered by [`Reply::Done`].
    RecordVoterDirectory {
        /// Id of the member.
        node_id: NodeId,
        /// The directory that it opened.
        directory: DirectoryId,
    },
    /// Gives up the data directory of a node that has no vote any more. Answered by
    /// [`Reply::Done`], also if that was done before.
    RetireDirectory { node_id: NodeId },
    /// Removes a node that has no vote any more from the cluster. Answered by [`Reply::Done`],
    /// also if it was removed before.
    RemoveNode { node_id: NodeId },
    /// Elects preferred replicas that can lead, at most
    /// [`MAX_LEADER_MOVES`](super::MAX_LEADER_MOVES). Answered by [`Reply::Balanced`].
    BalanceLeaders,
    /// Completes a decision that an earlier controller may have written only in part: see
    /// `parts`. The first command of every controller. Answered by [`Reply::Done`].
    FinishLeftOver,
    /// Starts to move all replicas off a node. Answered by [`Reply::Drain`], also if the node
    /// is being drained already.
    Drain { node_id: NodeId },
    /// Cancels a drain. Answered by [`Reply::Drain`], also if the node was not being drained.
    CancelDrain { node_id: NodeId },
    /// The reply is [`Reply::PlacementChanged`], even if nothing changes.
    Placement(super::PlacementCommand),
    /// Raises the cluster's feature level. Answered by [`Reply::FeaturesUpgraded`], also if the
    /// cluster has that level already.
    UpgradeFeatures {
        /// The new level; `None`: the newest that the controller's release supports.
        level: Option<FeatureLevel>,
    },
    /// Creates or changes a user. Answered by [`Reply::UserAltered`], also if nothing changes.
    AlterUser(AlterUser),
    /// Deletes a user. Answered by [`Reply::UserDeleted`].
    DeleteUser { name: String, keep_acls: bool },
    /// Adds and removes ACLs. Answered by [`Reply::AclsAltered`].
    AlterAcls(AlterAcls),
    /// Changes a mirror. The reply is [`Reply::MirrorChanged`], even if nothing changes.
    Mirror(Box<super::MirrorCommand>),
    /// Changes what is known of the bucket. The reply is [`Reply::RemoteChanged`].
    Remote(Box<super::RemoteCommand>),
    /// An operator's command that is executed once, however often it is sent with this id.
    /// Answered like the command itself.
    Requested(Requested),
    /// Runs the command, if there is one, unless a later request has overtaken it.
    Fenced(super::FenceCheck, Option<Box<Command>>),
}

/// A change to a group's options. `None` leaves an option as it is, and `Some(None)` deletes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterGroupConfig {
    pub group: String,
    pub session_timeout_ms: Option<Option<u32>>,
    pub heartbeat_interval_ms: Option<Option<u32>>,
    pub validate_only: bool,
}

/// An operator's command with its request id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requested {
    /// Unique id of the request, chosen by the client.
    pub id: RequestId,
    /// Time of arrival, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Checked unless the request was executed before.
    pub precondition: Option<super::Precondition>,
    /// The command to execute.
    pub command: Box<Command>,
}

/// A process requests a broker epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterBroker {
    /// Id of the cluster that it is configured for.
    pub cluster_id: String,
    /// Id of the node, from its configuration.
    pub node_id: NodeId,
    /// Id of this run of the process.
    pub incarnation: IncarnationId,
    /// The data directory it opened.
    pub directory: DirectoryId,
    /// Host at which clients and other nodes reach it.
    pub host: String,
    /// Port of its gRPC services.
    pub port: u16,
    /// Failure domain of the node.
    pub rack: Option<String>,
    /// Host and port of its Kafka listener, if it has one.
    pub kafka: Option<(String, u16)>,
    /// Its named listeners.
    pub listeners: BTreeMap<String, Addresses>,
    /// The feature levels that its release supports.
    pub levels: FeatureLevels,
    /// From its clean-shutdown marker, if there was one.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    /// An operator has restored its disks from a snapshot.
    pub is_restored: bool,
    /// Whether the heartbeat stream of the node's *current* registration is open at this
    /// controller. An open stream belongs to a live process, which no other may replace. A
    /// killed process loses its stream at once, so its successor need not wait for the session
    /// to expire.
    pub previous_stream_open: bool,
}

/// A heartbeat of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// Id of the broker.
    pub node_id: NodeId,
    /// Its current registration.
    pub broker_epoch: BrokerEpoch,
    /// Number of metadata records it has applied.
    pub metadata_offset: MetadataOffset,
    /// It requests to be fenced: no leaderships, no ISR memberships.
    pub want_fence: bool,
    /// It requests a controlled shutdown.
    pub want_shutdown: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTopic {
    /// Name of the new topic.
    pub name: String,
    /// Id of the new topic; unused if the command is refused.
    pub topic_id: TopicId,
    /// Number of partitions; 0 means 1.
    pub partitions: u32,
    /// Replicas of each; 0 means 3, or the number of nodes if that is smaller.
    pub replication_factor: u32,
    /// Options of the topic, by name.
    pub configs: BTreeMap<String, String>,
    /// Check everything, create nothing.
    pub validate_only: bool,
    /// Any number. Spreads the replicas of different topics.
    pub placement_seed: u64,
    /// The replicas of each partition, if the creator has chosen them. They decide both numbers.
    pub assignments: Chosen,
}

/// Changes options of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterTopicConfig {
    /// Name of the topic.
    pub name: String,
    /// Options to set, by name.
    pub set: BTreeMap<String, String>,
    /// Options to reset to their defaults.
    pub unset: BTreeSet<String>,
    /// Check everything, change nothing.
    pub validate_only: bool,
}

/// Changes options of the cluster or of a node: all of them, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfig {
    /// The cluster or the node.
    pub resource: ConfigResource,
    /// Options to set, by name.
    pub set: BTreeMap<String, String>,
    /// Options to unset.
    pub unset: BTreeSet<String>,
    /// Check everything, change nothing.
    pub validate_only: bool,
}

/// Creates or changes a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterUser {
    pub name: String,
    /// Whether there is such a user.
    pub expected: Expected,
    /// Passwords to set, as far as they are kept.
    pub set: BTreeMap<Mechanism, Credential>,
    /// Passwords to forget.
    pub unset: BTreeSet<Mechanism>,
    /// Whether it may do everything; `None`: as before.
    pub superuser: Option<bool>,
    /// Random bytes, unused except for the first user: see
    /// [`DecoyKeyDrawn`](crate::records::DecoyKeyDrawn).
    pub decoy_key: Bytes,
}

/// What the caller takes for granted of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Anything,
    /// There is none of this name.
    New,
    /// There is one.
    Known,
}

/// Adds and removes ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterAcls {
    pub add: Vec<Acl>,
    pub remove: Vec<Acl>,
}

/// Adds partitions to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePartitions {
    /// Name of the topic.
    pub name: String,
    /// Total number of partitions afterwards.
    pub partitions: u32,
    /// Check everything, change nothing.
    pub validate_only: bool,
    /// Any number. Spreads the replicas of different topics.
    pub placement_seed: u64,
    /// The replicas of each new partition, if the caller has chosen them.
    pub assignments: Chosen,
}

/// Moves partitions of a topic to other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassign {
    /// The topic's name.
    pub topic: String,
    /// Index and new replicas of each partition, the preferred leader first. All moves start,
    /// or none.
    pub partitions: Vec<(u32, Vec<NodeId>)>,
    /// Check everything, change nothing.
    pub validate_only: bool,
}

/// Cancels reassignments of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CancelReassignment {
    /// The topic's name.
    pub topic: String,
    /// Indexes of the partitions; empty: all that are being moved. All are cancelled, or none.
    pub partitions: Vec<u32>,
}

/// Elects another leader for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectLeader {
    /// The topic's name.
    pub topic: String,
    /// Index of the partition.
    pub partition: u32,
    /// Which replicas can be elected.
    pub election: Election,
}

/// Which replicas an operator's election can choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica of the assignment, if it is in the ISR.
    Preferred,
    /// Any live replica, if there is no leader. Records that it lacks are lost.
    Unclean,
}

/// A leader proposes new ISRs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The node that leads them.
    pub node_id: NodeId,
    /// Its current registration.
    pub broker_epoch: BrokerEpoch,
    /// One proposal for each partition.
    pub partitions: Vec<IsrProposal>,
}

/// A broker lost the disk under some of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportOffline {
    /// Id of the broker.
    pub node_id: NodeId,
    /// Its current registration.
    pub broker_epoch: BrokerEpoch,
    /// At most [`MAX_OFFLINE_REPLICAS`](super::MAX_OFFLINE_REPLICAS). Deleted partitions, and
    /// those of which the broker has no replica, are ignored.
    pub partitions: Vec<PartitionId>,
}

/// The ISR that a leader proposes for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The partition that it leads.
    pub partition: PartitionId,
    /// Leader epoch of the caller.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch on which the proposal is based.
    pub partition_epoch: PartitionEpoch,
    /// Members, each with the broker epoch under which it caught up.
    pub new_isr: Vec<(NodeId, BrokerEpoch)>,
    /// For a leader that was elected without proof that it has all committed records: it has
    /// finished recovering.
    pub recovered: bool,
}

/// The reply to a command that was executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// There is no result to return.
    Done,
    /// The broker is registered.
    Registered {
        /// The epoch of this registration.
        broker_epoch: BrokerEpoch,
        /// The previous process shut down cleanly: everything it acknowledged is on its disk.
        clean_restart: bool,
    },
    /// The state of the broker.
    Heartbeat {
        /// The broker has no leaderships and is in no ISR.
        fenced: bool,
        /// The broker may stop now.
        should_shutdown: bool,
    },
    /// The topic as created, or as it would be with `validate_only`.
    TopicCreated(PlannedTopic),
    /// The topic with its new options, also with `validate_only`.
    TopicConfigAltered(PlannedTopic),
    /// The options that are set on the cluster or the node, also with `validate_only`.
    ConfigAltered {
        /// Values by option name.
        options: BTreeMap<String, String>,
    },
    /// The topic with its new partitions, also with `validate_only`.
    PartitionsCreated {
        /// The topic with all its partitions.
        planned: PlannedTopic,
        /// Number of new partitions, which are the last ones; 0 if the topic had as many
        /// already.
        added: u32,
    },
    /// The topic with its new assignments, also with `validate_only`.
    Reassigned {
        /// The topic with all its partitions.
        planned: PlannedTopic,
        /// Indexes of the partitions that changed.
        changed: Vec<u32>,
    },
    /// The topic after the cancellation.
    ReassignmentCancelled {
        /// The topic with all its partitions.
        planned: PlannedTopic,
        /// Indexes of the partitions that move back.
        cancelled: Vec<u32>,
    },
    TopicPurged,
    TopicRestored(PlannedTopic),
    DeletedTopicUpdated,
    Losses {
        accepted: Vec<ottla_proto::v1::PartitionLoss>,
        pending: Vec<ottla_proto::v1::PartitionLoss>,
        earlier: Vec<ottla_proto::v1::PartitionLoss>,
    },
    TopicDeleted {
        /// Id of the deleted topic.
        topic_id: TopicId,
    },
    /// The partition after the election.
    Elected {
        /// Index of the partition.
        index: u32,
        /// The partition with its leader.
        partition: Partition,
        /// False if the requested leader led already.
        changed: bool,
    },
    /// One outcome for each proposal, in their order.
    Altered(Vec<PartitionOutcome>),
    /// A block of producer ids for this broker only.
    ProducerIds {
        /// The allocated ids.
        ids: Range<i64>,
    },
    /// The state of a node after its drain was started or cancelled.
    Drain {
        /// False if the node was in that state already.
        changed: bool,
        /// Number of replicas on the node.
        replicas: usize,
        /// Number of moves that were reverted.
        taken_back: usize,
    },
    /// The cluster's feature level.
    FeaturesUpgraded {
        /// The level that is in force now.
        level: FeatureLevel,
        /// False if the cluster had that level already.
        changed: bool,
    },
    /// A user as it is now.
    UserAltered {
        name: String,
        user: User,
    },
    UserDeleted {
        removed_acls: usize,
    },
    MirrorChanged,
    PlacementChanged,
    /// The requested state of tiered storage holds.
    RemoteChanged,
    GroupConfigAltered,
    /// How many ACLs were not there before, and how many were.
    AclsAltered {
        added: usize,
        removed: usize,
    },
    /// Number of preferred leaders elected. If it is
    /// [`MAX_LEADER_MOVES`](super::MAX_LEADER_MOVES), there may be more to do.
    Balanced {
        /// Number of leaderships that moved.
        moved: usize,
    },
}

/// A topic and its partitions, by index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedTopic {
    /// Name, id and options.
    pub topic: Topic,
    /// Its partitions, by index.
    pub partitions: Vec<Partition>,
}

/// The outcome of one ISR proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOutcome {
    /// The partition of the proposal.
    pub partition: PartitionId,
    /// The new state, or the reason why it did not change. Exception: with
    /// `NEW_LEADER_ELECTED` the ISR did change, and the caller no longer leads.
    pub result: Result<PartitionState, ApiError>,
}

/// A partition's leadership and ISR after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Leader epoch after the change.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch after the change.
    pub partition_epoch: PartitionEpoch,
    /// In-sync replicas, in assignment order.
    pub isr: Vec<NodeId>,
    /// The minimum ISR size by which the controller decided which replicas are eligible beside
    /// this ISR. Nothing may be committed below it.
    pub min_isr: usize,
}

/// A broker's logs of partitions that have no leader.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ReportLogs {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub logs: Vec<(PartitionId, LogSummary)>,
}
