//! Why a classic group refused something, as Kafka's error codes tell it apart.

/// Refusals, by what the member does about them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClassicError {
    /// Join again under this id.
    #[error("rejoin the group as member {0}")]
    MemberIdRequired(String),
    #[error("unknown member id; rejoin the group without an id")]
    UnknownMember,
    #[error("the generation does not match the group's; rejoin the group")]
    IllegalGeneration,
    #[error("the group is rebalancing; rejoin the group")]
    RebalanceInProgress,
    #[error("none of these protocols is supported by the group's other members")]
    InconsistentProtocol,
    /// The group uses the consumer protocol, and cannot serve this member.
    #[error("cannot join a consumer group with the classic protocol: {0}")]
    Incompatible(String),
    /// The holder uses the consumer protocol. Retry until it has left or its session has expired.
    #[error("the instance id is in use by a member that has not left")]
    UnreleasedInstance,
    /// Another member has its instance id, so this one must end.
    #[error("another member has taken over this instance id")]
    FencedInstance,
    #[error("the session timeout must be 1 to 1800000 ms, got {0}")]
    InvalidSessionTimeout(u32),
    #[error("the group has reached its limit on the number or size of members")]
    Full,
}
