//! The reasons for rejections, and their remedies.

use ottla_proto::reason_name;
use ottla_proto::v1::ErrorReason as R;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reason {
    pub(super) name: &'static str,
    pub(super) remedy: &'static str,
    pub(super) is_logged: bool,
}

impl Reason {
    pub const UNSUPPORTED_REQUEST: Self = Self::new(
        "UNSUPPORTED_REQUEST",
        "Set the client's Kafka version to one from 0.11 to 4.4, or disable the feature that sends this request.",
    );
    pub const MALFORMED_REQUEST: Self = Self::new(
        "MALFORMED_REQUEST",
        "Check that this is a Kafka client, and that its security.protocol matches the listener.",
    );
    pub const REQUEST_TOO_LARGE: Self =
        Self::new("REQUEST_TOO_LARGE", "Send fewer records, topics or partitions in one request.");
    pub(crate) const AUTO_CREATE_DISABLED: Self = Self::new(
        "AUTO_CREATE_DISABLED",
        "Create the topic, or run `ottla cluster config --set auto_create_topics=true`.",
    );

    /// The listener logs the cause.
    pub(super) const TLS_FAILED: Self = Self {
        name: "TLS_FAILED",
        remedy: "Enable TLS in the client, and check its CA and certificate.",
        is_logged: false,
    };

    const fn new(name: &'static str, remedy: &'static str) -> Self {
        Self { name, remedy, is_logged: true }
    }

    /// `None` for errors that clients recover from, such as a change of leader.
    pub(super) fn of(error: R) -> Option<Self> {
        let remedy = match error {
            R::AccessDenied => "Log in, or grant the permission with `ottla acl add`.",
            R::AuthenticationFailed => {
                "Check the client's credentials, security protocol and SASL mechanism."
            }
            R::CorruptBatch => "Upgrade the client, and set its Kafka version to 0.11 or later.",
            R::InvalidRecord => "Change the records, or the topic's options.",
            R::InvalidTimestamp => {
                "Correct the producer's clock, or the topic's message.timestamp.* options."
            }
            R::RecordTooLarge => "Send smaller batches, or raise the topic's max.message.bytes.",
            R::InvalidTransactionTimeout => {
                "Lower the producer's timeout, or raise transaction_max_timeout_ms."
            }
            R::ProducerFenced | R::FencedInstance => {
                "Give each running instance its own transactional id or instance id."
            }
            R::TopicReadOnly => "Write to the mirror's source, or promote the mirror.",
            R::UnknownTopic => "Create the topic, or correct its name in the client.",
            R::ConsentRequired => "Make the change with the `ottla` command, or the console.",
            R::GroupFull => "Split the group.",
            R::FeatureLevelTooLow => "Run `ottla cluster features --upgrade`.",
            R::NotEnoughReplicas | R::DiskFull => "See `ottla cluster health`.",
            R::InvalidAcks
            | R::InvalidConfig
            | R::InvalidPartitions
            | R::InvalidReplicaAssignment
            | R::InvalidReplicationFactor
            | R::InvalidRequest
            | R::InvalidSubscription
            | R::InvalidTopicName
            | R::OffsetMetadataTooLarge => "Correct the value in the client.",
            _ => return None,
        };
        // These have log lines of their own, or are common while topics come and go.
        let is_logged = !matches!(
            error,
            R::AccessDenied
                | R::AuthenticationFailed
                | R::NotEnoughReplicas
                | R::DiskFull
                | R::UnknownTopic
        );
        Some(Self { name: reason_name(error), remedy, is_logged })
    }
}
