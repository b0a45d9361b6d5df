//! Failures of other systems, each written out as a plan. What a plan waits for must happen,
//! or the run is bad: a scenario that never came about shows nothing. Pure.
//!
//! Meanwhile the load writes and reads as always, and the checker judges. The numbers in the
//! names only order them.

use super::interruption::{Coordinator, Interruption, Outage};
use super::network::Resolver;
use super::plan::{Extras, Fault, Window};
use super::story::{Op, Sign, Step, Story, Who};
use crate::kafka_workload::Phase;
use std::time::Duration;

/// Longest wait for any state, in milliseconds. Elections, returns to an ISR and moves take
/// some hundreds.
const SOON: u64 = 20_000;

/// A plan with a name.
#[derive(Debug)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// Nodes at the beginning.
    pub nodes: u64,
    /// How many milliseconds a follower may lag before it leaves the ISR.
    pub lag_ms: u64,
    /// The partition whose nodes are hurt: 1 and 2 have idempotent writers.
    pub partition: u32,
    /// What clients do beside writing and reading.
    pub extras: Extras,
    steps: fn() -> Vec<Step>,
}

const TRANSACTIONS: Extras = Extras { moves_money: true, ..Extras::NONE };
const JOBS: Extras = Extras { shares_jobs: true, ..Extras::NONE };

/// All scenarios.
pub const SCENARIOS: &[Scenario] = &[
    scenario("01_leader_alone_is_isolated_and_killed", 5, 400, alone_and_killed),
    scenario("02_last_in_sync_loses_power", 5, 400, alone_and_loses_power),
    scenario("03_one_loses_its_unsynced_tail", 3, 10_000, one_loses_its_tail),
    scenario("04_all_lose_power_staggered", 3, 10_000, all_staggered),
    scenario("05_fast_elections", 5, 1_500, fast_elections),
    scenario("06_restart_then_election", 4, 1_500, restart_then_election),
    scenario("07_isr_grows_then_election", 4, 400, isr_grows_then_election),
    scenario("08_late_alter_partition", 5, 400, late_alter_partition),
    scenario("09_follower_rebooted_while_heard", 3, 1_500, rebooted_follower),
    scenario("10_removed_and_added", 4, 1_500, removed_and_added),
    scenario("11_stopped_while_isr_grows", 4, 1_500, stopped_while_isr_grows),
    scenario("16_topic_deleted_and_created_anew", 3, 1_500, deleted_and_created),
    Scenario {
        extras: TRANSACTIONS,
        ..scenario("22_elections_in_transactions", 3, 1_500, each_is_killed)
    },
    Scenario {
        extras: JOBS,
        ..scenario("elections_while_jobs_are_shared", 3, 1_500, each_is_killed)
    },
    Scenario {
        partition: 2,
        ..scenario("24_answers_to_idempotent_writers_are_lost", 3, 1_500, answers_are_lost)
    },
    Scenario {
        extras: TRANSACTIONS,
        ..scenario("25_followers_lag_and_lead", 3, 1_500, followers_lag_and_lead)
    },
    scenario("26_mixed_acks", 3, 1_500, mixed_acks),
    scenario("no_names_for_an_election", 3, 1_500, no_names),
    scenario("slow_names_for_an_election", 3, 1_500, slow_names),
    scenario("slow_links_for_an_election", 3, 1_500, slow_links),
    scenario("full_disks_at_snapshots", 3, 1_500, full_disks),
    scenario("a_metadata_log_comes_back_shorter", 3, 1_500, shorter_log),
    scenario("a_restored_and_a_lagging_voter_return_first", 3, 1_500, restored_and_lagging_voter),
    scenario("a_leaders_clock_passes_the_retention_time", 3, 1_500, clock_passes_retention),
    Scenario {
        extras: Extras { kafka_clients: true, ..Extras::NONE },
        ..scenario("end_txn_arrives_in_the_next_transaction", 3, 1_500, late_end_txn)
    },
    scenario("28_no_fault", 3, 1_500, || vec![Step::For(5_000)]),
];

const fn scenario(
    name: &'static str,
    nodes: u64,
    lag_ms: u64,
    steps: fn() -> Vec<Step>,
) -> Scenario {
    Scenario { name, nodes, lag_ms, partition: 0, extras: Extras::NONE, steps }
}

