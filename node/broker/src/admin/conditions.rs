//! The health conditions that a node finds without asking any other.

use super::{addresses, redundancy, restores};
use crate::Broker;
use ottla_commitlog::data_dir::DirectoryState;
use ottla_metadata::records::LossKind;
use ottla_metadata::{Abstention, DiskState, Standing};
use ottla_proto::health::*;
use ottla_proto::v1::{self, HealthCondition};
use ottla_replication::{DiskStatus, Integrity, Room};

impl Broker {
    /// Everything that this node knows to be wrong. Only the controller adds what concerns all nodes.
    pub fn conditions(&self) -> Vec<HealthCondition> {
        let image = self.metadata.image();
        let mut all = Vec::from_iter(self.membership_condition());
        all.extend(self.replicas.disks().iter().flat_map(of_disk));
        all.extend(self.monitors.conditions());
        all.extend((self.settings.expiring_certificates)());
        let mut add = |condition: Condition, messages: Vec<String>| {
            all.extend(messages.into_iter().map(|message| condition.with(message)));
        };
        // A node without its roles may not have learned that other nodes lead its partitions.
        let is_deposed =
            matches!(*self.standing.borrow(), Standing::Sidelined(_) | Standing::CutOff);
        let stalled = if is_deposed { Vec::new() } else { self.replicas.stalled_partitions() };
        add(
            COMMITS_STALLED,
            Vec::from_iter(name_partitions("partitions that commit nothing", &stalled)),
        );
        add(COORDINATOR_STUCK, self.stuck_coordinators());
        add(INTEGRITY, integrity(self).problems);
        let unindexed = self.replicas.unindexed_partitions();
        add(
            KEYS_UNAVAILABLE,
            Vec::from_iter(name_partitions(
                "partitions whose leader cannot serve keys",
                &unindexed,
            )),
        );
        let overdue = self.replicas.overdue_erasures();
        add(
            ERASURE_OVERDUE,
            Vec::from_iter(name_partitions("partitions that keep deleted data", &overdue)),
        );
        add(MISCONFIGURED, (self.settings.warnings)(&image));
        add(MISCONFIGURED, self.key_placement.problems.lock().clone());
        add(BUCKET_FAILING, self.tier.iter().flat_map(|tier| tier.problems()).collect());
        for mirror in self.mirrors.status("") {
            let is_paused = image.mirrors.links.get(&mirror.name).is_some_and(|it| it.is_paused);
            let errors = mirror.partitions.iter().map(|partition| &partition.error);
            if !is_paused
                && let Some(error) = errors.chain(&mirror.problems).find(|it| !it.is_empty())
            {
                add(MIRROR_FAILING, vec![format!("mirror {} is failing: {error}", mirror.name)]);
            }
        }
        if self.metadata.quorum().active_here {
            let links = self.metadata.broken_links().into_iter();
            add(
                LINK_DOWN,
                links.map(|(from, to)| format!("node {from} cannot reach node {to}")).collect(),
            );
            add(MISCONFIGURED, Vec::from_iter(redundancy::warning(&image)));
            let clock = self.metadata.clock();
            let mut losses = Vec::from_iter(image.recent_losses(clock.now_ms()));
            losses.sort_by_key(|(topic, _, loss)| {
                (ottla_proto::is_internal_topic(topic), -loss.at_ms)
            });
            let losses = Vec::from_iter(losses.into_iter().map(|(topic, index, loss)| {
                format!(
                    "{topic}-{index} ({})",
                    name_offsets(loss.start, loss.end, loss.kind == LossKind::Tail)
                )
            }));
            add(DATA_LOST, Vec::from_iter(name_partitions("accepted losses", &losses)));
            if clock.confirmed_ms().is_none() && image.brokers.values().any(|it| it.fenced) {
                add(
                    NODE_DOWN,
                    vec![
                        "nothing expires by age, because too few nodes confirm the time".to_owned(),
                    ],
                );
            }
            let listeners = image.brokers.iter().map(|(id, node)| (*id, node.all_listeners()));
            add(ADDRESS_CONFLICT, addresses::problems(listeners));
            all.extend(self.metadata.move_conditions());
            all.extend(restores::conditions(&image));
        }
        all.iter_mut().for_each(|condition| condition.node_id = Some(self.node_id.0));
        all
    }

