//! Stories: faults of several steps that hurt the nodes of one partition, in an order in which
//! other systems lost data. Pure.
//!
//! A plan's single faults rarely produce these situations: a node is lost in the very moment
//! in which another one has not yet learned of a decision, twice in a row, with disks that
//! lag. The roles are cast when the story begins (leader, first and second follower,
//! controller). Times come from the seed; where a fixed time would miss, a step waits for what
//! a client can see, such as an acknowledged record or a follower that is back in the ISR.

use super::interruption::Interruption;
use super::network::Resolver;
use rand::RngExt;
use rand::rngs::StdRng;
use std::fmt;

/// The target of a step. The first four are those of the time when the story began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// The partition's leader.
    Leader,
    /// Its first follower.
    First,
    /// Its second follower.
    Second,
    /// The active controller.
    Controller,
    /// The current leader.
    NewLeader,
    /// The node that was hit last.
    Hit,
    /// A node without a replica of it.
    Other,
}

/// What a step can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// A writer of the partition gets an acknowledgement.
    Acknowledged,
    /// The leader is alone in the ISR.
    Alone,
    /// There is a leader, and it is not the node that was hit last.
    Moved,
    /// This node is not in the ISR.
    Out(Who),
    /// This node is in the ISR.
    In(Who),
    /// All replicas are in the ISR.
    Whole,
}

/// A request of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// Moves the partition to these replicas.
    Move([Who; 3]),
    /// Creates a topic of three replicas.
    Create(&'static str),
    /// Deletes it.
    Delete(&'static str),
    /// Waits until all its replicas are in sync.
    Whole(&'static str),
}

/// A step of a story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The process is killed.
    Kill(Who),
    /// It stops gracefully.
    Stop(Who),
    /// The process is killed, and unsynced data is lost.
    PowerLoss(Who, u64),
    /// The same for all nodes at once.
    PowerLossOfAll(u64),
    /// The process is started again, however it ended.
    Start(Who),
    /// It is paused.
    Pause(Who),
    /// The paused node resumes.
    GoOn,
    /// No messages between the two.
    Cut(Who, Who),
    /// No messages from or to the node.
    Isolate(Who),
    /// No messages between clients and the node.
    Strand(Who),
    /// Undoes all cuts between two nodes, and between clients and a node. An isolated node stays
    /// isolated.
    Join,
    /// Each message between the two takes so many milliseconds.
    Slow(Who, Who, u64),
    /// Every write and sync of any node may take so many milliseconds.
    SlowDisks(u64),
    /// Sets how names of hosts are resolved.
    Names(Resolver),
    /// Its disk has room for short writes, but not for a new log or a snapshot of the metadata.
    FillUp(Who),
    /// Its disk is full.
    Fill(Who),
    /// All disks have room again.
    MakeRoom,
    /// The process is killed, and its metadata log loses so many synced bytes at the end.
    CutLog(Who, u64),
    /// Copies its files, as a snapshot of its disk would.
    CopyDisk(Who),
    /// The process is killed, and its files return to that copy.
    RestoreDisk(Who),
    /// Advances the node's wall clock by this number of days until the window ends.
    ClockAhead(Who, i64),
    /// A Kafka client's coordinator fails during one transaction, and returns during the next.
    Interrupt(Interruption),
    /// So many milliseconds pass.
    For(u64),
    /// Waits for a sign, or for so many milliseconds.
    Until(Sign, u64),
    /// The same, but the run is bad if the sign is not seen.
    Await(Sign, u64),
    /// An operator's request, which must succeed.
    Operate(Op),
    /// Moves the partition to followers of which none is the active controller, so that a
    /// leader that is cut off from them still reaches the controller.
    SetApart,
}

/// What happens to the nodes of a partition, step by step.
#[derive(Clone, PartialEq, Eq)]
pub struct Story {
    /// Its name in the history.
    pub name: &'static str,
    pub partition: u32,
    /// In order. What is wrong after the last step stays so until the window ends.
    pub steps: Vec<Step>,
}

impl fmt::Debug for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (partition {}): {:?}", self.name, self.partition, self.steps)
    }
}

/// Number of kinds of stories.
pub(super) const KINDS: usize = 6;

/// Draws a story.
pub(super) fn story(rng: &mut StdRng, partition: u32) -> Story {
    let (name, steps) = match rng.random_range(0..KINDS) {
        0 => ("alone, then gone", alone_then_gone(rng)),
        1 => ("joins unheard", join_unheard(rng)),
        2 => ("leaves unheard", leave_unheard(rng)),
        3 => ("leaders in a row", leaders_in_a_row(rng)),
        4 => ("followers lose what was not synced", followers_lose(rng)),
        _ => ("all lose power, the leader is back first", leader_is_back_first(rng)),
    };
    Story { name, partition, steps }
}