impl Scenario {
    /// Finds a scenario by name.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        SCENARIOS.iter().find(|scenario| scenario.name == name)
    }

    /// Its only window.
    #[must_use]
    pub fn plan(&self) -> Vec<Window> {
        // While a partition is being created, its ISR may still grow.
        let mut steps = vec![Step::Await(Sign::Whole, SOON)];
        steps.extend((self.steps)());
        let story = Story { name: self.name, partition: self.partition, steps };
        vec![Window { fault: Fault::Story(story), lasts: Duration::from_millis(500) }]
    }
}

/// The followers lose their leader, until it is alone in the ISR.
fn leader_is_left_alone() -> Vec<Step> {
    vec![
        Step::SetApart,
        Step::Cut(Who::Leader, Who::First),
        Step::Cut(Who::Leader, Who::Second),
        Step::Await(Sign::Alone, SOON),
        Step::For(200),
    ]
}

/// A round trip takes longer than a Raft heartbeat interval and the shortest election timeout.
fn slow_links() -> Vec<Step> {
    vec![
        Step::Slow(Who::Leader, Who::First, 100),
        Step::Slow(Who::Leader, Who::Second, 100),
        Step::Slow(Who::First, Who::Second, 100),
        Step::Kill(Who::Controller),
        Step::Await(Sign::Out(Who::Hit), SOON),
        Step::Start(Who::Hit),
        Step::Await(Sign::Whole, SOON),
    ]
}

fn alone_and_killed() -> Vec<Step> {
    let mut steps = leader_is_left_alone();
    steps.extend([
        Step::Isolate(Who::Leader),
        Step::For(300),
        Step::Kill(Who::Leader),
        Step::Join,
        // A follower that left last is eligible, and has all committed records.
        Step::Await(Sign::Moved, SOON),
        Step::Await(Sign::Acknowledged, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::In(Who::Leader), SOON),
    ]);
    steps
}

fn alone_and_loses_power() -> Vec<Step> {
    let mut steps = leader_is_left_alone();
    steps.extend([
        Step::PowerLoss(Who::Leader, 1),
        Step::Join,
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::In(Who::Leader), SOON),
    ]);
    steps
}

fn one_loses_its_tail() -> Vec<Step> {
    vec![
        Step::SlowDisks(300),
        Step::Await(Sign::Acknowledged, SOON),
        Step::PowerLoss(Who::First, 1),
        Step::Start(Who::First),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Await(Sign::Acknowledged, SOON),
        Step::PowerLoss(Who::Leader, 2),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::In(Who::Leader), SOON),
    ]
}

