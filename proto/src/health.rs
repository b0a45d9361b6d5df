//! The conditions that health, readiness, the console, the metrics and the alerts report.

use crate::v1::{GetClusterHealthResponse, HealthCondition};

/// The most partitions that a message names.
const MAX_NAMED: usize = 8;

/// What a condition means for clients. Later is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients can write, read and commit, with full redundancy.
    Warning,
    /// The cluster is unhealthy. The node stays ready, because all nodes may share the condition and
    /// must remain reachable for reads and repairs.
    Error,
    /// The cluster is unhealthy, and clients are better served by another node.
    NotReady,
}

/// A kind of problem.
#[derive(Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its stable name.
    pub name: &'static str,
    /// Its effect on health and readiness.
    pub severity: Severity,
    /// The name of its alert and runbook.
    pub alert: &'static str,
    /// What an operator should do first.
    pub remedy: &'static str,
}

impl Condition {
    /// Returns an occurrence of the condition.
    pub fn with(&self, message: impl Into<String>) -> HealthCondition {
        HealthCondition {
            name: self.name.to_owned(),
            is_error: self.severity >= Severity::Error,
            node_id: None,
            message: message.into(),
            remedy: self.remedy.to_owned(),
            alert: self.alert.to_owned(),
        }
    }
}

impl HealthCondition {
    /// Whether its node fails the readiness probe.
    #[must_use]
    pub fn fails_readiness(&self) -> bool {
        CONDITIONS.iter().any(|it| it.name == self.name && it.severity == Severity::NotReady)
    }
}

macro_rules! conditions {
    ($($name:ident: $severity:ident, $alert:ident, $remedy:literal;)*) => {
        $(#[doc = concat!("Remedy: ", $remedy, ".")]
        pub const $name: Condition = Condition {
            name: stringify!($name),
            severity: Severity::$severity,
            alert: stringify!($alert),
            remedy: $remedy,
        };)*

        /// All conditions.
        pub const CONDITIONS: &[Condition] = &[$($name),*];
    };
}

conditions! {
    NO_CONTROLLER: Error, OttlaNoController, "start or reconnect a majority of the voters";
    NODE_DOWN: Error, OttlaNodeDown, "start the node or repair its network; remove it if it is lost";
    NODE_STARTING: NotReady, OttlaNodeNotReady, "wait; if it takes minutes, read the node's log";
    NODE_FENCED: NotReady, OttlaBrokerFenced, "start the node; if it is running, read its /readyz";
    NODE_CUT_OFF: NotReady, OttlaNodeNotReady, "check the node's disks and its links to the voters";
    NODE_SIDELINED: NotReady, OttlaNodeNotReady, "repair the cause; the node then returns by itself";
    LINK_DOWN: Error, OttlaLinkDown, "open the gRPC port between all nodes, in both directions";
    KAFKA_UNREACHABLE: Error, OttlaKafkaUnreachable,
        "open the node's Kafka port, or stop the node so that its leaderships move";
    CERTIFICATE_EXPIRING: Warning, OttlaCertificateEnds, "replace the file; no restart is needed";
    CERTIFICATE_EXPIRED: Error, OttlaCertificateCritical, "replace the file; no restart is needed";
    ADDRESS_CONFLICT: Error, OttlaMisconfigured, "give every node its own address on each listener";
    NO_LEADER: Error, OttlaPartitionsLeaderless,
        "start the nodes that `ottla topic describe` lists; if their data is lost, run `ottla cluster accept-loss`";
    UNDER_MIN_ISR: Error, OttlaPartitionsUnderMinIsr, "start or repair the replicas outside the ISR";
    UNDER_REPLICATED: Error, OttlaPartitionsUnderReplicated,
        "start or repair the replicas outside the ISR, and let them catch up";
    COMMITS_STALLED: Error, OttlaCommitsStalled, "check the disks and links of the partition's replicas";
    COORDINATOR_STUCK: Error, OttlaCoordinatorStuck,
        "start the partition's other replicas, and read the node's log";
    DISK_OFFLINE: Error, OttlaDiskOffline, "restart the node with a working disk";
    DISK_STALLED: Error, OttlaDiskStalled, "check `dmesg` and competing I/O; replace a failing disk";
    DISK_SATURATED: Warning, OttlaDiskSaturated,
        "raise the volume's bandwidth or IOPS, give the journal its own volume (journal_dir), or add nodes";
    DISK_FULL: Error, OttlaDiskRefusesWrites,
        "enlarge the disk, or delete records or topics (if that times out, restart the node)";
    DISK_LOW: Warning, OttlaDiskFillsUp, "lower the retention, enlarge the disks or add nodes";
    DISK_FILLING: Warning, OttlaDiskForecast, "lower the retention, enlarge the disks or add nodes";
    INTEGRITY: Error, OttlaIntegrityProblem,
        "start all replicas so that they can repair it, or correct the clock; without another copy, see docs/damage.md";
    DATA_LOST: Warning, OttlaDataLost, "`ottla cluster accept-loss` lists all; write the records again if you can. This warning ends after 30 days";
    MOVES_BLOCKED: Warning, OttlaMovesBlocked,
        "add or repair nodes, or enlarge disks; `ottla cluster autopilot` lists the moves";
    MOVES_UNFINISHED: Warning, OttlaMovesUnfinished,
        "wait; `ottla cluster autopilot` shows the progress";
    RESTORE_UNFINISHED: Warning, OttlaRestoreUnfinished,
        "wait, or run the same restore command again if it has stopped; deleting the topics cancels it";
    KEYS_UNAVAILABLE: Warning, OttlaKeysUnavailable,
        "wait for the key index; `ottla get` shows its progress";
    ERASURE_OVERDUE: Warning, OttlaErasureOverdue,
        "remove the cause that the message names; see docs/operate/erasure.md";
    MIRROR_FAILING: Warning, OttlaMirrorFailing, "run `ottla mirror describe`";
    BUCKET_FAILING: Warning, OttlaUploadsFailing, "run `ottla bucket status`";
    MISCONFIGURED: Warning, OttlaMisconfigured, "correct the certificate or option that the message names";
}

