//! Carries out the steps of a story (`story`).

use super::cluster::{Cluster, LATENCY, name};
use super::faults::{Stage, Undo};
use super::operator::Request;
use super::storage::DAY_MS;
use super::story::{Op, Sign, Step, Story, Who};
use super::{network, os, trace};
use crate::damage::Files;
use anyhow::Context as _;
use ottla_client::ClientError;
use ottla_commitlog::vfs::{Fault as DiskFault, FaultRule, Operation};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long an operator's request of a story may take.
const OPERATED_WITHIN: Duration = Duration::from_secs(30);

/// How long a story waits for a leader when it begins. There may be none, if earlier faults
/// left only replicas that must not lead.
const SEEN_WITHIN: Duration = Duration::from_secs(5);

/// The calls that fail after [`Step::FillUp`], by the end of their path.
const NEW_FILES: [(Operation, &str); 3] = [
    (Operation::Create, "metadata/snapshot.tmp"),
    (Operation::Write, "metadata/snapshot.tmp"),
    (Operation::Create, "00000000000000000000.log"),
];

/// The nodes of a partition, as they were when its story began.
struct Cast {
    partition: u32,
    leader: u64,
    followers: [Option<u64>; 2],
    controller: Option<u64>,
    other: Option<u64>,
    /// Acknowledged writes when the current wait began.
    acknowledged: u64,
    /// The node that was hit last; at first, the leader.
    hit: u64,
    /// From [`Step::CopyDisk`].
    disk_copy: Files,
}

impl Cast {
    fn of(partition: u32, nodes: &[u64], stage: &Stage<'_>) -> Option<Self> {
        let view = stage.view.lock();
        let roles = view.partitions.get(&partition)?;
        let leader = roles.leader?;
        let mut followers = roles.replicas.iter().copied().filter(|node| *node != leader);
        let followers = [followers.next(), followers.next()];
        let other = nodes.iter().copied().find(|node| !roles.replicas.contains(node));
        let (controller, acknowledged, hit) = (view.controller, 0, leader);
        let disk_copy = Files::new();
        Some(Self { partition, leader, followers, controller, other, acknowledged, hit, disk_copy })
    }

    fn is(&self, who: Who, stage: &Stage<'_>) -> Option<u64> {
        match who {
            Who::Leader => Some(self.leader),
            Who::First => self.followers[0],
            Who::Second => self.followers[1],
            Who::Controller => self.controller,
            Who::Hit => Some(self.hit),
            Who::Other => self.other,
            Who::NewLeader => {
                stage.view.lock().partitions.get(&self.partition).and_then(|roles| roles.leader)
            }
        }
    }

    fn sees(&self, sign: Sign, stage: &Stage<'_>) -> bool {
        if sign == Sign::Acknowledged {
            return stage.handle.acknowledged(self.partition) > self.acknowledged;
        }
        let node = match sign {
            Sign::Out(who) | Sign::In(who) => self.is(who, stage),
            _ => None,
        };
        let view = stage.view.lock();
        let Some(roles) = view.partitions.get(&self.partition) else { return false };
        match sign {
            Sign::Acknowledged => false,
            Sign::Moved => roles.leader.is_some_and(|leader| leader != self.hit),
            Sign::Alone => roles.isr == [self.leader],
            Sign::Whole => roles.isr.len() == roles.replicas.len(),
            Sign::Out(_) => node.is_some_and(|node| !roles.isr.contains(&node)),
            Sign::In(_) => node.is_some_and(|node| roles.isr.contains(&node)),
        }
    }
}

