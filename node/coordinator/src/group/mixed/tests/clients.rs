//! Clients of both protocols. They send one request per step, and follow Kafka's Java client.

use super::coordinator::{Coordinator, PARTITIONS, TOPIC, partition};
use crate::group::classic::{
    Answer, ClassicError, Join, Joined, Leave, Member as Sender, Protocol, Sync,
};
use crate::group::consumer::{Departure, GroupError, GroupState, Heartbeat};
use bytes::Bytes;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ConsumerMetadata};
use std::collections::{BTreeMap, BTreeSet};

/// The session and rebalance timeout.
pub(super) const TIMEOUT_MS: u32 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Eager,
    Cooperative,
    Consumer,
}

/// What a classic client does next.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Next {
    Join,
    Sync(Joined),
    Wait,
    Heartbeat,
}

#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) kind: Kind,
    /// Its generation is the member epoch in the consumer protocol.
    pub(super) sender: Sender,
    /// The partitions that it reads.
    pub(super) owned: BTreeSet<u32>,
    next: Next,
}

pub(super) struct World {
    pub(super) coordinator: Coordinator,
    /// The running clients, by a number that is never reused.
    pub(super) clients: BTreeMap<usize, Client>,
    counter: usize,
}

fn listed(partitions: impl IntoIterator<Item = u32>) -> Vec<AssignedTopic> {
    let partitions = partitions.into_iter().map(|index| i32::try_from(index).unwrap()).collect();
    vec![AssignedTopic { name: TOPIC.to_owned(), partitions }]
}

fn indexes(topics: Vec<AssignedTopic>) -> BTreeSet<u32> {
    topics.into_iter().flat_map(|topic| topic.partitions).map(i32::unsigned_abs).collect()
}

pub(super) fn protocol(name: &str, owned: &BTreeSet<u32>, user_data: Option<Bytes>) -> Protocol {
    let metadata = ConsumerMetadata {
        version: 3,
        topics: vec![TOPIC.to_owned()],
        user_data,
        owned: listed(owned.iter().copied()),
        ..ConsumerMetadata::default()
    };
    Protocol { name: name.to_owned(), metadata: metadata.encode() }
}

pub(super) fn join_request(member: &str, new_id: &str) -> Join {
    Join {
        member: member.to_owned(),
        new_id: new_id.to_owned(),
        knows_required_id: true,
        knows_skipped_assignment: true,
        instance_id: None,
        client_id: String::new(),
        client_host: String::new(),
        session_timeout_ms: TIMEOUT_MS,
        rebalance_timeout_ms: TIMEOUT_MS,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol("range", &BTreeSet::new(), None)],
        same_subscription: |before, after| before == after,
    }
}

/// Assigns round robin, but withholds a partition that another member still owns.
fn assign(joined: &Joined) -> Vec<(String, Bytes)> {
    let owned =
        |metadata: &Bytes| indexes(ConsumerMetadata::decode(metadata.clone()).unwrap().owned);
    let all: BTreeSet<u32> = joined.members.iter().flat_map(|one| owned(&one.metadata)).collect();
    let mut assignments = Vec::new();
    for (member, first) in joined.members.iter().zip(0_u32..) {
        let own = owned(&member.metadata);
        let share = (first..PARTITIONS).step_by(joined.members.len());
        let topics = listed(share.filter(|index| own.contains(index) || !all.contains(index)));
        let assignment = ConsumerAssignment { topics, ..ConsumerAssignment::default() };
        assignments.push((member.member.clone(), assignment.encode()));
    }
    assignments
}

impl World {
    pub(super) fn new() -> Self {
        Self { coordinator: Coordinator::new(), clients: BTreeMap::new(), counter: 0 }
    }

    pub(super) fn start(&mut self, kind: Kind, instance: Option<&str>) -> usize {
        self.counter += 1;
        let id = if kind == Kind::Consumer { format!("c{}", self.counter) } else { String::new() };
        let sender = Sender { id, instance_id: instance.map(str::to_owned), generation: 0 };
        let client = Client { kind, sender, owned: BTreeSet::new(), next: Next::Join };
        self.clients.insert(self.counter, client);
        self.counter
    }

    /// Closes a client. It may never have become a member.
    pub(super) fn stop(&mut self, number: usize) {
        let client = self.clients.remove(&number).unwrap();
        let is_static = client.sender.instance_id.is_some();
        if client.kind == Kind::Consumer {
            let departure = Some(if is_static { Departure::Pause } else { Departure::Leave });
            let beat = Heartbeat { departure, ..self.heartbeat_of(&client) };
            _ = self.coordinator.consumer_heartbeat(&beat);
        } else if !is_static {
            _ = self.coordinator.leave(Leave { member: client.sender.id, instance_id: None });
        }
        self.deliver(None);
    }

    pub(super) fn heartbeat_of(&self, client: &Client) -> Heartbeat {
        Heartbeat {
            group: self.coordinator.id.clone(),
            member: client.sender.id.as_str().into(),
            epoch: client.sender.generation.unsigned_abs(),
            instance_id: client.sender.instance_id.clone(),
            rebalance_timeout_ms: TIMEOUT_MS,
            session_timeout_ms: Some(TIMEOUT_MS),
            subscription: Some(([TOPIC.to_owned()].into(), None)),
            owned: Some(client.owned.iter().copied().map(partition).collect()),
            ..Heartbeat::default()
        }
    }

