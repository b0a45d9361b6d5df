//! Copies the partitions that this node leads.
//!
//! Each broker of the source has a *lane*: a connection on which one *round* runs at a time. A round
//! owns the cursors of its partitions, so no two rounds append to the same log.

mod round;

use crate::Result;
use crate::link::Link;
use crate::source::{Connection, Source, Topology, explain};
use ottla_metadata::image::Image;
use ottla_proto::PartitionId;
use round::{Cursor, Round};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// How often backoffs and the need for new metadata are checked.
const TICK: Duration = Duration::from_millis(100);

/// The age at which the source's metadata is refreshed: usually, and while a partition fails.
const TOPOLOGY_AGE: Duration = Duration::from_secs(2);
const FAILING_TOPOLOGY_AGE: Duration = Duration::from_millis(250);

/// The responses of all lanes together. Each may be in memory three times: as received, as
/// converted, and in the previous round's appends.
const FETCH_BYTES: usize = 32 * 1024 * 1024;
const LANE_BYTES: std::ops::RangeInclusive<usize> = 256 * 1024..=8 * 1024 * 1024;

struct Copier {
    link: Arc<Link>,
    image: Arc<Image>,
    topology: Result<Topology>,
    /// The partitions to copy, without a cursor while they are in a round.
    cursors: BTreeMap<PartitionId, Option<Cursor>>,
    /// The connections of idle lanes.
    lanes: BTreeMap<i32, Connection>,
    /// The lanes that are in a round.
    busy: BTreeMap<i32, CancellationToken>,
    rounds: JoinSet<Round>,
    /// When the bandwidth limit allows the next fetch.
    next_fetch: Arc<parking_lot::Mutex<Instant>>,
}

/// Copies until it is dropped.
pub(crate) async fn run(link: Arc<Link>) {
    let mut images = link.node.replicas.images();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut source, mut lookups) = (Some(link.source()), JoinSet::new());
    let mut looked_up: Option<Instant> = None;
    let mut copier = Copier {
        link,
        image: Arc::default(),
        topology: Ok(Topology::default()),
        cursors: BTreeMap::new(),
        lanes: BTreeMap::new(),
        busy: BTreeMap::new(),
        rounds: JoinSet::new(),
        next_fetch: Arc::new(Instant::now().into()),
    };
    images.mark_changed();
    loop {
        tokio::select! {
            biased;
            changed = images.changed() => {
                if changed.is_err() {
                    return;
                }
                copier.follow(Arc::clone(&images.borrow_and_update()));
            }
            Some(lookup) = lookups.join_next() => {
                let Ok((used, topology)) = lookup else { return };
                (source, looked_up) = (Some(used), Some(Instant::now()));
                copier.learn(topology);
            }
            _ = ticks.tick() => {
                let is_due = looked_up.is_none_or(|at| at.elapsed() >= copier.topology_age());
                if let Some(source) = source.take_if(|_| is_due && !copier.cursors.is_empty()) {
                    lookups.spawn(look_up(source, copier.topic_names()));
                }
            }
            Some(round) = copier.rounds.join_next() => {
                // The supervisor starts a new copier after a panic.
                let Ok(round) = round else { return };
                copier.take_back(round);
            }
        }
        if looked_up.is_some() {
            copier.start_rounds();
        }
    }
}

fn may_copy(image: &Image, id: PartitionId) -> bool {
    let checkpoint = image.mirrors.checkpoint(id);
    checkpoint.stopped.is_none() && !checkpoint.needs_comparison()
}

async fn look_up(mut source: Source, names: Vec<String>) -> (Source, Result<Topology>) {
    let topology = source.topology(Some(&names.iter().map(String::as_str).collect())).await;
    (source, topology)
}

