//! The state of one classic group.

mod stored;
mod transfer;

use super::requests::{
    Answer, Described, DescribedMember, Join, Joined, JoinedMember, Leave, State, Sync, Synced,
    protocol_bytes,
};
use super::{Answered, ClassicError as E, Member as Sender};
use crate::group::consumer::Millis;
use bytes::Bytes;
use ottla_proto::internal::v1::ClassicMemberValue;
use std::collections::BTreeMap;
use stored::Stored;

/// How long an empty group waits for further members, so that several that start together begin
/// with one rebalance (Kafka's `group.initial.rebalance.delay.ms`, which is 3 s).
const GATHERING_MS: Millis = 300;

/// What an entry of a member or of a promised id takes beside its texts, about.
const ENTRY_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Empty,
    /// Members are to join again: not before `earliest`, and until `latest` at most.
    Preparing {
        earliest: Millis,
        latest: Millis,
    },
    /// The leader is to assign.
    Completing {
        latest: Millis,
    },
    Stable,
}

#[derive(Debug)]
struct Member<T> {
    /// The parameters of its latest join, as they are stored.
    value: ClassicMemberValue,
    assignment: Bytes,
    /// Whether the log has its latest join.
    is_stored: bool,
    heard: Millis,
    /// The join that waits for the next generation.
    joins: Option<T>,
    /// The sync that waits for the leader's assignment.
    syncs: Option<T>,
}

impl<T> Member<T> {
    fn new(value: ClassicMemberValue, now: Millis) -> Self {
        Self {
            value,
            assignment: Bytes::new(),
            is_stored: false,
            heard: now,
            joins: None,
            syncs: None,
        }
    }

    /// When it counts as dead. One that waits is not expected to say anything.
    fn ends(&self) -> Option<Millis> {
        let waits = self.joins.is_some() || self.syncs.is_some();
        (!waits).then(|| self.heard + Millis::from(self.value.session_timeout_ms))
    }

    fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.value.protocols.iter().find(|known| known.name == protocol);
        found.map_or_else(Bytes::new, |found| found.metadata.clone())
    }
}

#[derive(Debug)]
pub(super) struct Group<T> {
    phase: Phase,
    generation: i32,
    protocol_type: String,
    protocol: String,
    leader: Option<String>,
    members: BTreeMap<String, Member<T>>,
    /// Ids that were given to members which have not joined under them, and until when.
    promised: BTreeMap<String, Millis>,
    /// Set when the last member leaves, until that is reported.
    became_empty: bool,
    stored: Stored,
}

impl<T> Group<T> {
    /// A group without members, whose next generation comes after this one.
    pub(super) fn after(generation: i32) -> Self {
        Self {
            phase: Phase::Empty,
            generation,
            protocol_type: String::new(),
            protocol: String::new(),
            leader: None,
            members: BTreeMap::new(),
            promised: BTreeMap::new(),
            became_empty: false,
            stored: Stored::default(),
        }
    }

    /// Its generation, if it has become empty since the last call.
    pub(super) fn take_final_generation(&mut self) -> Option<i32> {
        std::mem::take(&mut self.became_empty).then_some(self.generation)
    }

    pub(super) fn members(&self) -> usize {
        self.members.len()
    }