impl Cluster {
    /// Carries out a story. Returns how to undo what is still wrong afterwards.
    pub(super) fn tell(&mut self, story: &Story, stage: &Stage<'_>) -> anyhow::Result<Vec<Undo>> {
        let nodes = self.all();
        let cast = || Cast::of(story.partition, &nodes, stage);
        self.until(SEEN_WITHIN, || cast().is_some())?;
        let must = story.steps.iter().any(|step| matches!(step, Step::Await(..)));
        let Some(mut cast) = cast() else {
            anyhow::ensure!(!must, "nobody leads, as far as is seen");
            return Ok(vec![]);
        };
        stage.view.lock().attended = true;
        let mut left = Left::default();
        for step in &story.steps {
            trace::told(&format!("story: {step:?}"));
            if let Step::Until(sign, ms) | Step::Await(sign, ms) = *step {
                cast.acknowledged = stage.handle.acknowledged(cast.partition);
                let seen = self.until(Duration::from_millis(ms), || cast.sees(sign, stage))?;
                let must = matches!(step, Step::Await(..));
                anyhow::ensure!(seen || !must, "{sign:?} is not seen within {ms} ms");
            } else {
                self.play(*step, &mut cast, stage, &mut left)?;
            }
        }
        stage.view.lock().attended = false;
        let mut undo = vec![Undo::GoOn, Undo::DiskSpeed];
        undo.extend(left.cuts.into_iter().chain(left.isolated.into_iter().map(|(_, undo)| undo)));
        undo.extend(left.slow.into_iter().map(|(one, other)| Undo::LinkLatency(one, other)));
        undo.extend(left.skewed.into_iter().map(Undo::Clock));
        undo.extend(left.down.into_iter().map(Undo::Start));
        Ok(undo)
    }

    fn play(
        &mut self,
        step: Step,
        cast: &mut Cast,
        stage: &Stage<'_>,
        left: &mut Left,
    ) -> anyhow::Result<()> {
        let there = |who| cast.is(who, stage).filter(|node| self.nodes.contains_key(node));
        match step {
            Step::For(ms) => self.run_for(Duration::from_millis(ms))?,
            Step::SlowDisks(ms) => self.busy_us.store(ms * 1_000, Relaxed),
            Step::GoOn => self.go_on(),
            Step::Names(how) => network::resolve(how),
            Step::MakeRoom => self.nodes.values().for_each(|node| node.disk.files.heal()),
            Step::FillUp(who) | Step::Fill(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                let files = &self.nodes[&node].disk.files;
                match step {
                    Step::Fill(_) => files.fill(),
                    _ => NEW_FILES.into_iter().for_each(|(operation, path)| {
                        let path_ends_with = path.to_owned();
                        let (skip, times, fault) = (0, u64::MAX, DiskFault::Enospc);
                        files.fail(FaultRule { operation, path_ends_with, skip, times, fault });
                    }),
                }
            }
            Step::CutLog(who, bytes) => {
                let Some(node) = there(who) else { return Ok(()) };
                cast.hit = node;
                self.cut_metadata_log(node, bytes)?;
                left.down.push(node);
            }
            Step::CopyDisk(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                cast.disk_copy = self.files(node)?;
            }
            Step::RestoreDisk(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                self.hit(step, node, left)?;
                self.revert(node, &cast.disk_copy)?;
            }
            Step::ClockAhead(who, days) => {
                let Some(node) = there(who) else { return Ok(()) };
                os::set_skew(self.nodes[&node].added, days * DAY_MS);
                left.skewed.push(node);
            }
            Step::Join => left.cuts.drain(..).for_each(|undo| self.end(undo)),
            Step::PowerLossOfAll(seed) => {
                left.down.extend(self.all());
                self.lose_all_power(seed, 0)?;
            }
            Step::Cut(one, other) | Step::Slow(one, other, _) => {
                let (Some(one), Some(other)) = (there(one), there(other)) else { return Ok(()) };
                if one == other {
                    return Ok(());
                }
                match step {
                    Step::Slow(.., ms) => {
                        self.set_link_latency(one, other, Duration::from_millis(ms));
                        left.slow.push((one, other));
                    }
                    _ => left.cuts.extend(self.hold(&[one], &[name(other)])),
                }
            }
            Step::Strand(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                let clients: Vec<_> = self.clients().collect();
                left.cuts.extend(self.hold(&[node], &clients));
            }
            Step::Start(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                self.bring_back(node, left);
            }
            Step::Kill(who)
            | Step::Stop(who)
            | Step::PowerLoss(who, _)
            | Step::Pause(who)
            | Step::Isolate(who) => {
                let Some(node) = there(who) else { return Ok(()) };
                cast.hit = node;
                self.hit(step, node, left)?;
            }
            Step::Interrupt(interruption) => self.interrupt(interruption, stage)?,
            Step::SetApart => self.set_apart(cast, stage)?,
            Step::Operate(op) => self.operate(op, cast, stage)?,
            Step::Until(..) | Step::Await(..) => {}
        }
        Ok(())
    }

