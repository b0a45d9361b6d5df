//! Converts between the messages of the controller service and the controller's own types.
//! Checks the shape of what arrives, not whether it makes sense.

use crate::controller::{
    AlterConfig, AlterGroupConfig, AlterPartition, AlterTopicConfig, CancelReassignment, Chosen,
    Command, CreatePartitions, CreateTopic, ElectLeader, Election, Heartbeat, IsrProposal,
    PartitionOutcome, PartitionState, PlannedTopic, Precondition, Reassign, RegisterBroker, Reply,
    ReportOffline,
};
use crate::health::sidelining::{DiskState, Fitness};
use crate::image::{Partition, Topic};
use crate::records::{Addresses, ConfigResource, FeatureLevel, FeatureLevels};
use ottla_proto::internal::v1 as internal;
use ottla_proto::internal::v1::administer_request::Precondition as WirePrecondition;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{
    ApiError, BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, NodeId,
    PartitionEpoch, PartitionId, TopicId,
};

pub(crate) fn id<T>(parsed: Option<T>, what: &str) -> Result<T, ApiError> {
    parsed.ok_or_else(|| ApiError::invalid(format!("{what} must be 16 bytes")))
}

pub(crate) fn registration(
    request: internal::RegisterBrokerRequest,
) -> Result<RegisterBroker, ApiError> {
    let endpoint = request.endpoint.ok_or_else(|| ApiError::invalid("an endpoint is required"))?;
    let (host, port) = host_port(endpoint)?;
    Ok(RegisterBroker {
        cluster_id: request.cluster_id,
        node_id: NodeId(request.node_id),
        incarnation: id(IncarnationId::from_wire(&request.incarnation_id), "an incarnation id")?,
        directory: id(DirectoryId::from_wire(&request.directory_id), "a directory id")?,
        host,
        port,
        rack: request.rack,
        kafka: request.kafka_endpoint.map(host_port).transpose()?,
        listeners: request.listeners.into_iter().map(listener).collect::<Result<_, _>>()?,
        levels: levels(request.min_feature_level, request.max_feature_level)?,
        previous_broker_epoch: request.previous_broker_epoch.map(BrokerEpoch),
        is_restored: request.is_restored,
        previous_stream_open: false,
    })
}

fn listener(listener: v1::Listener) -> Result<(String, Addresses), ApiError> {
    let [grpc, kafka] = [listener.grpc, listener.kafka].map(|one| one.map(host_port).transpose());
    Ok((listener.name, Addresses { grpc: grpc?, kafka: kafka? }))
}

/// A listener as a message.
#[must_use]
pub fn listener_to_wire(name: &str, addresses: &Addresses) -> v1::Listener {
    let [grpc, kafka] = [&addresses.grpc, &addresses.kafka]
        .map(|address| address.as_ref().map(|(host, port)| endpoint(host, *port)));
    v1::Listener { name: name.to_owned(), grpc, kafka }
}

fn host_port(endpoint: v1::Endpoint) -> Result<(String, u16), ApiError> {
    let port =
        u16::try_from(endpoint.port).map_err(|_| ApiError::invalid("a port must be 1 to 65535"))?;
    Ok((endpoint.host, port))
}

/// A missing level means the first one: the sender's release predates feature levels.
fn levels(min: u32, max: u32) -> Result<FeatureLevels, ApiError> {
    let first = FeatureLevel::FIRST;
    let or_first = |level| Ok::<_, ApiError>(feature_level(level)?.unwrap_or(first));
    Ok(FeatureLevels { min: or_first(min)?, max: or_first(max)? })
}

/// 0 means none.
fn feature_level(level: u32) -> Result<Option<FeatureLevel>, ApiError> {
    let level = u16::try_from(level)
        .map_err(|_| ApiError::invalid("a feature level must be 1 to 65535"))?;
    Ok(Some(FeatureLevel(level)).filter(|level| level.0 > 0))
}

pub(crate) fn upgrade_features(request: &v1::UpgradeFeaturesRequest) -> Result<Command, ApiError> {
    Ok(Command::UpgradeFeatures { level: feature_level(request.level)? })
}

pub(crate) fn drain_node(request: &v1::DrainNodeRequest) -> Command {
    let node_id = NodeId(request.node_id);
    if request.cancel { Command::CancelDrain { node_id } } else { Command::Drain { node_id } }
}