    /// What keeps this node from being a full member. No other condition fails readiness.
    pub fn membership_condition(&self) -> Option<HealthCondition> {
        let status = self.metadata.broker().borrow().clone();
        let opening = *self.replicas.opening().borrow();
        Some(match &*self.standing.borrow() {
            _ if status.epoch.is_none() => {
                let cause = self.metadata.quorum().abstention.map(|reason| format!(": {reason}"));
                NODE_STARTING
                    .with(format!("not registered with a controller{}", cause.unwrap_or_default()))
            }
            Standing::Sidelined(cause) => {
                NODE_SIDELINED.with(format!("it has given up its roles: {cause}"))
            }
            Standing::CutOff => NODE_CUT_OFF.with("it is cut off from the controller"),
            _ if status.fenced => NODE_FENCED.with("fenced: not caught up with the metadata"),
            _ if !opening.is_done() => NODE_STARTING
                .with(format!("opening logs: {} of {} done", opening.done, opening.logs)),
            Standing::NoQuorum => NO_CONTROLLER.with("no controller responds"),
            Standing::Starting | Standing::Connected => return None,
        })
    }
}

fn of_disk(disk: &DiskStatus) -> impl Iterator<Item = HealthCondition> {
    let name = format!("data directory {}", disk.directory.path.display());
    let free = disk.space.unwrap_or_default().free;
    let state = match (&disk.directory.state, disk.room) {
        (DirectoryState::Offline { reason }, _) => {
            Some(DISK_OFFLINE.with(format!("{name} is offline: {reason}")))
        }
        (DirectoryState::Suspect { reason }, _) => {
            Some(DISK_OFFLINE.with(format!("{name} is suspect: {reason}")))
        }
        (_, Room::Enough) => None,
        (_, Room::Low) => {
            Some(DISK_LOW.with(format!("{name} has little free space: {free} bytes")))
        }
        _ => Some(DISK_FULL.with(format!("{name} has too little free space: {free} bytes"))),
    };
    let name = name + if disk.activity.has_journal_volume { " or its `journal_dir`" } else { "" };
    let stall = match disk.responsiveness {
        DiskState::Responsive | DiskState::Lagging => disk.activity.is_saturated.then(|| {
            DISK_SATURATED.with(format!("{name} is saturated: writes queue for its disk"))
        }),
        DiskState::Slow => Some(DISK_STALLED.with(format!("{name} is very slow"))),
        DiskState::Hung => Some(DISK_STALLED.with(format!("{name} does not respond"))),
    };
    state.into_iter().chain(stall)
}

pub(super) fn integrity(broker: &Broker) -> v1::NodeIntegrity {
    let Integrity {
        scrubbed_bytes, scrub_total_bytes, scrub_passes, repairs, mut problems, ..
    } = broker.replicas.integrity();
    let quorum = broker.metadata.quorum();
    let abstention = quorum.abstention.filter(|reason| {
        // Every start passes through these.
        let is_routine = matches!(
            reason,
            Abstention::Starting
                | Abstention::AwaitingVoters { damaged: false, .. }
                | Abstention::CatchingUp { damaged: false }
        );
        !is_routine && quorum.voters.contains(&broker.node_id)
    });
    problems.extend(abstention.map(|reason| format!("it does not vote: {reason}")));
    v1::NodeIntegrity {
        node_id: broker.node_id.0,
        problems,
        scrubbed_bytes,
        scrub_total_bytes,
        scrub_passes,
        repairs,
    }
}
