//! The leader's decisions about a write, from its request to its answer.

use ottla_proto::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch};
use ottla_replication::core::{
    Acks, Durability, Effect, Event, Follow, LogState, Member, Peer, Progress, Replica,
    ReplicaConfig, View,
};

const LEADER: NodeId = NodeId(1);
const FOLLOWERS: [NodeId; 2] = [NodeId(2), NodeId(3)];
const EPOCH: LeaderEpoch = LeaderEpoch(1);

/// The session of the followers' connections.
const SESSION: u64 = 1;

/// Later than any time used here.
const DEADLINE_MS: u64 = 1_000_000;

fn broker_epoch(node: NodeId) -> BrokerEpoch {
    BrokerEpoch(10 + node.0)
}

fn peer(node: NodeId) -> Peer {
    Peer { node, stream: node.0 }
}

fn view() -> View {
    let member = |node| Member { node, broker_epoch: Some(broker_epoch(node)), eligible: true };
    let nodes = [LEADER, FOLLOWERS[0], FOLLOWERS[1]];
    View {
        leader: Some(LEADER),
        leader_epoch: EPOCH,
        partition_epoch: PartitionEpoch(1),
        replicas: nodes.map(member).to_vec(),
        isr: nodes.into(),
        recovering: false,
        clean_since: None,
        min_isr: 2,
        durability: Durability::Disk,
        lag_max: DEADLINE_MS,
    }
}

fn log(end: Offset, last_epoch: Option<LeaderEpoch>) -> LogState {
    LogState { start: 0, end, synced: end, last_epoch }
}

/// A leader of three in-sync replicas with empty logs.
fn leader() -> anyhow::Result<Replica> {
    let config = ReplicaConfig { me: LEADER, retry_backoff: 50 };
    let (mut replica, mut effects) = Replica::open(config, log(0, None), 0, view(), 0);
    while let Some(effect) = effects.pop() {
        if let Effect::Inspect { stage } | Effect::StartEpoch { stage, .. } = effect {
            effects.extend(replica.step(Event::Settled { stage, log: log(0, Some(EPOCH)) }, 0));
        }
    }
    for node in FOLLOWERS {
        let follow = Follow {
            peer: peer(node),
            broker_epoch: broker_epoch(node),
            session: SESSION,
            leader_epoch: EPOCH,
            log: log(0, None),
        };
        let served = replica.step(Event::Follow { follow, local: None }, 0);
        let is_served = served.iter().any(|effect| matches!(effect, Effect::Serve { .. }));
        anyhow::ensure!(is_served, "{node} is not served: {served:?}");
    }
    Ok(replica)
}

/// A write with acks=all: appended, synced, acknowledged by both followers, answered.
pub(super) fn commit(times: usize) -> anyhow::Result<()> {
    let mut replica = leader()?;
    for id in 0..times as u64 {
        let end = id + 1;
        let acks = Acks::All;
        replica.step(Event::Produce { id, acks, deadline: DEADLINE_MS }, 0);
        let (stage, writes) = (replica.stage(), vec![(id, Ok(end))]);
        replica.step(Event::Wrote { stage, end, writes }, 0);
        replica.step(Event::Synced { up_to: end }, 0);
        let mut last = Vec::new();
        for node in FOLLOWERS {
            let (peer, session, leader_epoch) = (peer(node), SESSION, EPOCH);
            let progress = Progress { peer, session, leader_epoch, end, synced: end, start: 0 };
            last = replica.step(Event::Progress(progress), 0);
        }
        let answered = last.contains(&Effect::Answer { id, result: Ok(()) });
        anyhow::ensure!(answered, "write {id} is not answered: {last:?}");
    }
    Ok(())
}