fn all_staggered() -> Vec<Step> {
    vec![
        Step::Await(Sign::Acknowledged, SOON),
        Step::PowerLoss(Who::First, 1),
        Step::For(150),
        Step::PowerLoss(Who::Leader, 2),
        Step::For(150),
        Step::PowerLoss(Who::Second, 3),
        Step::For(150),
        Step::Start(Who::First),
        Step::For(100),
        Step::Start(Who::Leader),
        Step::For(400),
        Step::Start(Who::Second),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

fn fast_elections() -> Vec<Step> {
    let mut steps = Vec::new();
    for _ in 0..4 {
        steps.extend([
            Step::Kill(Who::NewLeader),
            Step::Await(Sign::Moved, SOON),
            Step::Start(Who::Hit),
            Step::Isolate(Who::NewLeader),
            Step::Await(Sign::Moved, SOON),
            Step::Start(Who::Hit),
        ]);
    }
    steps.push(Step::Await(Sign::Acknowledged, SOON));
    steps
}

fn restart_then_election() -> Vec<Step> {
    vec![
        Step::Kill(Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Start(Who::First),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Slow(Who::Leader, Who::First, 100),
        Step::Await(Sign::Acknowledged, SOON),
        Step::Kill(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Kill(Who::NewLeader),
        Step::Start(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

fn isr_grows_then_election() -> Vec<Step> {
    vec![
        // The leader has to reach the controller, to take the first follower out of the ISR.
        Step::SetApart,
        Step::Cut(Who::Leader, Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Kill(Who::Leader),
        Step::Join,
        // The new leader's high watermark is lower than the old one's.
        Step::Await(Sign::Moved, SOON),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Kill(Who::NewLeader),
        Step::Start(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

fn late_alter_partition() -> Vec<Step> {
    vec![
        Step::SetApart,
        Step::Kill(Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Slow(Who::Leader, Who::Controller, 600),
        Step::Start(Who::First),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Cut(Who::Leader, Who::First),
        Step::For(300),
        Step::Kill(Who::Leader),
        Step::Pause(Who::Second),
        Step::For(1_500),
        Step::GoOn,
        Step::Start(Who::Leader),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

fn rebooted_follower() -> Vec<Step> {
    let mut steps = vec![Step::Slow(Who::Leader, Who::First, 150)];
    for seed in 0..3 {
        // Requests and acknowledgements of its earlier process are still in transit.
        steps.extend([
            Step::Await(Sign::Acknowledged, SOON),
            Step::PowerLoss(Who::First, seed),
            Step::Start(Who::First),
            Step::For(700),
        ]);
    }
    steps.extend([
        Step::Await(Sign::In(Who::First), SOON),
        Step::Kill(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::Acknowledged, SOON),
    ]);
    steps
}

fn removed_and_added() -> Vec<Step> {
    vec![
        // It learns of both changes at once, when it resumes.
        Step::Pause(Who::First),
        Step::Operate(Op::Move([Who::Leader, Who::Second, Who::Other])),
        Step::Operate(Op::Move([Who::Leader, Who::Second, Who::First])),
        Step::GoOn,
        Step::Await(Sign::In(Who::First), SOON),
        Step::Kill(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

fn stopped_while_isr_grows() -> Vec<Step> {
    vec![
        Step::Kill(Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Start(Who::First),
        Step::For(150),
        Step::Stop(Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Await(Sign::Acknowledged, SOON),
        Step::Start(Who::First),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Stop(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::Await(Sign::In(Who::Leader), SOON),
    ]
}

fn deleted_and_created() -> Vec<Step> {
    vec![
        Step::Operate(Op::Create("again")),
        Step::Operate(Op::Whole("again")),
        Step::Kill(Who::First),
        Step::Await(Sign::Out(Who::First), SOON),
        Step::Operate(Op::Delete("again")),
        Step::Operate(Op::Create("again")),
        Step::Start(Who::First),
        Step::Operate(Op::Whole("again")),
    ]
}

/// And with each node coordinators, and leaders of what clients write and read.
fn each_is_killed() -> Vec<Step> {
    let kill = |who| {
        [
            Step::Kill(who),
            Step::For(1_500),
            Step::Await(Sign::Acknowledged, SOON),
            Step::Start(who),
            Step::Await(Sign::In(who), SOON),
        ]
    };
    [Who::First, Who::Leader, Who::Second].into_iter().flat_map(kill).collect()
}

/// For less than a delivery may take, then for longer; then the leader is gone, which has taken
/// batches that it has not answered.
fn answers_are_lost() -> Vec<Step> {
    let strand = |ms| {
        let steps = [Step::Strand(Who::NewLeader), Step::For(ms), Step::Join];
        steps.into_iter().chain([Step::Await(Sign::Acknowledged, SOON)])
    };
    let mut steps: Vec<_> = strand(1_000).chain(strand(6_000)).collect();
    for _ in 0..2 {
        steps.extend([
            Step::Strand(Who::NewLeader),
            Step::For(200),
            Step::Kill(Who::NewLeader),
            Step::Join,
            Step::Await(Sign::Moved, SOON),
            Step::Await(Sign::Acknowledged, SOON),
            Step::Start(Who::Hit),
            Step::Await(Sign::In(Who::Hit), SOON),
        ]);
    }
    steps
}

/// A follower hears of everything late, which of markers too, and then has to lead.
fn followers_lag_and_lead() -> Vec<Step> {
    let mut steps = Vec::new();
    for (leader, follower) in [(Who::Leader, Who::First), (Who::First, Who::Second)] {
        steps.extend([
            Step::Slow(leader, follower, 100),
            Step::For(1_000),
            Step::Await(Sign::Acknowledged, SOON),
            Step::Kill(leader),
            Step::For(1_000),
            Step::Await(Sign::Acknowledged, SOON),
            Step::Start(leader),
            Step::Await(Sign::In(leader), SOON),
        ]);
    }
    steps
}

fn mixed_acks() -> Vec<Step> {
    vec![
        Step::Isolate(Who::Leader),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Leader),
        Step::For(500),
        Step::PowerLoss(Who::NewLeader, 1),
        Step::Await(Sign::Moved, SOON),
        Step::Start(Who::Hit),
        Step::For(1_000),
        Step::PowerLossOfAll(2),
        Step::Start(Who::Leader),
        Step::Start(Who::First),
        Step::Start(Who::Second),
        Step::Await(Sign::Acknowledged, SOON),
    ]
}

/// The leader of the quorum is killed, and names cannot be resolved. The other nodes had no
/// reason yet to connect to each other.
fn election_without(names: Resolver) -> Vec<Step> {
    vec![
        Step::Names(names),
        Step::Kill(Who::Controller),
        Step::For(3_000),
        Step::Operate(Op::Create("decided")),
        Step::Names(Resolver::Quick),
        Step::Start(Who::Hit),
        Step::Operate(Op::Whole("decided")),
    ]
}

fn no_names() -> Vec<Step> {
    election_without(Resolver::Dead)
}

fn slow_names() -> Vec<Step> {
    election_without(Resolver::Slow(700))
}

/// All nodes take a snapshot at the same entry, and none has space for it or for the logs of the
/// topics that come and go; then their disks are full.
fn full_disks() -> Vec<Step> {
    const NAMES: [&str; 16] =
        ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p"];
    let decisions = |names: &'static [&str]| {
        names
            .iter()
            .flat_map(|name| [Step::Operate(Op::Create(name)), Step::Operate(Op::Delete(name))])
    };
    let all = [Who::Leader, Who::First, Who::Second];
    let mut steps = all.map(Step::FillUp).to_vec();
    steps.extend(decisions(&NAMES));
    steps.extend(all.map(Step::Fill));
    steps.extend([Step::For(3_000), Step::MakeRoom]);
    steps.extend(decisions(&NAMES));
    steps.push(Step::Await(Sign::Acknowledged, SOON));
    steps
}

/// A disk loses synced data. Its node gets it from the others, and is needed for the next
/// majority.
fn shorter_log() -> Vec<Step> {
    vec![
        Step::Operate(Op::Create("before")),
        Step::SetApart,
        Step::CutLog(Who::First, 900),
        Step::Start(Who::First),
        Step::Await(Sign::In(Who::First), SOON),
        Step::Kill(Who::Second),
        Step::Operate(Op::Create("after")),
        Step::Start(Who::Second),
        Step::Operate(Op::Whole("after")),
    ]
}

/// The two form a majority that lacks a committed topic, so they must wait for the third voter.
fn restored_and_lagging_voter() -> Vec<Step> {
    vec![
        Step::Kill(Who::Second),
        Step::CopyDisk(Who::First),
        Step::Operate(Op::Create("committed")),
        Step::Kill(Who::Leader),
        Step::RestoreDisk(Who::First),
        Step::Start(Who::First),
        Step::Start(Who::Second),
        Step::For(2_500),
        Step::Start(Who::Leader),
        Step::Operate(Op::Whole("committed")),
    ]
}

fn clock_passes_retention() -> Vec<Step> {
    vec![
        Step::Await(Sign::Acknowledged, SOON),
        Step::For(1_000),
        Step::ClockAhead(Who::Leader, 30),
        Step::For(4_000),
    ]
}

/// KAFKA-17754: a former coordinator reads an abandoned EndTxn while the next transaction is open.
/// Executing it shows only if the two end differently, so the outage is repeated.
fn late_end_txn() -> Vec<Step> {
    let round = |outage| {
        let interruption = Interruption {
            processor: 0,
            coordinator: Coordinator::Transaction,
            outage,
            latency_ms: 5,
            from: Phase::OffsetsSent,
            until: Phase::HalfWritten,
        };
        [Step::Interrupt(interruption), Step::Await(Sign::Whole, SOON)]
    };
    [round(Outage::Pause), round(Outage::Isolate)].concat().repeat(6)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_has_a_name_of_its_own_and_waits_for_something() {
        let names: BTreeSet<_> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
        assert_eq!(names.len(), SCENARIOS.len());
        for scenario in SCENARIOS {
            assert!(Scenario::find(scenario.name).is_some());
            let waits = |step: &Step| matches!(step, Step::Await(..) | Step::Operate(_));
            let steps = (scenario.steps)();
            assert!(scenario.name == "28_no_fault" || steps.iter().any(waits), "{}", scenario.name);
        }
    }
}
