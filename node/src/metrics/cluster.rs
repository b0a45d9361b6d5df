//! This node's view of the cluster: partitions, brokers, the quorum.
//!
//! Partitions are counted by their leaders, and those without a leader by the active
//! controller. So the sum over all nodes is right.

use super::changes::Changes;
use super::encoder::Encoder;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::NodeId;
use std::fmt;

/// Partitions as one node counts them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    hosted: u64,
    led: u64,
    under_replicated: u64,
    under_min_isr: u64,
    leaderless: u64,
}

fn count(image: &Image, node: NodeId, active: bool) -> Counts {
    let mut counts = Counts::default();
    for (&id, partition) in &image.partitions {
        counts.hosted += u64::from(partition.replicas.contains(&node));
        let led = partition.leader == Some(node);
        counts.led += u64::from(led);
        counts.leaderless += u64::from(active && partition.leader.is_none());
        if led {
            let behind = partition.isr.len() < partition.replication_factor();
            let below = image.effective_min_isr(id).is_some_and(|min| partition.isr.len() < min);
            counts.under_replicated += u64::from(behind);
            counts.under_min_isr += u64::from(below);
        }
    }
    counts
}

pub(super) fn encode(
    to: &mut Encoder<'_>,
    node_id: NodeId,
    metadata: &Metadata,
    changes: &Changes,
) -> fmt::Result {
    let (image, quorum) = (metadata.image(), metadata.quorum());
    let active = quorum.active_here;
    let counts = count(&image, node_id, active);
    let fenced = metadata.broker().borrow().fenced;
    let brokers = image.brokers.values().filter(|broker| active && !broker.fenced).count();
    let away = image.brokers.values().filter(|broker| active && broker.fenced).count();
    let help = "Partitions with a replica on this node";
    to.gauge(("partitions_hosted", help, None), counts.hosted)?;
    to.gauge(("partitions_led", "Partitions that this node leads", None), counts.led)?;
    let help = "Leader partitions with out-of-sync replicas";
    to.gauge(("partitions_under_replicated", help, None), counts.under_replicated)?;
    let help = "Leader partitions with fewer in-sync replicas than min.insync.replicas";
    to.gauge(("partitions_under_min_isr", help, None), counts.under_min_isr)?;
    let help = "Partitions without a leader; reported by the active controller";
    to.gauge(("partitions_leaderless", help, None), counts.leaderless)?;
    let help = "Losses of records that were accepted in the last 30 days; reported by the active controller";
    let losses = image.recent_losses(metadata.clock().now_ms()).filter(|_| active);
    to.gauge(("accepted_losses", help, None), losses.count() as u64)?;
    to.gauge(
        ("controller_active", "1 if this node is the active controller", None),
        u64::from(active),
    )?;
    let help = "1 if this node knows of an active controller";
    to.gauge(("controller_known", help, None), u64::from(quorum.leader.is_some()))?;
    to.gauge(("broker_fenced", "1 if this node is fenced", None), u64::from(fenced))?;
    let help = "Brokers that are not fenced; reported by the active controller";
    to.gauge(("brokers_active", help, None), brokers as u64)?;
    let help = "Fenced brokers; reported by the active controller";
    to.gauge(("brokers_fenced", help, None), away as u64)?;
    to.gauge(("raft_term", "Term of the metadata quorum", None), quorum.term)?;
    to.gauge(("raft_voters", "Voters of the metadata quorum", None), quorum.voters.len() as u64)?;
    let help = "Metadata records applied on this node";
    to.gauge(("metadata_applied_offset", help, None), image.offset.0)?;
    let help = "Extension of failure detection timeouts for a lack of CPU, bandwidth or disk speed";
    to.gauge(("broker_grace_seconds", help, None), metadata.grace().as_secs_f64())?;
    let changes = changes.so_far();
    let help = "Replicas that left the ISR of leader partitions";
    to.counter(("isr_shrinks", help, None), changes.shrinks)?;
    let help = "Replicas that joined the ISR of leader partitions";
    to.counter(("isr_expands", help, None), changes.expands)?;
    to.counter(
        ("partition_elections", "Partition elections won by this node", None),
        changes.elected,
    )
}
