//! Decisions that are larger than one entry of the metadata log.
//!
//! A decision is one entry, which counts as a whole or not at all. An entry holds 8 MiB, some
//! 70,000 changes of partitions. A broker can have more, and it must be possible to fence it
//! all the same. So the consequences of a broker's state may be written in several entries. If
//! the controller fails between two of them, some partitions do not match their brokers. The
//! next controller corrects those first ([`finish_left_over`]).
//!
//! One thing could get lost that way: that a process has lost unsynced records. If that
//! affects more than [`MAX_TOGETHER`] partitions, its registration is the last record
//! (`Controller::register`). If the end is missing, the process is not registered and tries
//! again.
//!
//! What an operator asks for is one entry or is refused.
//!
//! Not chosen: entries that count only together with later ones. Snapshots and the applied
//! image would have to contain records that do not count yet.

use super::draft::Draft;
use super::partitions::change_partitions_where;
use super::{Command, PlacementCommand, Reply};
use crate::image::Partition;

/// Number of partitions up to which all consequences of a lost disk fit into one entry: an
/// entry holds 8 MiB, a change of a partition takes some hundred bytes.
pub(super) const MAX_TOGETHER: usize = 5_000;

impl Command {
    /// Whether its decision may be written in several entries.
    #[must_use]
    pub fn may_be_split(&self) -> bool {
        match self {
            Self::RegisterBroker(_)
            | Self::Heartbeat(_)
            | Self::BrokerGone { .. }
            | Self::SessionExpired { .. }
            | Self::AlterPartition(_)
            | Self::ReportOffline(_)
            | Self::ReportLogs(_)
            | Self::RetireDirectory { .. }
            | Self::FinishLeftOver => true,
            Self::Placement(command) => matches!(command, PlacementCommand::ReportPressure { .. }),
            Self::CreateTopic(_)
            | Self::DeleteTopic { .. }
            | Self::PurgeTopic(_)
            | Self::RestoreTopic(_)
            | Self::UpdateDeletedTopic(_)
            | Self::AcceptLoss(_)
            | Self::AlterTopicConfig(_)
            | Self::AlterConfig(_)
            | Self::AlterGroupConfig(_)
            | Self::CreatePartitions(_)
            | Self::Reassign(_)
            | Self::CancelReassignment(_)
            | Self::ElectLeader(_)
            | Self::RecordVoterDirectory { .. }
            | Self::RemoveNode { .. }
            | Self::BalanceLeaders
            | Self::AllocateProducerIds { .. }
            | Self::UpgradeFeatures { .. }
            | Self::Drain { .. }
            | Self::CancelDrain { .. }
            | Self::AlterUser(_)
            | Self::DeleteUser { .. }
            | Self::AlterAcls(_)
            | Self::Mirror(_)
            | Self::Remote(_)
            | Self::Fenced(..)
            | Self::Requested(_) => false,
        }
    }
}

/// Applies the rules to every partition that may not match its brokers. Usually there is none.
pub(super) fn finish_left_over(draft: &mut Draft) -> Reply {
    let image = draft.image().clone();
    let left_over = |id, partition: &Partition| {
        partition.leader.is_none()
            || partition
                .isr
                .iter()
                .any(|node| !image.can_serve(*node, id) || image.lacks_space(*node, id))
    };
    change_partitions_where(draft, None, left_over);
    Reply::Done
}
