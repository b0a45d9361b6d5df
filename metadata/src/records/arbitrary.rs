//! Strategies for property tests: any record, valid or not.

use super::*;
use ottla_access::scram::{Credential, Mechanism};
use ottla_access::{Acl, Operation, Pattern, Permission, ResourceKind, User};
use ottla_proto::{
    BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch,
    PartitionId, RequestId, TopicId,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use uuid::Uuid;

fn uuid() -> impl Strategy<Value = Uuid> {
    any::<u128>().prop_map(Uuid::from_u128)
}

fn node() -> impl Strategy<Value = NodeId> {
    any::<u64>().prop_map(NodeId)
}

fn epoch() -> impl Strategy<Value = BrokerEpoch> {
    any::<u64>().prop_map(BrokerEpoch)
}

fn partition_id() -> impl Strategy<Value = PartitionId> {
    (uuid(), any::<u32>()).prop_map(|(topic, index)| PartitionId { topic: TopicId(topic), index })
}

fn options() -> impl Strategy<Value = TopicConfig> {
    let durability = prop_oneof![Just(Durability::Disk), Just(Durability::Memory)];
    let policy = prop_oneof![
        Just(CleanupPolicy::Keep),
        Just(CleanupPolicy::Delete),
        Just(CleanupPolicy::Compact),
        Just(CleanupPolicy::CompactDelete)
    ];
    let stamps = prop_oneof![Just(TimestampType::CreateTime), Just(TimestampType::LogAppendTime)];
    let compression = prop_oneof![Just(CompressionType::Producer), Just(CompressionType::Zstd)];
    let long = || option::of(1 << 16..=i64::MAX.cast_unsigned());
    let bound = || option::of(UNLIMITED..=i64::MAX);
    let words = (
        option::of(durability),
        option::of(policy),
        option::of(stamps),
        option::of(any::<bool>()),
        option::of(compression),
        option::of(any::<bool>().prop_map(|on| ("preallocate".to_owned(), on.to_string()))),
    );
    let sizes = (
        option::of(1..=u32::MAX),
        option::of(MIN_MAX_MESSAGE_BYTES..=MAX_MAX_MESSAGE_BYTES),
        option::of(MIN_SEGMENT_BYTES..=MAX_SEGMENT_BYTES),
        option::of(0..=i32::MAX.cast_unsigned()),
        option::of((0..=1000_u16).prop_map(Ratio::from_permille)),
    );
    let times = (long(), long(), long(), long(), long(), bound(), bound(), long(), long());
    (words, sizes, times).prop_map(|(words, sizes, times)| {
        TopicConfig::try_from(TopicOptions {
            durability: words.0,
            cleanup_policy: words.1,
            compression_type: words.4,
            message_timestamp_after_max_ms: times.7,
            message_timestamp_before_max_ms: times.8,
            message_timestamp_type: words.2,
            min_insync_replicas: sizes.0,
            max_message_bytes: sizes.1,
            segment_bytes: sizes.2,
            index_interval_bytes: sizes.3,
            min_cleanable_dirty_ratio: sizes.4,
            delete_retention_ms: times.0,
            flush_messages: times.1,
            flush_ms: times.2,
            max_compaction_lag_ms: times.3,
            min_compaction_lag_ms: None,
            segment_ms: times.4,
            unclean_leader_election_enable: words.3,
            retention_bytes: times.5,
            retention_ms: times.6,
            deletion_protection: None,
            key_expiry_enable: None,
            key_index: None,
            key_partitioner: None,
            schema_key_validation: None,
            schema_key_version: None,
            schema_validation_action: None,
            schema_value_validation: None,
            schema_value_version: None,
            local_retention_bytes: None,
            local_retention_ms: None,
            remote_log_copy_disable: words.3,
            remote_log_delete_on_disable: words.3,
            remote_storage_enable: words.3,
            ignored: words.5.into_iter().collect(),
        })
        .expect("drawn within the bounds")
    })
}

fn registration() -> impl Strategy<Value = MetadataRecord> {
    let identity = (node(), epoch(), uuid(), uuid());
    let endpoint = (".*", any::<u16>());
    let rest = (endpoint, option::of(".*"), option::of(endpoint), any::<(bool, bool)>());
    let levels = (level(), level()).prop_map(|(min, max)| FeatureLevels { min, max });
    (identity, rest, levels).prop_map(|((node_id, epoch, incarnation, directory), rest, levels)| {
        let ((host, port), rack, kafka, (fenced, shutting_down)) = rest;
        let addresses = super::Addresses { grpc: None, kafka: kafka.clone() };
        let listeners = rack.iter().map(|name| (name.clone(), addresses.clone())).collect();
        MetadataRecord::from(BrokerRegistered {
            node_id,
            epoch,
            incarnation: IncarnationId(incarnation),
            directory: DirectoryId(directory),
            host,
            port,
            rack,
            kafka,
            listeners,
            fenced,
            shutting_down,
            levels,
        })
    })
}

fn level() -> impl Strategy<Value = FeatureLevel> {
    any::<u16>().prop_map(FeatureLevel)
}

fn node_settings() -> impl Strategy<Value = NodeOptions> {
    let ms = || option::of(1..=MAX_NODE_MS);
    let memory = || option::of(1..=MAX_NODE_MEMORY_BYTES);
    let hot = option::of(0..=MAX_NODE_MEMORY_BYTES);
    let levels = prop_oneof![Just("warn"), Just("off"), Just("info,ottla_node::run=trace")];
    let large = 8 * 1024 * 1024..=256 * 1024 * 1024_u64;
    let times = (ms(), ms(), ms(), ms(), option::of(0..=MAX_NODE_MS));
    let sizes = (hot, memory(), option::of(1..=i64::MAX.cast_unsigned()), option::of(large));
    // Of this release, and of another.
    let quotas = prop_oneof![Just("*:producer_byte_rate=1024,a b:request_rate=0"), Just("*:new=1")];
    let texts = (option::of(levels), option::of(quotas));
    (times, sizes, texts).prop_map(|(times, (hot, keys, speed, in_flight), (level, quotas))| {
        let quotas = quotas.map(|text| ("client_quotas".to_owned(), text.to_owned()));
        let mut options = NodeOptions {
            catch_up_bytes_per_second: speed,
            disk_alert_free_bytes: speed,
            disk_refuse_free_bytes: speed.map(|_| 0),
            hot_tail_bytes: hot,
            log_cleaner_backoff_ms: times.0,
            log_cleaner_bytes_per_second: speed,
            log_cleaner_key_map_bytes: keys,
            log_flush_check_ms: times.1,
            log_level: None,
            log_retention_check_ms: times.2,
            max_in_flight_produce_bytes: in_flight,
            num_partitions: speed.map(|_| 4),
            reassignment_bytes_per_second: speed.map(|_| 0),
            replica_lag_max_ms: times.3,
            shutdown_timeout_ms: times.4,
            ..NodeOptions::from(std::collections::BTreeMap::from_iter(quotas))
        };
        if let Some(level) = level {
            options.set("log_level", level).expect("a filter");
        }
        options
    })
}

fn settings() -> impl Strategy<Value = MetadataRecord> {
    let resource =
        prop_oneof![Just(ConfigResource::Cluster), node().prop_map(ConfigResource::Node)];
    (resource, options(), node_settings()).prop_map(|(resource, topics, nodes)| {
        MetadataRecord::from(ConfigChanged { resource, topics, nodes })
    })
}

fn nodes() -> impl Strategy<Value = Vec<NodeId>> {
    vec(node(), 0..5)
}

fn leadership() -> impl Strategy<Value = Leadership> {
    prop_oneof![Just(Leadership::Nobody), node().prop_map(Leadership::Node)]
}

fn reassignment() -> impl Strategy<Value = Reassignment> {
    (nodes(), nodes(), any::<bool>()).prop_map(|(from, to, heals)| Reassignment {
        from,
        to,
        reason: heals.then_some(super::MoveReason::Heal),
    })
}

fn partition_created() -> impl Strategy<Value = MetadataRecord> {
    let lists = (nodes(), nodes(), nodes(), nodes());
    let leaders = (option::of(node()), option::of(node()), any::<bool>());
    (partition_id(), lists, leaders, any::<(u32, u32)>(), option::of(reassignment())).prop_map(
        |(partition, lists, leaders, epochs, reassignment)| {
            MetadataRecord::from(PartitionCreated {
                partition,
                replicas: lists.0,
                isr: lists.1,
                elr: lists.2,
                last_known_elr: lists.3,
                leader: leaders.0,
                last_leader: leaders.1,
                recovering: leaders.2,
                unclean_epoch: leaders.0.map(|_| LeaderEpoch(epochs.0)),
                reassignment,
                leader_epoch: LeaderEpoch(epochs.0),
                partition_epoch: PartitionEpoch(epochs.1),
            })
        },
    )
}

fn partition_changed() -> impl Strategy<Value = MetadataRecord> {
    let lists = (option::of(nodes()), option::of(nodes()), option::of(nodes()));
    let leaders = (option::of(leadership()), option::of(leadership()), option::of(any::<bool>()));
    let change = prop_oneof![
        Just(ReassignmentChange::Ended),
        reassignment().prop_map(ReassignmentChange::UnderWay)
    ];
    let moves = (option::of(nodes()), option::of(change));
    (partition_id(), lists, leaders, any::<(u32, u32)>(), moves).prop_map(
        |(partition, lists, leaders, epochs, moves)| {
            MetadataRecord::from(PartitionChanged {
                partition,
                isr: lists.0,
                elr: lists.1,
                last_known_elr: lists.2,
                leader: leaders.0,
                last_leader: leaders.1,
                recovering: leaders.2,
                unclean_epoch: leaders.0.map(|_| LeaderEpoch(epochs.0)),
                replicas: moves.0,
                reassignment: moves.1,
                leader_epoch: LeaderEpoch(epochs.0),
                partition_epoch: PartitionEpoch(epochs.1),
            })
        },
    )
}

fn request() -> impl Strategy<Value = MetadataRecord> {
    let forgotten = vec(uuid().prop_map(RequestId), 0..5);
    (uuid(), ".*", option::of(uuid().prop_map(TopicId)), any::<(u32, u64)>(), forgotten).prop_map(
        |(id, what, topic, (added, at_ms), forgotten)| {
            RequestCarriedOut { id: RequestId(id), what, topic, added, at_ms, forgotten }.into()
        },
    )
}

fn user() -> impl Strategy<Value = User> {
    let credential = (any::<u32>(), vec(any::<u8>(), 0..9)).prop_map(|(iterations, bytes)| {
        let (salt, server_key) = (bytes.clone().into(), bytes.clone().into());
        Credential { iterations, salt, stored_key: bytes.into(), server_key }
    });
    let mechanism = proptest::sample::select(&Mechanism::ALL[..]);
    let credentials = proptest::collection::btree_map(mechanism.clone(), credential, 0..3);
    (credentials, any::<bool>(), option::of(mechanism)).prop_map(
        |(credentials, superuser, latest)| User {
            created_at: None,
            credentials,
            superuser,
            latest,
        },
    )
}

fn acl() -> impl Strategy<Value = Acl> {
    let pattern = proptest::sample::select(Pattern::ALL);
    let operation = proptest::sample::select(Operation::ALL);
    let permission = proptest::sample::select(Permission::ALL);
    let kind = proptest::sample::select(ResourceKind::ALL);
    (kind, ".*", pattern, ".*", ".*", operation, permission).prop_map(
        |(kind, name, pattern, user, host, operation, permission)| Acl {
            kind,
            name,
            pattern,
            user,
            host,
            operation,
            permission,
        },
    )
}

fn mirror_link() -> impl Strategy<Value = MirrorLink> {
    let source = (vec((".*", any::<u16>()), 0..3), any::<bool>(), vec(".{0,9}", 8)).prop_map(
        |(bootstrap_servers, tls, texts)| MirrorSource {
            bootstrap_servers,
            tls,
            tls_ca: texts[0].clone(),
            tls_certificate: texts[1].clone(),
            tls_key: texts[2].clone(),
            sasl_mechanism: texts[3].clone(),
            sasl_username: texts[4].clone(),
            sasl_password: texts[5].clone(),
            oauth_token_url: texts[6].clone(),
            oauth_scope: texts[7].clone(),
        },
    );
    let options = (vec(vec(".{0,9}", 0..3), 4), any::<(u64, bool, bool)>()).prop_map(
        |(patterns, (bytes_per_second, acls, follow_deletes))| MirrorOptions {
            topics: patterns[0].clone(),
            exclude_topics: patterns[1].clone(),
            groups: patterns[2].clone(),
            exclude_groups: patterns[3].clone(),
            bytes_per_second,
            acls,
            follow_deletes,
        },
    );
    (source, options, ".*", any::<(bool, bool)>(), vec(any::<u64>(), 0..3)).prop_map(
        |(source, options, source_cluster_id, (is_paused, is_promoted), acls)| MirrorLink {
            source,
            options,
            source_cluster_id,
            is_paused,
            is_promoted,
            promoted_at_ms: is_promoted.into(),
            groups: super::MirroredGroups {
                queues: acls.iter().skip(1).copied().collect(),
                ahead_of: Vec::new(),
            },
            copied_acls: acls.into_iter().collect(),
        },
    )
}

fn mirror_checkpoint() -> impl Strategy<Value = MirrorCheckpoint> {
    use StopReason::{Diverged, Overtaken, Recreated, Tombstones, Unsupported, Waiting};
    let reasons = vec![Waiting, Overtaken, Tombstones, Unsupported, Diverged, Recreated];
    let reason = proptest::sample::select(reasons);
    let numbers = any::<(u64, Option<u64>, u64, Option<i32>, i64)>();
    let epochs = vec(any::<(i32, u64)>(), 0..3);
    (numbers, epochs, option::of((reason.clone(), ".*")), option::of(reason)).prop_map(
        |((version, start, skip_to, inherited_epoch, synced_at_ms), epochs, stopped, accepted)| {
            MirrorCheckpoint {
                version,
                start,
                skip_to,
                epochs,
                inherited_epoch,
                synced_at_ms,
                stopped,
                accepted,
                initial_end: start.unwrap_or(0),
                ..Default::default()
            }
        },
    )
}

fn mirror() -> impl Strategy<Value = MirrorChanged> {
    let epochs = option::of(vec(any::<u32>().prop_map(LeaderEpoch), 0..3));
    let topic = (".*", any::<[u8; 16]>(), epochs).prop_map(|(link, source_id, promoted_epochs)| {
        let markers = vec![(1, source_id.to_vec()); usize::from(source_id[1] % 2)];
        MirroredTopic {
            link,
            source_id,
            promoted_epochs,
            adopted_at: u64::from(source_id[0] % 2),
            markers,
        }
    });
    prop_oneof![
        (".*", option::of(mirror_link()))
            .prop_map(|(name, link)| MirrorChanged::Link { name, link }),
        (uuid(), option::of(topic))
            .prop_map(|(id, topic)| MirrorChanged::Topic { id: TopicId(id), topic }),
        (partition_id(), option::of(mirror_checkpoint()))
            .prop_map(|(id, checkpoint)| MirrorChanged::Partition { id, checkpoint }),
    ]
}

fn remote() -> impl Strategy<Value = super::RemoteChanged> {
    use super::{BucketClaim, ManifestSummary, RemoteChanged, RemoteLog};
    let claim = any::<(u64, u64)>().prop_map(|(incarnation, number)| {
        RemoteChanged::Claim(BucketClaim { incarnation, number })
    });
    let fields = any::<(u64, u64, Option<u32>, Option<u64>, bool)>();
    let log =
        (partition_id(), fields).prop_map(|(id, (version, end, epoch, key, is_restoring))| {
            let manifest = key.map(|key_id| ManifestSummary { key_id, ..Default::default() });
            let last_epoch = epoch.map(LeaderEpoch);
            let log = RemoteLog {
                version,
                end,
                last_epoch,
                manifest,
                is_restoring,
                ..Default::default()
            };
            RemoteChanged::Log { id, log }
        });
    prop_oneof![claim, log]
}

/// A strategy for any record.
pub(crate) fn record() -> impl Strategy<Value = MetadataRecord> {
    prop_oneof![
        registration(),
        (node(), epoch()).prop_map(|(node_id, epoch)| BrokerFenced { node_id, epoch }.into()),
        (node(), epoch()).prop_map(|(node_id, epoch)| BrokerUnfenced { node_id, epoch }.into()),
        (node(), epoch())
            .prop_map(|(node_id, epoch)| BrokerShutdownStarted { node_id, epoch }.into()),
        (node(), epoch(), vec(partition_id(), 0..5)).prop_map(|(node_id, epoch, partitions)| {
            ReplicasOffline { node_id, epoch, partitions }.into()
        }),
        (uuid(), ".*", any::<u32>(), options(), 0..9_u64).prop_map(
            |(id, name, partitions, config, until)| {
                let (id, memory_until) = (TopicId(id), MetadataOffset(until));
                TopicCreated { id, name, partitions, config, memory_until, renamed: None }.into()
            }
        ),
        (uuid(), options())
            .prop_map(|(id, config)| TopicConfigChanged { id: TopicId(id), config }.into()),
        settings(),
        (uuid(), any::<u32>()).prop_map(|(id, partitions)| TopicGrown {
            id: TopicId(id),
            partitions
        }
        .into()),
        uuid().prop_map(|id| TopicDeleted { id: TopicId(id) }.into()),
        partition_created(),
        partition_changed(),
        (node(), uuid()).prop_map(|(node_id, directory)| {
            VoterDirectoryRecorded { node_id, directory: DirectoryId(directory) }.into()
        }),
        (node(), uuid()).prop_map(|(node_id, directory)| {
            DirectoryRetired { node_id, directory: DirectoryId(directory) }.into()
        }),
        (node(), epoch()).prop_map(|(node_id, epoch)| BrokerUnregistered { node_id, epoch }.into()),
        request(),
        (node(), any::<bool>()).prop_map(|(node_id, draining)| BrokerDraining {
            node_id,
            draining
        }
        .into()),
        any::<i64>().prop_map(|next_producer_id| ProducerIdsAllocated { next_producer_id }.into()),
        level().prop_map(|level| FeatureLevelFinalised { level, identity: None }.into()),
        (".*", user()).prop_map(|(name, user)| UserChanged { name, user }.into()),
        ".*".prop_map(|name| UserDeleted { name }.into()),
        (".*", any::<Option<u32>>(), any::<Option<u32>>()).prop_map(
            |(group, session_timeout_ms, heartbeat_interval_ms)| {
                let config = GroupConfig { session_timeout_ms, heartbeat_interval_ms };
                GroupConfigChanged { group, config }.into()
            }
        ),
        mirror().prop_map(MetadataRecord::from),
        remote().prop_map(MetadataRecord::from),
        (partition_id(), any::<Option<u32>>()).prop_map(|(id, replication_factor)| {
            let value = super::TopicPlacement {
                replication_factor,
                pinned: [id.index].into(),
                restore: replication_factor.map(|it| super::TopicRestore {
                    partition_bytes: vec![it.into()],
                    ..Default::default()
                }),
            };
            super::PlacementChanged::Topic(id.topic, value).into()
        }),
        any::<(u64, u64)>().prop_map(|(from, id)| super::HistoryExtended {
            from: MetadataOffset(from),
            id
        }
        .into()),
        partition_id().prop_map(|id| super::MarkersChanged::Written(id).into()),
        (partition_id(), any::<(u64, u64, i64)>()).prop_map(|(partition, (start, end, at_ms))| {
            let losses = vec![super::AcceptedLoss { start, end, at_ms, ..Default::default() }];
            super::LossesChanged { partition, losses }.into()
        }),
        acl().prop_map(|acl| AclAdded { acl }.into()),
        acl().prop_map(|acl| AclRemoved { acl }.into()),
        vec(any::<u8>(), 0..9).prop_map(|key| DecoyKeyDrawn { key: key.into() }.into()),
        any::<u64>().prop_map(|offset| SnapshotEnded { offset: MetadataOffset(offset) }.into()),
    ]
}