    pub(super) fn describe(&self) -> Described {
        let member = |(id, member): (&String, &Member<T>)| DescribedMember {
            member: id.clone(),
            instance_id: member.value.instance_id.clone(),
            client_id: member.value.client_id.clone(),
            client_host: member.value.client_host.clone(),
            metadata: member.metadata(&self.protocol),
            assignment: member.assignment.clone(),
        };
        Described {
            state: match self.phase {
                Phase::Empty => State::Empty,
                Phase::Preparing { .. } => State::PreparingRebalance,
                Phase::Completing { .. } => State::CompletingRebalance,
                Phase::Stable => State::Stable,
            },
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Memory that the group takes, about.
    pub(super) fn bytes(&self) -> usize {
        let member = |one: &Member<T>| {
            ENTRY_BYTES
                + one.value.protocols.iter().map(protocol_bytes).sum::<usize>()
                + one.assignment.len()
        };
        self.members.values().map(member).sum::<usize>() + ENTRY_BYTES * (1 + self.promised.len())
    }

    pub(super) fn is_nothing(&self) -> bool {
        self.members.is_empty() && self.promised.is_empty()
    }

    pub(super) fn join(
        &mut self,
        join: Join,
        caller: T,
        max_members: usize,
        now: Millis,
    ) -> Vec<Answered<T>> {
        match self.admit(&join, max_members, now) {
            Ok((id, replaces)) => self.joins(id, replaces, join, caller, now),
            Err(error) => vec![(caller, Err(error))],
        }
    }

    /// The id under which the sender joins, and that of the member whose place it takes: itself,
    /// or an earlier run of the same instance.
    fn admit(
        &mut self,
        join: &Join,
        max_members: usize,
        now: Millis,
    ) -> Result<(String, Option<String>), E> {
        if !self.accepts(join) {
            return Err(E::InconsistentProtocol);
        }
        let instance = join.instance_id.as_deref();
        let of_instance = instance.and_then(|instance| self.of_instance(instance)).cloned();
        if !join.member.is_empty() {
            if self.members.contains_key(&join.member) {
                return Ok((join.member.clone(), Some(join.member.clone())));
            }
            if self.promised.remove(&join.member).is_none() {
                return Err(of_instance.map_or(E::UnknownMember, |_| E::FencedInstance));
            }
        } else if let Some(earlier) = of_instance {
            return Ok((join.new_id.clone(), Some(earlier)));
        }
        if self.members.len() + self.promised.len() >= max_members {
            return Err(E::Full);
        }
        if !join.member.is_empty() {
            return Ok((join.member.clone(), None));
        }
        if instance.is_none() && join.knows_required_id {
            self.promised.insert(join.new_id.clone(), now + Millis::from(join.session_timeout_ms));
            return Err(E::MemberIdRequired(join.new_id.clone()));
        }
        Ok((join.new_id.clone(), None))
    }

    /// The member of this instance.
    fn of_instance(&self, instance: &str) -> Option<&String> {
        let same = |member: &Member<T>| member.value.instance_id.as_deref() == Some(instance);
        self.members.iter().find(|(_, member)| same(member)).map(|(id, _)| id)
    }

    /// Whether all members would still have a protocol in common.
    fn accepts(&self, join: &Join) -> bool {
        let offered = |name: &str| join.protocols.iter().any(|protocol| protocol.name == name);
        match self.members.is_empty() {
            true => !join.protocol_type.is_empty() && !join.protocols.is_empty(),
            false => {
                join.protocol_type == self.protocol_type
                    && self.common_protocols().iter().any(|name| offered(name))
            }
        }
    }

    fn common_protocols(&self) -> Vec<String> {
        let has =
            |member: &Member<T>, name: &str| member.value.protocols.iter().any(|p| p.name == name);
        let first = self.members.values().next().map_or(&[][..], |member| &member.value.protocols);
        let common = first.iter().filter(|p| self.members.values().all(|m| has(m, &p.name)));
        common.map(|protocol| protocol.name.clone()).collect()
    }

    fn joins(
        &mut self,
        id: String,
        replaces: Option<String>,
        join: Join,
        caller: T,
        now: Millis,
    ) -> Vec<Answered<T>> {
        let mut answered = Vec::new();
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        let Join { knows_skipped_assignment, same_subscription, .. } = join;
        let value = ClassicMemberValue {
            instance_id: join.instance_id,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout_ms: join.session_timeout_ms,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            protocols: join.protocols,
        };
        let mut member = Member::new(value, now);
        let before = replaces.as_ref().and_then(|replaced| self.members.remove(replaced));
        let is_new = before.is_none();
        let is_restart = replaces.as_ref().is_some_and(|replaced| *replaced != id);
        let was_leader = replaces.is_some() && self.leader == replaces;
        let mut changed = true;
        if let Some(before) = before {
            changed = match is_restart {
                // Only what the group goes by matters: a client's other protocols may have gone.
                true => !member.value.protocols.iter().any(|offered| {
                    offered.name == self.protocol
                        && same_subscription(&before.metadata(&self.protocol), &offered.metadata)
                }),
                false => before.value.protocols != member.value.protocols,
            };
            member.assignment = before.assignment;
            let fenced = [before.joins, before.syncs].into_iter().flatten();
            answered.extend(
                fenced.filter(|_| is_restart).map(|caller| (caller, Err(E::FencedInstance))),
            );
            if was_leader {
                self.leader = Some(id.clone());
            }
        }
        self.members.insert(id.clone(), member);
        // A rolling restart may change the preferred assignor.
        changed |= is_restart && self.elected_protocol() != self.protocol;
        let stays = match self.phase {
            Phase::Completing { .. } => !changed && !is_restart,
            // A leader joins again to have partitions reassigned, but not after a restart.
            Phase::Stable => !changed && (is_restart || !was_leader),
            Phase::Empty | Phase::Preparing { .. } => false,
        };
        if stays && !is_new {
            let mut joined = self.joined(&id);
            if was_leader && is_restart {
                joined.skip_assignment = knows_skipped_assignment;
                // Another is told that its earlier run leads: so it only asks what it is to read.
                if !knows_skipped_assignment {
                    (joined.leader, joined.members) = (replaces.unwrap_or_default(), vec![]);
                }
            }
            answered.push((caller, Ok(Answer::Joined(joined))));
            return answered;
        }
        self.members.get_mut(&id).expect("just added").joins = Some(caller);
        answered.extend(self.prepare(now));
        answered.extend(self.step(now));
        answered
    }

    /// Has all members join again.
    fn prepare(&mut self, now: Millis) -> Vec<Answered<T>> {
        let earliest = match self.phase {
            Phase::Preparing { .. } => return Vec::new(),
            Phase::Empty => now + GATHERING_MS,
            Phase::Completing { .. } | Phase::Stable => now,
        };
        let latest = earliest.max(now + self.longest_rebalance());
        self.phase = Phase::Preparing { earliest, latest };
        let waiting = self.members.values_mut().filter_map(|member| {
            // It could not send heartbeats while it waited.
            member.syncs.take().inspect(|_| member.heard = now)
        });
        waiting.map(|caller| (caller, Err(E::RebalanceInProgress))).collect()
    }

    fn longest_rebalance(&self) -> Millis {
        let longest = self.members.values().map(|member| member.value.rebalance_timeout_ms).max();
        longest.unwrap_or_default().into()
    }

    /// Begins the next generation, if all members have joined or time is over.
    fn step(&mut self, now: Millis) -> Vec<Answered<T>> {
        let Phase::Preparing { earliest, latest } = self.phase else { return Vec::new() };
        let all = self.members.values().all(|member| member.joins.is_some());
        if !(all && now >= earliest || now >= latest || self.members.is_empty()) {
            return Vec::new();
        }
        // A static member may come back within its session.
        self.members
            .retain(|_, member| member.joins.is_some() || member.value.instance_id.is_some());
        self.generation += 1;
        if self.members.is_empty() {
            (self.phase, self.leader, self.became_empty) = (Phase::Empty, None, true);
            return Vec::new();
        }
        let is_there = |id: &String| self.members.get(id).is_some_and(|m| m.joins.is_some());
        if !self.leader.as_ref().is_some_and(is_there) {
            let first = self.members.iter().find(|(_, member)| member.joins.is_some());
            self.leader = first.or(self.members.first_key_value()).map(|(id, _)| id.clone());
        }
        self.protocol = self.elected_protocol();
        self.phase = Phase::Completing { latest: now + self.longest_rebalance() };
        let mut callers = Vec::new();
        for (id, member) in &mut self.members {
            member.heard = now;
            callers.extend(member.joins.take().map(|caller| (caller, id.clone())));
        }
        let answer = |(caller, id): (T, String)| (caller, Ok(Answer::Joined(self.joined(&id))));
        callers.into_iter().map(answer).collect()
    }

    /// Of the protocols that all have, the one that most prefer.
    fn elected_protocol(&self) -> String {
        let common = self.common_protocols();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let prefers =
                member.value.protocols.iter().find(|protocol| common.contains(&protocol.name));
            *votes.entry(prefers.map_or("", |protocol| &protocol.name)).or_default() += 1;
        }
        // A tie keeps the current one.
        let most = common
            .iter()
            .max_by_key(|name| (votes.get(name.as_str()).copied(), **name == self.protocol));
        most.cloned().unwrap_or_default()
    }

    fn joined(&self, id: &str) -> Joined {
        let leader = self.leader.clone().unwrap_or_default();
        let told = |(id, member): (&String, &Member<T>)| JoinedMember {
            member: id.clone(),
            instance_id: member.value.instance_id.clone(),
            metadata: member.metadata(&self.protocol),
        };
        let members = if leader == id { self.members.iter().map(told).collect() } else { vec![] };
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader,
            member: id.to_owned(),
            members,
            skip_assignment: false,
        }
    }

