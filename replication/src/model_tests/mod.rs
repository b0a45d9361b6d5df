//! Three replicas, the real controller, and everything that can go wrong between
//! them: messages lost, repeated and reordered, connections opened anew, metadata
//! late, syncs slow, machines that lose power and what they had not synced, and
//! files that are damaged while their node is down.
//!
//! One world (`world`, `happen`), one set of rules (`checks`), two explorers: chance,
//! here, and a model checker that tries everything within bounds (`exhaustive`).

mod checks;
mod disk;
mod exhaustive;
mod happen;
mod node;
mod said;
mod situations;
mod world;

use ottla_metadata::records::FeatureLevel;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use std::cell::Cell;
use world::World;

/// Histories tried at every run: a second or two.
const HISTORIES: u32 = 300;

/// Wait before a refused request is repeated, in milliseconds.
const RETRY_BACKOFF: u64 = 50;

/// Things that happen in one history, at most.
const EVENTS: usize = 1000;

/// No acknowledged record is lost, logs match, what was read stays; and once all
/// are back, all replicas are equal and take a write.
#[test]
fn three_replicas_keep_what_they_acknowledged() {
    walk(FeatureLevel::NEWEST);
}

/// Elections do not wait for log reports here, so followers often miss that their leader was away.
#[test]
fn three_replicas_keep_what_they_acknowledged_at_level_5() {
    walk(FeatureLevel(5));
}

#[test]
fn three_replicas_keep_what_they_acknowledged_despite_a_damaged_node() {
    let (acknowledged, suspect_reports) = (Cell::new(0), Cell::new(0));
    let outcome = runner().run(&choices(), |choices| {
        let mut world = World::new(false, RETRY_BACKOFF, FeatureLevel::NEWEST);
        for choice in choices {
            world.happen_with_damage(choice);
        }
        world.heal();
        acknowledged.update(|it| it + world.acknowledged.len());
        suspect_reports.update(|it| it + world.suspect_reports);
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    let (acknowledged, suspect_reports) = (acknowledged.get(), suspect_reports.get());
    assert!(acknowledged > HISTORIES as usize * 3, "{acknowledged} acknowledged");
    assert!(suspect_reports > HISTORIES as usize, "{suspect_reports} reports of suspect logs");
}

fn runner() -> TestRunner {
    TestRunner::new(Config { cases: HISTORIES, failure_persistence: None, ..Config::default() })
}

fn choices() -> impl Strategy<Value = Vec<u32>> {
    proptest::collection::vec(any::<u32>(), EVENTS / 4..EVENTS)
}

fn walk(level: FeatureLevel) {
    let (acknowledged, truncations) = (Cell::new(0), Cell::new(0));
    let outcome = runner().run(&(any::<bool>(), choices()), |(memory, choices)| {
        let mut world = World::new(memory, RETRY_BACKOFF, level);
        for choice in choices {
            world.happen(choice);
        }
        world.heal();
        acknowledged.set(acknowledged.get() + world.acknowledged.len());
        truncations.set(truncations.get() + world.nodes.iter().map(|n| n.truncations).sum::<u64>());
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    // A test of nothing would pass too.
    let (acknowledged, truncations) = (acknowledged.get(), truncations.get());
    assert!(acknowledged > HISTORIES as usize * 5, "{acknowledged} acknowledged");
    assert!(truncations > u64::from(HISTORIES) / 3, "{truncations} truncations");
}