/// Counts the partitions and names the first ones. `None` if there are none.
#[must_use]
pub fn name_partitions(what: &str, names: &[String]) -> Option<String> {
    (!names.is_empty())
        .then(|| format!("{what} ({}): {}", names.len(), abbreviate(names.iter().cloned())))
}

/// Joins the first few names.
pub fn abbreviate(mut names: impl Iterator<Item = String>) -> String {
    let first = Vec::from_iter(names.by_ref().take(MAX_NAMED)).join(", ");
    first + names.next().map_or("", |_| ", …")
}

/// Describes lost offsets. A lost tail may have been longer than is known.
#[must_use]
pub fn name_offsets(start: u64, end: u64, is_tail: bool) -> String {
    let known = match end.saturating_sub(start) {
        0 => return format!("any records from offset {start} on"),
        1 => format!("offset {start}"),
        _ => format!("offsets {start} to {}", end - 1),
    };
    if is_tail { format!("{known} and any later ones") } else { known }
}

/// Lists nodes, so that an id cannot be read as a count. `None` if there are none.
#[must_use]
pub fn name_nodes(what: &str, ids: &[u64]) -> Option<String> {
    let ids: Vec<_> = ids.iter().map(|id| format!("node {id}")).collect();
    (!ids.is_empty()).then(|| format!("{what}: {}", ids.join(", ")))
}

impl GetClusterHealthResponse {
    /// The conditions that follow from the controller and the lists of nodes and partitions.
    #[must_use]
    pub fn cluster_conditions(&self) -> Vec<HealthCondition> {
        let no_controller = || NO_CONTROLLER.with("no active controller confirmed by a majority");
        let mut all = Vec::from_iter(self.controller_id.is_none().then(no_controller));
        for (condition, what, ids) in [
            (NODE_FENCED, "fenced nodes", &self.fenced_nodes),
            (NODE_STARTING, "nodes that are starting", &self.starting_nodes),
            (NODE_DOWN, "nodes that never registered", &self.unregistered_nodes),
            (NODE_DOWN, "voters that are unresponsive", &self.silent_voters),
            (NODE_STARTING, "learners that have not caught up", &self.learners_behind),
        ] {
            all.extend(name_nodes(what, ids).map(|message| condition.with(message)));
        }
        for (condition, what, partitions) in [
            (NO_LEADER, "partitions without leader", &self.leaderless_partitions),
            (UNDER_MIN_ISR, "partitions below min.insync.replicas", &self.under_min_isr_partitions),
            (UNDER_REPLICATED, "under-replicated partitions", &self.under_replicated_partitions),
        ] {
            let names = Vec::from_iter(
                partitions.iter().map(|it| format!("{}-{}", it.topic, it.partition)),
            );
            all.extend(name_partitions(what, &names).map(|message| condition.with(message)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_partitions_are_named() {
        let names: Vec<_> = (0..100).map(|index| format!("t-{index}")).collect();
        assert_eq!(name_partitions("bad", &[]), None);
        assert_eq!(name_partitions("bad", &names[..2]).unwrap(), "bad (2): t-0, t-1");
        assert!(name_partitions("bad", &names).unwrap().ends_with("t-7, …"));
    }
}