    fn synced(&self, assignment: Bytes) -> Answer {
        let (protocol_type, protocol) = (self.protocol_type.clone(), self.protocol.clone());
        Answer::Synced(Synced { protocol_type, protocol, assignment })
    }

    /// Notes that a member was heard, if the sender is one, and of this generation.
    fn hear(&mut self, sender: &Sender, now: Millis) -> Result<(), E> {
        if let Some(instance) = &sender.instance_id {
            match self.of_instance(instance) {
                Some(id) if *id == sender.id => {}
                Some(_) => return Err(E::FencedInstance),
                None => return Err(E::UnknownMember),
            }
        }
        let member = self.members.get_mut(&sender.id).ok_or(E::UnknownMember)?;
        if sender.generation != self.generation {
            return Err(E::IllegalGeneration);
        }
        member.heard = now;
        Ok(())
    }

    pub(super) fn sync(&mut self, sync: Sync, caller: T, now: Millis) -> Vec<Answered<T>> {
        let Sync { member: sender, protocol: (of_type, protocol), assignments } = sync;
        let differs = |said: Option<String>, is: &str| said.is_some_and(|said| said != is);
        let refused = match self.hear(&sender, now) {
            Err(error) => Some(error),
            Ok(()) => match self.phase {
                // Members of a converted group may name different protocols until they rejoin.
                Phase::Preparing { .. } => Some(E::RebalanceInProgress),
                Phase::Empty => Some(E::UnknownMember),
                Phase::Completing { .. } | Phase::Stable => (differs(of_type, &self.protocol_type)
                    || differs(protocol, &self.protocol))
                .then_some(E::InconsistentProtocol),
            },
        };
        if let Some(error) = refused {
            return vec![(caller, Err(error))];
        }
        let is_leader = self.leader.as_deref() == Some(sender.id.as_str());
        let member = self.members.get_mut(&sender.id).expect("heard");
        if self.phase == Phase::Stable {
            let assignment = member.assignment.clone();
            return vec![(caller, Ok(self.synced(assignment)))];
        }
        member.syncs = Some(caller);
        if !is_leader {
            return Vec::new();
        }
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        for (id, assignment) in assignments {
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = assignment;
            }
        }
        self.phase = Phase::Stable;
        let mut waiting = Vec::new();
        for member in self.members.values_mut() {
            let caller = member.syncs.take();
            member.heard = if caller.is_some() { now } else { member.heard };
            waiting.extend(caller.map(|caller| (caller, member.assignment.clone())));
        }
        let answer = |(caller, assignment)| (caller, Ok(self.synced(assignment)));
        waiting.into_iter().map(answer).collect()
    }

    pub(super) fn heartbeat(&mut self, sender: &Sender, now: Millis) -> Result<(), E> {
        self.hear(sender, now)?;
        match self.phase {
            Phase::Preparing { .. } => Err(E::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub(super) fn commits(
        &mut self,
        sender: &Sender,
        transactional: bool,
        now: Millis,
    ) -> Result<(), E> {
        self.hear(sender, now)?;
        match self.phase {
            // Its partitions may be another member's from now on. A producer cannot handle this
            // error, and the next owner waits for its transaction (KIP-447).
            Phase::Completing { .. } if !transactional => Err(E::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub(super) fn leave(
        &mut self,
        leaving: &[Leave],
        now: Millis,
    ) -> (Vec<Result<(), E>>, Vec<Answered<T>>) {
        let mut gone = Vec::new();
        let outcomes = leaving.iter().map(|leave| self.leaves(leave, &mut gone)).collect();
        let answered = self.without(gone, now);
        (outcomes, answered)
    }

    fn leaves(&self, leave: &Leave, gone: &mut Vec<String>) -> Result<(), E> {
        let of_instance = leave.instance_id.as_deref().map(|instance| self.of_instance(instance));
        let id = match (&*leave.member, of_instance) {
            ("", Some(found)) => found.ok_or(E::UnknownMember)?.clone(),
            (id, _) if self.promised.contains_key(id) => id.to_owned(),
            (id, Some(Some(found))) if found != id => return Err(E::FencedInstance),
            (id, _) if self.members.contains_key(id) => id.to_owned(),
            _ => return Err(E::UnknownMember),
        };
        gone.push(id);
        Ok(())
    }

    /// Goes on without these members.
    pub(super) fn remove_members(&mut self, now: Millis) -> Vec<Answered<T>> {
        self.without(self.members.keys().cloned().collect(), now)
    }

    fn without(&mut self, gone: Vec<String>, now: Millis) -> Vec<Answered<T>> {
        let mut answered = Vec::new();
        let before = self.members.len();
        for id in gone {
            self.promised.remove(&id);
            let Some(member) = self.members.remove(&id) else { continue };
            let waiting = [member.joins, member.syncs].into_iter().flatten();
            answered.extend(waiting.map(|caller| (caller, Err(E::UnknownMember))));
            if self.leader.as_ref() == Some(&id) {
                self.leader = None;
            }
        }
        if self.members.len() < before {
            answered.extend(self.prepare(now));
        }
        answered.extend(self.step(now));
        answered
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        let phase = match self.phase {
            Phase::Preparing { earliest, latest } => {
                let all = self.members.values().all(|member| member.joins.is_some());
                Some(if all { earliest } else { latest })
            }
            Phase::Completing { latest } => Some(latest),
            Phase::Empty | Phase::Stable => None,
        };
        let ends = self.members.values().filter_map(Member::ends);
        ends.chain(self.promised.values().copied()).chain(phase).min()
    }

    pub(super) fn expire(&mut self, now: Millis) -> Vec<Answered<T>> {
        self.promised.retain(|_, until| *until > now);
        let is_late = matches!(self.phase, Phase::Completing { latest } if latest <= now);
        let is_gone = |member: &Member<T>| {
            member.ends().is_some_and(|at| at <= now) || is_late && member.syncs.is_none()
        };
        let gone = self.members.iter().filter(|(_, member)| is_gone(member));
        let gone = gone.map(|(id, _)| id.clone()).collect();
        self.without(gone, now)
    }
}
