//! Headers of records that nodes and clients read.

/// Nobody gets the job before this time, in milliseconds since the Unix epoch.
pub const DELIVER_AT: &str = "ottla-deliver-at";

/// The job becomes a dead letter at this time, in milliseconds since the Unix epoch.
pub const EXPIRES_AT: &str = "ottla-expires-at";

/// The text that filters route on, instead of the record's key.
pub const ROUTING_KEY: &str = "ottla-routing-key";

/// 0, as without it, to 9. Jobs with a higher one go first, if the share group has priorities.
pub const PRIORITY: &str = "ottla-priority";

/// Names a job. Sent again within the share group's window, it is not done again.
pub const JOB_ID: &str = "ottla-job-id";

/// A dead letter that was sent back to its topic: the group that failed. It alone is to process
/// the record again.
pub const REPLAYED_FOR: &str = "ottla-replayed-for";

/// The topic in which [`REPLAYED_FOR`] applies. Earlier releases do not write it.
pub const REPLAYED_IN: &str = "ottla-replayed-in";

/// The value of [`REPLAYED_IN`] that workers get, so that a forwarded mark has no effect.
pub const NO_TOPIC: &str = "";

/// The name under which workers get a [`JOB_ID`] that a node has generated. It has no effect.
pub const GENERATED_JOB_ID: &str = "ottla-generated-job-id";

/// The headers that control a job, each with its name in a dead letter, where it has no effect.
const CONTROL: [(&str, &str); 4] = [
    (DELIVER_AT, "ottla-original-deliver-at"),
    (EXPIRES_AT, "ottla-original-expires-at"),
    (PRIORITY, "ottla-original-priority"),
    (JOB_ID, "ottla-original-job-id"),
];

/// Renames the control headers of a failed record's copy, so that they have no effect.
#[cfg(feature = "grpc")]
pub fn disable_control<H>(headers: &mut Vec<H>, name: impl Fn(&mut H) -> &mut prost::bytes::Bytes) {
    for (active, inert) in CONTROL {
        if headers.iter_mut().any(|header| *name(header) == active) {
            headers.retain_mut(|header| *name(header) != inert);
            headers
                .iter_mut()
                .map(&name)
                .filter(|it| **it == active)
                .for_each(|it| *it = inert.into());
        }
    }
}

/// The name that a control header of a dead letter gets back when the letter is replayed. An expiry
/// stays inert, because it has usually passed.
#[must_use]
pub fn restored_name(name: &[u8]) -> Option<&'static str> {
    CONTROL
        .iter()
        .find(|(_, inert)| inert.as_bytes() == name)
        .map(|(active, _)| *active)
        .filter(|active| *active != EXPIRES_AT)
}

/// The group that a record of `topic` was replayed for. A copy in another topic is for all groups.
pub fn replayed_for<'a>(
    topic: &str,
    header: impl Fn(&str) -> Option<&'a [u8]>,
) -> Option<&'a [u8]> {
    header(REPLAYED_FOR).filter(|_| header(REPLAYED_IN).is_none_or(|it| it == topic.as_bytes()))
}

/// Whether a header describes an earlier failure or replay. A copy of the record drops it.
#[must_use]
pub fn is_failure_history(name: &[u8]) -> bool {
    name.starts_with(failure::PREFIX.as_bytes())
        || [REPLAYED_FOR, REPLAYED_IN].iter().any(|it| it.as_bytes() == name)
}

/// Headers of a record that could not be processed, with what happened.
pub mod failure {
    /// Prefix of all of them.
    pub const PREFIX: &str = "ottla-failure-";
    /// The topic that it was first written to.
    pub const TOPIC: &str = "ottla-failure-topic";
    /// Its partition there.
    pub const PARTITION: &str = "ottla-failure-partition";
    /// Its offset there.
    pub const OFFSET: &str = "ottla-failure-offset";
    /// Its first timestamp, in milliseconds since the Unix epoch.
    pub const TIMESTAMP: &str = "ottla-failure-timestamp";
    /// The last error.
    pub const CAUSE: &str = "ottla-failure-cause";
    /// Number of retry topics and dead-letter topics that it was sent to.
    pub const ROUNDS: &str = "ottla-failure-rounds";
    /// Earliest time of the next attempt, in milliseconds since the Unix epoch.
    pub const NOT_BEFORE: &str = "ottla-failure-not-before";
    /// The group that could not process it.
    pub const GROUP: &str = "ottla-failure-group";
    /// How often it was tried, if a share group did so.
    pub const DELIVERIES: &str = "ottla-failure-deliveries";
    /// The number of consecutive share groups that gave it up without a delivery, if any did.
    pub const UNDELIVERED: &str = "ottla-failure-undelivered";
}