fn endpoint(host: &str, port: u16) -> v1::Endpoint {
    v1::Endpoint { host: host.to_owned(), port: port.into() }
}

pub(crate) fn registration_request(request: &RegisterBroker) -> internal::RegisterBrokerRequest {
    internal::RegisterBrokerRequest {
        cluster_id: request.cluster_id.clone(),
        node_id: request.node_id.0,
        incarnation_id: request.incarnation.to_wire().into(),
        directory_id: request.directory.to_wire().into(),
        endpoint: Some(endpoint(&request.host, request.port)),
        rack: request.rack.clone(),
        kafka_endpoint: request.kafka.as_ref().map(|(host, port)| endpoint(host, *port)),
        listeners: request.listeners.iter().map(|(name, it)| listener_to_wire(name, it)).collect(),
        min_feature_level: request.levels.min.0.into(),
        max_feature_level: request.levels.max.0.into(),
        previous_broker_epoch: request.previous_broker_epoch.map(|epoch| epoch.0),
        is_restored: request.is_restored,
    }
}

pub(crate) fn heartbeat(request: &internal::HeartbeatRequest) -> Heartbeat {
    Heartbeat {
        node_id: NodeId(request.node_id),
        broker_epoch: BrokerEpoch(request.broker_epoch),
        metadata_offset: MetadataOffset(request.metadata_offset),
        want_fence: request.want_fence,
        want_shutdown: request.want_shutdown,
    }
}

pub(crate) fn fitness(reported: Option<internal::BrokerFitness>) -> Fitness {
    let Some(reported) = reported else { return Fitness::default() };
    let disks = match (reported.has_hung_disk, reported.has_slow_disk) {
        (true, _) => DiskState::Hung,
        (false, true) => DiskState::Slow,
        (false, false) => DiskState::Responsive,
    };
    Fitness { disks, unreachable: Some(reported.unreachable.into_iter().map(NodeId).collect()) }
}

pub(crate) fn heartbeat_request(
    beat: &Heartbeat,
    fitness: &Fitness,
    starting: bool,
    grace_ms: u64,
) -> internal::HeartbeatRequest {
    internal::HeartbeatRequest {
        node_id: beat.node_id.0,
        broker_epoch: beat.broker_epoch.0,
        metadata_offset: beat.metadata_offset.0,
        want_fence: beat.want_fence,
        want_shutdown: beat.want_shutdown,
        starting,
        grace_ms,
        clock_ms: Some(ottla_host::wall_clock_ms()),
        fitness: Some(internal::BrokerFitness {
            has_slow_disk: fitness.disks == DiskState::Slow,
            has_hung_disk: fitness.disks == DiskState::Hung,
            unreachable: fitness.unreachable.iter().flatten().map(|node| node.0).collect(),
        }),
    }
}

pub(crate) fn precondition(wire: WirePrecondition) -> Result<Precondition, ApiError> {
    Ok(match wire {
        WirePrecondition::TopicId(bytes) => {
            Precondition::TopicExists(id(TopicId::from_wire(&bytes), "a topic id")?)
        }
        WirePrecondition::ClientQuotas(quotas) => Precondition::ClientQuotas(quotas),
    })
}

pub(crate) fn precondition_to_wire(precondition: Precondition) -> WirePrecondition {
    match precondition {
        Precondition::TopicExists(id) => WirePrecondition::TopicId(id.to_wire().into()),
        Precondition::ClientQuotas(quotas) => WirePrecondition::ClientQuotas(quotas),
    }
}

/// Draws the topic's id and the seed of its placement here, because the controller is
/// deterministic.
pub(crate) fn create_topic(request: v1::CreateTopicRequest) -> Command {
    Command::CreateTopic(CreateTopic {
        name: request.name,
        topic_id: TopicId::random(),
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        configs: request.configs.into_iter().collect(),
        validate_only: request.validate_only,
        placement_seed: rand::random(),
        assignments: chosen(request.assignments),
    })
}

fn chosen(replicas: Vec<v1::PartitionReplicas>) -> Chosen {
    let of =
        |of: v1::PartitionReplicas| (of.partition, of.replicas.into_iter().map(NodeId).collect());
    replicas.into_iter().map(of).collect()
}

pub(crate) fn alter_topic_config(request: v1::AlterTopicConfigRequest) -> Command {
    Command::AlterTopicConfig(AlterTopicConfig {
        name: request.name,
        set: request.set.into_iter().collect(),
        unset: request.unset.into_iter().collect(),
        validate_only: request.validate_only,
    })
}

