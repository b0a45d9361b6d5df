//! Why a classic group refused something, as Kafka's error codes tell it apart.

/// Refusals, by what the member does about them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClassicError {
    /// Join again under this id.
    #[error("join again as member {0}")]
    MemberIdRequired(String),
    #[error("the group does not know this member: join again without an id")]
    UnknownMember,
    #[error("the group is at another generation: join again")]
    IllegalGeneration,
    #[error("the group rebalances: join again")]
    RebalanceInProgress,
    #[error("the group's other members have none of these protocols")]
    InconsistentProtocol,
    /// Another member has its instance id, so this one must end.
    #[error("another member has taken over this instance id")]
    FencedInstance,
    #[error("a session timeout is 1 to 1800000 ms, not {0}")]
    InvalidSessionTimeout(u32),
    #[error("the group has as many members, or as large ones, as it may")]
    Full,
}