impl Copier {
    /// Keeps a cursor for each partition that this node leads, unless it is stopped.
    fn follow(&mut self, image: Arc<Image>) {
        let led = image.mirrors.followers_of(&self.link.name).flat_map(|(topic, _)| {
            let partitions = image.partitions_of(topic);
            partitions.filter(|(_, partition)| partition.leader == Some(self.link.node.id))
        });
        let led: BTreeSet<_> = led.map(|(id, _)| id).collect();
        self.link.state.progress.lock().partitions.retain(|id, _| led.contains(id));
        let is_running = |id: &PartitionId| may_copy(&image, *id);
        // One that is in a round stays until it returns, so that it gets no second cursor.
        self.cursors.retain(|id, cursor| cursor.is_none() || (led.contains(id) && is_running(id)));
        for id in led.into_iter().filter(is_running) {
            let cursor = || Some(Cursor::new(id, &image.topics[&id.topic].name));
            self.cursors.entry(id).or_insert_with(cursor);
        }
        self.image = image;
    }

    fn learn(&mut self, topology: Result<Topology>) {
        if let Ok(Topology { brokers, .. }) = &topology {
            // A frozen broker would otherwise hold its partitions until the round times out.
            let gone = self.busy.iter().filter(|(broker, _)| !brokers.contains_key(broker));
            gone.for_each(|(_, round)| round.cancel());
            self.lanes.retain(|broker, _| brokers.contains_key(broker));
        }
        self.topology = topology;
    }

    fn topic_names(&self) -> Vec<String> {
        let ids: BTreeSet<_> = self.cursors.keys().map(|id| id.topic).collect();
        ids.iter().filter_map(|id| Some(self.image.topics.get(id)?.name.clone())).collect()
    }

    fn topology_age(&self) -> Duration {
        let is_failing = self.cursors.values().flatten().any(Cursor::needs_topology);
        if is_failing { FAILING_TOPOLOGY_AGE } else { TOPOLOGY_AGE }
    }

    fn take_back(&mut self, round: Round) {
        self.busy.remove(&round.broker);
        self.lanes.extend(round.connection.map(|connection| (round.broker, connection)));
        for cursor in round.cursors {
            let id = cursor.id;
            let is_led = self
                .image
                .partitions
                .get(&id)
                .is_some_and(|partition| partition.leader == Some(self.link.node.id));
            let mirrors = &self.image.mirrors;
            if is_led && mirrors.following(id.topic).is_some() && may_copy(&self.image, id) {
                self.cursors.insert(id, Some(cursor));
            } else {
                self.cursors.remove(&id);
            }
        }
    }

    fn start_rounds(&mut self) {
        let (mut ready, now) = (BTreeMap::<i32, Vec<Cursor>>::new(), Instant::now());
        for slot in self.cursors.values_mut() {
            let Some(cursor) = slot.as_mut().filter(|cursor| cursor.is_due(now)) else { continue };
            let leader = match &self.topology {
                Ok(topology) => topology.leader(&cursor.topic, cursor.id.index).ok_or_else(|| {
                    match topology.errors.get(&*cursor.topic) {
                        Some(code) => explain(*code),
                        None if topology.topics.contains_key(&*cursor.topic) => {
                            "the partition has no leader at the source".to_owned()
                        }
                        // It is new, and was not requested yet.
                        None => String::new(),
                    }
                }),
                Err(error) => Err(error.message.clone()),
            };
            match leader {
                Ok(leader) if self.busy.contains_key(&leader.broker) => {}
                Ok(leader) => {
                    cursor.aim_at(leader);
                    ready.entry(leader.broker).or_default().extend(slot.take());
                }
                Err(error) => cursor.fail(&self.link, error),
            }
        }
        let Ok(topology) = &self.topology else { return };
        let lanes = topology.brokers.len().max(1);
        let max_bytes = (FETCH_BYTES / lanes).clamp(*LANE_BYTES.start(), *LANE_BYTES.end());
        for (broker, cursors) in ready {
            let round = Round {
                link: Arc::clone(&self.link),
                broker,
                address: topology.brokers[&broker].clone(),
                connection: self.lanes.remove(&broker),
                cursors,
                max_bytes,
                next_fetch: Arc::clone(&self.next_fetch),
            };
            let cancel = self.busy.entry(broker).or_default().clone();
            self.rounds.spawn(round.run(cancel));
        }
    }
}