pub(crate) fn alter_config(request: v1::AlterConfigRequest) -> Command {
    let node = request.node_id.map(|id| ConfigResource::Node(NodeId(id)));
    Command::AlterConfig(AlterConfig {
        resource: node.unwrap_or(ConfigResource::Cluster),
        set: request.set.into_iter().collect(),
        unset: request.unset.into_iter().collect(),
        validate_only: request.validate_only,
    })
}

pub(crate) fn alter_group_config(request: internal::AlterGroupConfigRequest) -> Command {
    let change = |ms: Option<u32>| ms.map(|ms| (ms > 0).then_some(ms));
    Command::AlterGroupConfig(AlterGroupConfig {
        group: request.group,
        session_timeout_ms: change(request.session_timeout_ms),
        heartbeat_interval_ms: change(request.heartbeat_interval_ms),
        validate_only: request.validate_only,
    })
}

/// Draws the seed of the placement here, because the controller is deterministic.
pub(crate) fn create_partitions(request: v1::CreatePartitionsRequest) -> Command {
    Command::CreatePartitions(CreatePartitions {
        name: request.name,
        partitions: request.partitions,
        validate_only: request.validate_only,
        placement_seed: rand::random(),
        assignments: chosen(request.assignments),
    })
}

pub(crate) fn reassign_partitions(request: v1::ReassignPartitionsRequest) -> Command {
    Command::Reassign(Reassign {
        topic: request.topic,
        partitions: chosen(request.partitions),
        validate_only: request.validate_only,
    })
}

pub(crate) fn cancel_reassignments(request: v1::CancelReassignmentsRequest) -> Command {
    let (topic, partitions) = (request.topic, request.partitions);
    Command::CancelReassignment(CancelReassignment { topic, partitions })
}

pub(crate) fn elect_leader(request: v1::ElectLeaderRequest) -> Result<Command, ApiError> {
    let election = match v1::ElectionType::try_from(request.election) {
        Ok(v1::ElectionType::Unspecified | v1::ElectionType::Preferred) => Election::Preferred,
        Ok(v1::ElectionType::Unclean) => Election::Unclean,
        Err(_) => return Err(ApiError::invalid("the election type must be preferred or unclean")),
    };
    let (topic, partition) = (request.topic, request.partition);
    Ok(Command::ElectLeader(ElectLeader { topic, partition, election }))
}

pub(crate) fn planned_metadata(planned: &PlannedTopic) -> v1::TopicMetadata {
    topic_metadata(&planned.topic, (0..).zip(&planned.partitions))
}

/// A topic as reported to clients.
pub fn topic_metadata<'a>(
    topic: &Topic,
    partitions: impl Iterator<Item = (u32, &'a Partition)>,
) -> v1::TopicMetadata {
    v1::TopicMetadata {
        name: topic.name.clone(),
        topic_id: topic.id.to_wire().into(),
        partitions: partitions.map(|(index, one)| partition_metadata(index, one)).collect(),
        configs: topic.config.set_options().into_iter().collect(),
        max_message_bytes: topic.config.max_message_bytes,
        partitioner: topic.config.key_partitioner.to_string(),
        restore: None,
        no_effect_configs: topic.config.options().ignored.keys().cloned().collect(),
    }
}

