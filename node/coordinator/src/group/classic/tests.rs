//! Stories of members, after Kafka's coordinator.

mod failover;

use super::*;
use bytes::Bytes;
use proptest::prelude::*;

const SESSION_MS: u32 = 10_000;
const REBALANCE_MS: u32 = 60_000;

struct World {
    groups: ClassicGroups<u32>,
    id: GroupId,
    now: Millis,
    next: u32,
    answers: BTreeMap<u32, Result<Answer, ClassicError>>,
    /// Compacted.
    log: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    final_generation: i32,
}

fn join(member: &str, new_id: &str) -> Join {
    Join {
        member: member.to_owned(),
        new_id: new_id.to_owned(),
        knows_required_id: false,
        knows_skipped_assignment: true,
        instance_id: None,
        client_id: String::new(),
        client_host: String::new(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        protocol_type: "consumer".to_owned(),
        protocols: ["range", "sticky"].map(protocol).into(),
        same_subscription: |before, after| before.first() == after.first(),
    }
}

fn protocol(name: &str) -> Protocol {
    Protocol { name: name.to_owned(), metadata: Bytes::copy_from_slice(name.as_bytes()) }
}

impl World {
    fn new() -> Self {
        let mut groups = ClassicGroups::new(10);
        groups.make_durable();
        Self {
            groups,
            id: "g".into(),
            now: 0,
            next: 0,
            answers: BTreeMap::new(),
            log: BTreeMap::new(),
            final_generation: 0,
        }
    }

    /// A new coordinator loads the log.
    fn fail_over(&mut self) {
        self.groups = ClassicGroups::new(10);
        for (key, value) in &self.log {
            self.groups.replay(key, value.as_deref()).expect("readable");
        }
        self.groups.resume(self.now);
        self.groups.make_durable();
        self.note(Vec::new());
    }

    fn note(&mut self, answered: Vec<Answered<u32>>) {
        for change in self.groups.take_changes() {
            self.log.extend(change.records);
            self.final_generation = change.final_generation.unwrap_or(self.final_generation);
        }
        for (caller, answer) in answered {
            assert!(self.answers.insert(caller, answer).is_none(), "{caller} is answered twice");
        }
    }

    fn join(&mut self, join: Join) -> u32 {
        self.next += 1;
        let answered = self.groups.join(&self.id, self.final_generation, join, self.next, self.now);
        self.note(answered);
        self.next
    }

    fn pass(&mut self, ms: Millis) {
        self.now += ms;
        while self.groups.next_deadline().is_some_and(|at| at <= self.now) {
            let answered = self.groups.expire(self.now);
            self.note(answered);
        }
    }

    fn joined(&self, caller: u32) -> Joined {
        match self.answers.get(&caller) {
            Some(Ok(Answer::Joined(joined))) => joined.clone(),
            other => panic!("{caller}: {other:?}"),
        }
    }

    fn sync(&mut self, joined: &Joined) -> u32 {
        let of =
            |member: &JoinedMember| (member.member.clone(), Bytes::from(member.member.clone()));
        let assignments = joined.members.iter().map(of).collect();
        let sync = Sync { member: sender(joined), protocol: (None, None), assignments };
        self.next += 1;
        let answered = self.groups.sync(&self.id, sync, self.next, self.now);
        self.note(answered);
        self.next
    }

    fn beat(&mut self, joined: &Joined) -> Result<(), ClassicError> {
        self.groups.heartbeat(&self.id, &sender(joined), self.now)
    }

    /// Two members of one stable generation.
    fn two() -> (Self, Joined, Joined) {
        let mut world = Self::new();
        let callers = [world.join(join("", "a")), world.join(join("", "b"))];
        assert!(world.answers.is_empty(), "more may come");
        world.pass(1_000);
        let [a, b] = callers.map(|caller| world.joined(caller));
        let syncs = [world.sync(&b), world.sync(&a)];
        for (caller, member) in syncs.into_iter().zip(["b", "a"]) {
            let Some(Ok(Answer::Synced(synced))) = world.answers.get(&caller) else { panic!() };
            assert_eq!((&*synced.assignment, &*synced.protocol), (member.as_bytes(), "range"));
        }
        (world, a, b)
    }
}

fn sender(joined: &Joined) -> Member {
    Member { id: joined.member.clone(), instance_id: None, generation: joined.generation }
}

#[test]
fn the_first_member_assigns_and_all_are_told() {
    let (mut world, a, b) = World::two();
    assert_eq!((a.generation, &*a.leader, a.members.len(), b.members.len()), (1, "a", 2, 0));
    assert_eq!((world.beat(&a), world.beat(&b)), (Ok(()), Ok(())));
    assert_eq!(world.groups.commits(&world.id, &sender(&b), false, world.now), Ok(()));
}

#[test]
fn a_newcomer_has_everybody_join_again() {
    let (mut world, a, b) = World::two();
    let c = world.join(join("", "c"));
    assert_eq!(world.beat(&a), Err(ClassicError::RebalanceInProgress));
    assert_eq!(
        world.groups.commits(&world.id, &sender(&a), false, world.now),
        Ok(()),
        "before it joins"
    );
    let again = [world.join(join("a", "-")), world.join(join("b", "-"))];
    let all = [again[0], again[1], c].map(|caller| world.joined(caller));
    assert!(all.iter().all(|joined| joined.generation == 2 && joined.leader == "a"));
    assert_eq!(world.beat(&b), Err(ClassicError::IllegalGeneration));
    let late = world.groups.commits(&world.id, &sender(&all[1]), false, world.now);
    assert_eq!(late, Err(ClassicError::RebalanceInProgress), "nothing is assigned yet");
    assert_eq!(world.groups.commits(&world.id, &sender(&all[1]), true, world.now), Ok(()));
}

#[test]
fn who_does_not_join_again_is_put_out() {
    let (mut world, a, b) = World::two();
    let c = world.join(join("", "c"));
    let a = world.join(join(&a.member, "-"));
    world.pass(Millis::from(SESSION_MS) - 1);
    assert!(!world.answers.contains_key(&c), "b may still come");
    world.pass(1);
    assert_eq!((world.joined(a).members.len(), world.joined(c).generation), (2, 2));
    assert_eq!(world.beat(&b), Err(ClassicError::UnknownMember));
}

#[test]
fn a_silent_member_is_replaced_and_one_that_leaves_at_once() {
    let (mut world, a, b) = World::two();
    for _ in 0..3 {
        world.pass(4_000);
        let _ = world.beat(&a);
    }
    assert_eq!(world.beat(&a), Err(ClassicError::RebalanceInProgress), "b is gone");
    let again = world.join(join("a", "-"));
    let a = world.joined(again);
    assert_eq!((a.members.len(), world.beat(&b)), (1, Err(ClassicError::UnknownMember)));
    let leaves = [Leave { member: "a".to_owned(), instance_id: None }];
    let (left, answered) = world.groups.leave(&world.id, &leaves, world.now);
    assert_eq!((left, answered.len()), (vec![Ok(())], 0));
    assert_eq!((world.groups.members(&world.id), world.groups.next_deadline()), (0, None));
}

/// Its answer may be lost, so nobody waits for it before it joins again under its id.
#[test]
fn an_id_that_was_given_out_holds_nobody_up() {
    let (mut world, ..) = World::two();
    let first = world.join(Join { knows_required_id: true, ..join("", "c") });
    let wanted = Err(ClassicError::MemberIdRequired("c".to_owned()));
    assert_eq!(world.answers.get(&first), Some(&wanted));
    assert_eq!(world.groups.members(&world.id), 2);
    world.join(Join { knows_required_id: true, ..join("c", "-") });
    assert_eq!(world.groups.members(&world.id), 3);
    let stranger = world.join(join("nobody", "-"));
    assert_eq!(world.answers.get(&stranger), Some(&Err(ClassicError::UnknownMember)));
}

#[test]
fn a_static_member_comes_back_without_a_rebalance_and_its_former_self_is_fenced() {
    let mut world = World::new();
    let named = |member, new| Join { instance_id: Some("i".to_owned()), ..join(member, new) };
    let first = world.join(named("", "a"));
    world.pass(1_000);
    let before = world.joined(first);
    world.sync(&before);
    let again = world.join(named("", "b"));
    let after = world.joined(again);
    assert_eq!((after.generation, &*after.leader, after.skip_assignment), (1, "b", true));
    let former = Member { instance_id: Some("i".to_owned()), ..sender(&before) };
    let fenced = world.groups.heartbeat(&world.id, &former, world.now);
    assert_eq!(fenced, Err(ClassicError::FencedInstance));
    let synced = world.sync(&after);
    let Some(Ok(Answer::Synced(synced))) = world.answers.get(&synced) else { panic!() };
    assert_eq!(&*synced.assignment, b"a", "as before");
}

#[test]
fn protocols_have_to_fit() {
    let (mut world, ..) = World::two();
    let refused = |world: &mut World, join: Join| {
        let caller = world.join(join);
        world.answers.remove(&caller).expect("at once").expect_err("refused")
    };
    let other = Join { protocols: vec![protocol("mine")], ..join("", "c") };
    assert_eq!(refused(&mut world, other), ClassicError::InconsistentProtocol);
    let other = Join { protocol_type: "connect".to_owned(), ..join("", "c") };
    assert_eq!(refused(&mut world, other), ClassicError::InconsistentProtocol);
    let other = Join { session_timeout_ms: 0, ..join("", "c") };
    assert_eq!(refused(&mut world, other), ClassicError::InvalidSessionTimeout(0));
}

/// Groups cost nothing to name, so the bound is of all together.
#[test]
fn what_members_say_has_room_in_all_groups_together() {
    let mut world = World::new();
    let metadata = Bytes::from(vec![0; super::requests::MAX_JOIN_BYTES - 4096]);
    let large = Protocol { name: "range".to_owned(), metadata };
    let refused = (0..34).filter(|n| {
        world.id = format!("g{n}").into();
        let caller = world.join(Join { protocols: vec![large.clone()], ..join("", "a") });
        world.answers.get(&caller) == Some(&Err(ClassicError::Full))
    });
    assert_eq!(refused.collect::<Vec<_>>(), [32, 33]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    /// Whatever members do, each request is answered once, none waits for ever, and there is one
    /// leader to each generation.
    #[test]
    fn nobody_waits_for_ever(
        steps in proptest::collection::vec((0..7_u8, 0..5_u8, 0..8_000_u64), 1..60),
    ) {
        let mut world = World::new();
        let mut last: BTreeMap<u8, Joined> = BTreeMap::new();
        let mut joining: BTreeMap<u8, u32> = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        for (what, who, ms) in steps {
            let name = format!("m{who}");
            match what {
                0 | 1 => {
                    let known = last.contains_key(&who);
                    let caller = world.join(join(if known { &name } else { "" }, &name));
                    joining.insert(who, caller);
                    waiting.insert(caller);
                }
                2 => if let Some(joined) = last.get(&who).cloned() {
                    waiting.insert(world.sync(&joined));
                },
                3 => if let Some(joined) = last.get(&who).cloned() {
                    let _ = world.beat(&joined);
                },
                4 => {
                    let leave = [Leave { member: name, instance_id: None }];
                    let (_, answered) = world.groups.leave(&world.id, &leave, world.now);
                    world.note(answered);
                    last.remove(&who);
                }
                5 => {
                    let mut before = world.groups.describe_all();
                    for (_, group) in before.iter_mut().filter(|(_, g)| g.state != State::Stable) {
                        group.members.iter_mut().for_each(|member| member.assignment.clear());
                    }
                    world.fail_over();
                    prop_assert_eq!(world.groups.describe_all(), before);
                    waiting.clear();
                }
                _ => world.pass(ms),
            }
            for (who, caller) in &joining {
                match world.answers.get(caller) {
                    Some(Ok(Answer::Joined(joined))) => { last.insert(*who, joined.clone()); }
                    Some(_) => { last.remove(who); }
                    None => {}
                }
            }
            let mut leaders = BTreeMap::new();
            for joined in last.values() {
                let leader = leaders.entry(joined.generation).or_insert(&joined.leader);
                prop_assert_eq!(*leader, &joined.leader);
            }
        }
        world.pass(2 * Millis::from(REBALANCE_MS + SESSION_MS));
        // What is left is a join that was sent again by the same member before it was answered.
        let open = waiting.iter().filter(|caller| !world.answers.contains_key(caller));
        let latest: BTreeSet<u32> = joining.values().copied().collect();
        let open: Vec<_> = open.filter(|caller| latest.contains(caller)).collect();
        prop_assert!(open.is_empty(), "{:?}", open);
    }
}