    fn operate(&mut self, op: Op, cast: &Cast, stage: &Stage<'_>) -> anyhow::Result<()> {
        let request = match op {
            Op::Create(name) => Request::Create(name),
            Op::Delete(name) => Request::Delete(name),
            Op::Whole(name) => Request::Whole(name),
            Op::Move(nodes) => {
                let nodes = nodes.into_iter().filter_map(|who| cast.is(who, stage)).collect();
                Request::Move(cast.partition, nodes)
            }
        };
        self.ask(request, stage)
    }

    /// Moves the partition to its leader and two nodes that are not the active controller.
    fn set_apart(&mut self, cast: &mut Cast, stage: &Stage<'_>) -> anyhow::Result<()> {
        let roles = |partition| stage.view.lock().partitions.get(&partition).cloned();
        let apart = |node: &u64| *node != cast.leader && Some(*node) != cast.controller;
        let (partition, nodes) = (cast.partition, self.all());
        let mut nodes = nodes.into_iter().filter(apart);
        cast.followers = [nodes.next(), nodes.next()];
        let wanted: Vec<_> =
            [Some(cast.leader)].into_iter().chain(cast.followers).flatten().collect();
        self.ask(Request::Move(partition, wanted.clone()), stage)?;
        let moved = self.until(OPERATED_WITHIN, || {
            roles(partition)
                .is_some_and(|now| now.replicas == wanted && now.isr.len() == wanted.len())
        })?;
        anyhow::ensure!(moved, "partition {partition} is not on {wanted:?} in {OPERATED_WITHIN:?}");
        Ok(())
    }

    /// Makes an operator's request, which must succeed.
    fn ask(&mut self, request: Request, stage: &Stage<'_>) -> anyhow::Result<()> {
        let asked = format!("{request:?}");
        let mut answer = stage.desk.ask(request);
        let done = |answer: &mut oneshot::Receiver<_>| answer.try_recv().ok();
        let late = self.elapsed() + OPERATED_WITHIN;
        loop {
            if let Some(outcome) = done(&mut answer) {
                let outcome: Result<(), ClientError> = outcome;
                return outcome.context(asked);
            }
            anyhow::ensure!(self.elapsed() < late, "{asked} is not done in {OPERATED_WITHIN:?}");
            anyhow::ensure!(!self.step()?, "the client ended before its time");
        }
    }

    fn hit(&mut self, step: Step, node: u64, left: &mut Left) -> anyhow::Result<()> {
        match step {
            Step::Stop(_) => self.stop_in_order(node),
            Step::PowerLoss(_, seed) => self.lose_power(node, seed),
            Step::Pause(_) => return self.pause(node),
            Step::Isolate(_) => {
                let undo = self.hold(&[node], &self.everybody_but(node));
                left.isolated.extend(undo.into_iter().map(|undo| (node, undo)));
                return Ok(());
            }
            _ => self.kill(node),
        }
        left.down.push(node);
        Ok(())
    }

    fn bring_back(&mut self, node: u64, left: &mut Left) {
        let back: Vec<_> = left.isolated.extract_if(.., |(who, _)| *who == node).collect();
        back.into_iter().for_each(|(_, undo)| self.end(undo));
        if left.down.contains(&node) {
            self.start(node);
        }
    }

    pub(super) fn set_link_latency(&self, one: u64, other: u64, latency: Duration) {
        self.sim.set_link_latency(name(one), name(other), latency);
    }

    pub(super) fn end_link_latency(&self, one: u64, other: u64) {
        self.set_link_latency(one, other, LATENCY.0);
        self.sim.set_link_max_message_latency(name(one), name(other), LATENCY.1);
    }

    /// Waits for a sign, or for so long. True if it was seen.
    pub(super) fn until(
        &mut self,
        most: Duration,
        seen: impl Fn() -> bool,
    ) -> anyhow::Result<bool> {
        let late = self.elapsed() + most;
        while !seen() {
            if self.elapsed() >= late {
                return Ok(false);
            }
            anyhow::ensure!(!self.step()?, "the client ended before its time");
        }
        Ok(true)
    }

    pub(super) fn everybody_but(&self, node: u64) -> Vec<String> {
        let others = self.nodes.keys().filter(|id| **id != node).map(|id| name(*id));
        others.chain(self.clients()).collect()
    }
}

/// What has to be undone.
#[derive(Default)]
struct Left {
    cuts: Vec<Undo>,
    isolated: Vec<(u64, Undo)>,
    slow: Vec<(u64, u64)>,
    skewed: Vec<u64>,
    down: Vec<u64>,
}