/// A partition as reported to clients.
pub(crate) fn partition_metadata(index: u32, partition: &Partition) -> v1::PartitionMetadata {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    v1::PartitionMetadata {
        partition: index,
        leader_id: partition.leader.map(|leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
        elr: ids(&partition.elr),
        last_known_elr: ids(&partition.last_known_elr),
        recovering: partition.recovering,
        adding_replicas: ids(&partition.adding()),
        removing_replicas: ids(&partition.removing()),
    }
}

fn partition_id(topic: &[u8], index: u32) -> Result<PartitionId, ApiError> {
    Ok(PartitionId { topic: id(TopicId::from_wire(topic), "a topic id")?, index })
}

pub(crate) fn alteration(
    request: internal::AlterPartitionRequest,
) -> Result<AlterPartition, ApiError> {
    let partitions = request.partitions.into_iter().map(|change| {
        let member = |member: internal::IsrMember| {
            (NodeId(member.node_id), BrokerEpoch(member.broker_epoch))
        };
        Ok(IsrProposal {
            partition: partition_id(&change.topic_id, change.partition)?,
            leader_epoch: LeaderEpoch(change.leader_epoch),
            partition_epoch: PartitionEpoch(change.partition_epoch),
            new_isr: change.new_isr.into_iter().map(member).collect(),
            recovered: change.recovered,
        })
    });
    Ok(AlterPartition {
        node_id: NodeId(request.node_id),
        broker_epoch: BrokerEpoch(request.broker_epoch),
        partitions: partitions.collect::<Result<_, ApiError>>()?,
    })
}

pub(crate) fn report(request: internal::ReportOfflineRequest) -> Result<ReportOffline, ApiError> {
    let partitions = request.partitions.iter();
    let partitions = partitions.map(|replica| partition_id(&replica.topic_id, replica.partition));
    Ok(ReportOffline {
        node_id: NodeId(request.node_id),
        broker_epoch: BrokerEpoch(request.broker_epoch),
        partitions: partitions.collect::<Result<_, ApiError>>()?,
    })
}

pub(crate) fn report_request(request: &ReportOffline) -> internal::ReportOfflineRequest {
    let partitions = request.partitions.iter().map(|id| internal::OfflineReplica {
        topic_id: id.topic.to_wire().into(),
        partition: id.index,
    });
    internal::ReportOfflineRequest {
        node_id: request.node_id.0,
        broker_epoch: request.broker_epoch.0,
        partitions: partitions.collect(),
    }
}

pub(crate) fn alteration_request(request: &AlterPartition) -> internal::AlterPartitionRequest {
    let partitions = request.partitions.iter().map(|change| internal::PartitionChange {
        topic_id: change.partition.topic.to_wire().into(),
        partition: change.partition.index,
        leader_epoch: change.leader_epoch.0,
        partition_epoch: change.partition_epoch.0,
        new_isr: change
            .new_isr
            .iter()
            .map(|(node, epoch)| internal::IsrMember { node_id: node.0, broker_epoch: epoch.0 })
            .collect(),
        recovered: change.recovered,
    });
    internal::AlterPartitionRequest {
        node_id: request.node_id.0,
        broker_epoch: request.broker_epoch.0,
        partitions: partitions.collect(),
    }
}

pub(crate) fn alteration_response(
    outcomes: Vec<PartitionOutcome>,
) -> internal::AlterPartitionResponse {
    use internal::partition_change_result::Outcome;
    let results = outcomes.into_iter().map(|outcome| internal::PartitionChangeResult {
        topic_id: outcome.partition.topic.to_wire().into(),
        partition: outcome.partition.index,
        outcome: Some(match outcome.result {
            Ok(state) => Outcome::Changed(internal::PartitionChanged {
                leader_id: state.leader.map(|leader| leader.0),
                leader_epoch: state.leader_epoch.0,
                partition_epoch: state.partition_epoch.0,
                isr: state.isr.iter().map(|node| node.0).collect(),
                min_isr: u32::try_from(state.min_isr).unwrap_or(u32::MAX),
            }),
            Err(error) => Outcome::Error(error.into()),
        }),
    });
    internal::AlterPartitionResponse { partitions: results.collect() }
}

pub(crate) fn alteration_outcomes(
    response: internal::AlterPartitionResponse,
) -> Result<Vec<PartitionOutcome>, ApiError> {
    use internal::partition_change_result::Outcome;
    let outcomes = response.partitions.into_iter().map(|result| {
        let outcome = match result.outcome {
            Some(Outcome::Changed(changed)) => Ok(PartitionState {
                leader: changed.leader_id.map(NodeId),
                leader_epoch: LeaderEpoch(changed.leader_epoch),
                partition_epoch: PartitionEpoch(changed.partition_epoch),
                isr: changed.isr.into_iter().map(NodeId).collect(),
                min_isr: usize::try_from(changed.min_isr).unwrap_or(usize::MAX),
            }),
            Some(Outcome::Error(error)) => Err(error.into()),
            None => Err(ApiError::new(ErrorReason::Internal, "the outcome is empty")),
        };
        Ok(PartitionOutcome {
            partition: partition_id(&result.topic_id, result.partition)?,
            result: outcome,
        })
    });
    outcomes.collect()
}

/// The reply does not belong to the command.
pub(crate) fn unexpected(reply: &Reply) -> ApiError {
    ApiError::new(ErrorReason::Internal, format!("the controller responded with {reply:?}"))
}