    /// Sends a client's next request. If `is_lost`, it gets no immediate response, and retries.
    pub(super) fn step(&mut self, number: usize, is_lost: bool) {
        let mut client = self.clients[&number].clone();
        if client.kind == Kind::Consumer {
            self.consumer_step(&mut client, is_lost);
        } else {
            self.classic_step(number, &mut client);
        }
        self.clients.insert(number, client);
        self.deliver(is_lost.then_some(number));
    }

    fn consumer_step(&mut self, client: &mut Client, is_lost: bool) {
        let beat = self.heartbeat_of(client);
        match self.coordinator.consumer_heartbeat(&beat) {
            Ok(_) if is_lost => {}
            Ok(response) => {
                client.sender.generation = i32::try_from(response.epoch).unwrap();
                if let Some(assignment) = response.assignment {
                    client.owned = assignment.iter().map(|id| id.index).collect();
                }
            }
            Err(GroupError::Rebalancing | GroupError::UnreleasedInstance { .. }) => {}
            // It missed several responses.
            Err(GroupError::FencedMemberEpoch { .. }) => {
                (client.sender.generation, client.owned) = (0, BTreeSet::new());
            }
            Err(error) => panic!("{client:?}: {error}"),
        }
    }

    fn classic_step(&mut self, number: usize, client: &mut Client) {
        match std::mem::replace(&mut client.next, Next::Wait) {
            Next::Wait => {}
            Next::Join => {
                if client.kind == Kind::Eager {
                    client.owned.clear();
                }
                self.counter += 1;
                let join = Join {
                    instance_id: client.sender.instance_id.clone(),
                    protocols: vec![protocol("range", &client.owned, None)],
                    ..join_request(&client.sender.id, &format!("m{}", self.counter))
                };
                self.coordinator.join(number, join);
            }
            Next::Sync(joined) => {
                let sync = Sync {
                    member: client.sender.clone(),
                    assignments: assign(&joined),
                    protocol: (Some(joined.protocol_type), Some(joined.protocol)),
                };
                self.coordinator.sync(number, sync);
            }
            Next::Heartbeat => {
                client.next = match self.coordinator.heartbeat(&client.sender) {
                    Ok(()) => Next::Heartbeat,
                    Err(ClassicError::RebalanceInProgress) => Next::Join,
                    Err(error) => panic!("{client:?}: {error}"),
                };
            }
        }
    }

    /// Delivers responses, except to the client `lost`. No client that reads may be evicted.
    fn deliver(&mut self, lost: Option<usize>) {
        for (number, response) in std::mem::take(&mut self.coordinator.responses) {
            let Some(client) = self.clients.get_mut(&number) else { continue };
            client.next = Next::Join;
            match response {
                _ if lost == Some(number) => {}
                Ok(Answer::Joined(joined)) => {
                    client.sender.id.clone_from(&joined.member);
                    client.sender.generation = joined.generation;
                    client.next = Next::Sync(joined);
                }
                Ok(Answer::Synced(synced)) => {
                    let assignment = ConsumerAssignment::decode(synced.assignment).unwrap();
                    let assigned = indexes(assignment.topics);
                    if client.owned.is_subset(&assigned) {
                        client.next = Next::Heartbeat;
                    }
                    client.owned = assigned;
                }
                Err(ClassicError::MemberIdRequired(id)) => client.sender.id = id,
                Err(ClassicError::RebalanceInProgress | ClassicError::UnreleasedInstance) => {}
                Err(ClassicError::UnknownMember) if client.sender.generation == 0 => {
                    client.sender.id.clear();
                }
                Err(error) => panic!("{client:?}: {error}"),
            }
        }
        self.check_exclusive();
    }

    pub(super) fn pass(&mut self, ms: u32) {
        self.coordinator.pass(ms.into());
        self.deliver(None);
    }

    pub(super) fn fail_over(&mut self) {
        self.coordinator.fail_over();
        for client in self.clients.values_mut().filter(|client| client.next == Next::Wait) {
            client.next = Next::Join;
        }
    }

    /// Runs all clients for some rounds, each followed by `pause_ms`.
    pub(super) fn run(&mut self, rounds: usize, pause_ms: u32) {
        for _ in 0..rounds {
            let numbers: Vec<usize> = self.clients.keys().copied().collect();
            numbers.into_iter().for_each(|number| self.step(number, false));
            self.pass(pause_ms);
        }
    }

    /// Runs the clients for far less than a session, and checks the result.
    pub(super) fn converge(&mut self) {
        self.run(30, 400);
        self.check_converged();
    }

    fn check_exclusive(&self) {
        let mut read = BTreeSet::new();
        let mut owned = self.clients.values().flat_map(|client| &client.owned);
        assert!(owned.all(|index| read.insert(*index)), "two owners: {:?}", self.clients);
        let classic = self.coordinator.classic.members(&self.coordinator.id);
        assert!(classic == 0 || !self.coordinator.is_consumer_group(), "members in both cores");
    }

    /// Checks that all partitions are read, and that the right core has the running clients.
    pub(super) fn check_converged(&self) {
        let Coordinator { id, groups, classic, .. } = &self.coordinator;
        let read: usize = self.clients.values().map(|client| client.owned.len()).sum();
        let expected = if self.clients.is_empty() { 0 } else { PARTITIONS as usize };
        assert_eq!(read, expected, "{:?}", self.clients);
        if self.clients.values().any(|client| client.kind == Kind::Consumer) {
            let group = groups.get(id).unwrap();
            assert_eq!(
                (group.state(), group.members.len()),
                (GroupState::Stable, self.clients.len())
            );
        } else {
            assert_eq!(classic.members(id), self.clients.len(), "{:?}", self.clients);
            assert!(!self.coordinator.is_consumer_group());
        }
    }
}