/// One of the ways in which a node can be lost.
fn gone(rng: &mut StdRng, who: Who) -> Step {
    match rng.random_range(0..5) {
        0..2 => Step::Kill(who),
        2..4 => Step::PowerLoss(who, rng.random()),
        _ => Step::Isolate(who),
    }
}

/// The followers are cut off until the leader is alone in its ISR; then it is lost.
fn alone_then_gone(rng: &mut StdRng) -> Vec<Step> {
    vec![
        Step::Cut(Who::Leader, Who::First),
        Step::Cut(Who::Leader, Who::Second),
        Step::Until(Sign::Alone, 2_000),
        Step::For(rng.random_range(0..300)),
        Step::Join,
        gone(rng, Who::Leader),
    ]
}

/// A follower returns. Its leader learns late, or never, that it is in the ISR again, loses
/// contact with it, and is lost. The other follower is paused, so that the first one becomes
/// the leader.
fn join_unheard(rng: &mut StdRng) -> Vec<Step> {
    let mut steps = vec![
        Step::Kill(Who::First),
        Step::Until(Sign::Out(Who::First), 2_000),
        Step::Slow(Who::Leader, Who::Controller, rng.random_range(100..800)),
        Step::Start(Who::First),
        Step::Until(Sign::In(Who::First), 3_000),
        Step::Cut(Who::Leader, Who::First),
        Step::For(rng.random_range(20..400)),
        gone(rng, Who::Leader),
    ];
    if rng.random_ratio(2, 3) {
        steps.push(Step::Pause(Who::Second));
    }
    steps.push(Step::For(rng.random_range(300..1_500)));
    steps.extend([Step::GoOn, Step::Start(Who::Leader)]);
    steps
}

/// A follower is cut off from its leader for so long that it should leave the ISR, and the
/// leader from the controller, which has to agree. Then the leader is lost.
fn leave_unheard(rng: &mut StdRng) -> Vec<Step> {
    let mut steps =
        vec![Step::Cut(Who::Leader, Who::First), Step::Cut(Who::Leader, Who::Controller)];
    steps.push(Step::For(rng.random_range(300..1_800)));
    steps.push(gone(rng, Who::Leader));
    if rng.random_bool(0.5) {
        steps.push(Step::Pause(Who::Second));
    }
    steps.push(Step::For(rng.random_range(300..1_500)));
    steps.extend([Step::GoOn, Step::Start(Who::Leader)]);
    steps
}

/// One follower has an old high watermark, the other lacks records that the first has. The
/// leader is lost, and then the next leader too, before they agree again.
fn leaders_in_a_row(rng: &mut StdRng) -> Vec<Step> {
    let late = rng.random_range(20..250);
    vec![
        Step::Slow(Who::Leader, Who::First, late),
        Step::For(3 * late),
        Step::Cut(Who::Leader, Who::Second),
        Step::For(rng.random_range(late..=4 * late)),
        gone(rng, Who::Leader),
        Step::Slow(Who::First, Who::Second, rng.random_range(20..300)),
        Step::Until(Sign::Moved, 2_000),
        Step::For(rng.random_range(0..600)),
        gone(rng, Who::NewLeader),
        Step::Join,
        Step::Start(Who::Leader),
        Step::For(rng.random_range(300..1_500)),
    ]
}

/// With slow disks: the leader is lost after an acknowledgement, then its followers lose power
/// before their disks have caught up.
fn followers_lose(rng: &mut StdRng) -> Vec<Step> {
    vec![
        Step::SlowDisks(rng.random_range(100..2_000)),
        Step::For(rng.random_range(0..500)),
        Step::Until(Sign::Acknowledged, 3_000),
        gone(rng, Who::Leader),
        Step::For(rng.random_range(0..600)),
        Step::PowerLoss(Who::First, rng.random()),
        Step::PowerLoss(Who::Second, rng.random()),
        Step::SlowDisks(20),
        Step::For(rng.random_range(0..300)),
        Step::Start(Who::First),
        Step::Start(Who::Second),
        Step::For(rng.random_range(300..2_000)),
    ]
}

/// With slow disks all nodes lose power after an acknowledgement, and the leader returns
/// first.
fn leader_is_back_first(rng: &mut StdRng) -> Vec<Step> {
    vec![
        Step::SlowDisks(rng.random_range(100..2_000)),
        Step::For(rng.random_range(0..500)),
        Step::Until(Sign::Acknowledged, 3_000),
        Step::PowerLossOfAll(rng.random()),
        Step::SlowDisks(20),
        Step::Start(Who::Leader),
        Step::For(rng.random_range(0..500)),
        Step::Start(if rng.random_bool(0.5) { Who::First } else { Who::Second }),
        Step::For(rng.random_range(300..1_500)),
    ]
}
