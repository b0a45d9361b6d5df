//! Simulated clusters with faults from a seed: nothing acknowledged is lost, and everything
//! works again after the last fault.
//!
//! A seed takes tens of seconds in a debug build, so `.ci/long seeds` and `year` run most of them.

// Prints what a run did.
#![allow(clippy::print_stdout)]

mod scenarios;

use std::process::Command;

/// The seeds of a test run. They were not selected, and each has another plan. Seed 0
/// would run twice, which `replay.rs` covers.
const SEEDS: &str = "1..3";

fn sim(options: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla-chaos"));
    let output = command.arg("sim").args(options).output().expect("it runs");
    (output.status.success(), String::from_utf8(output.stdout).expect("text"))
}

#[test]
fn acknowledged_records_survive_whatever_happens() {
    let (good, said) = sim(&["--seeds", SEEDS, "--jobs", "2"]);
    println!("{said}");
    assert!(good && said.contains("2 good, 0 bad"), "there are bad seeds");
}

/// Each seed has another ending. Seed 0 also runs twice, and must do the same both times.
#[test]
fn a_mirror_copies_everything_through_faults_on_both_sides() {
    let (good, said) =
        sim(&["--mirror", "--seeds", "0..3", "--nodes", "3", "--windows", "2", "--jobs", "2"]);
    println!("{said}");
    assert!(good && said.contains("3 good, 0 bad"), "there are bad seeds");
    for ending in ["PlannedPromotion", "ForcedPromotion", "Reversal"] {
        assert!(said.contains(ending), "no seed ends with {ending}");
    }
}

#[test]
fn after_disasters_the_result_equals_the_source_or_the_difference_is_reported() {
    for mode in ["--mirror", "--tiered"] {
        let (good, said) = sim(&["--disasters", mode, "--seeds=2..3", "--windows=2"]);
        assert!(good && said.contains("1 good, 0 bad"), "{said}");
    }
}

#[test]
fn queues_lose_and_repeat_nothing_on_five_nodes() {
    let (good, said) = sim(&["--queues", "--seeds=1..2", "--windows=2"]);
    assert!(good && said.contains("1 good, 0 bad"), "{said}");
}

#[test]
fn keys_are_linearizable_through_faults_and_compaction() {
    let (good, said) = sim(&["--keys", "--seed=1", "--nodes=3", "--windows=2"]);
    assert!(good && said.contains("conflicts") && said.contains("written and compacted"), "{said}");
}

#[test]
fn damaged_indexes_change_no_lookup_read_or_deletion() {
    let (good, said) = sim(&["--indexes", "--seed=1", "--windows=2"]);
    assert!(good && said.contains("events retained"), "{said}");
}

#[test]
fn clients_progress_despite_a_hung_disk_or_a_blocked_port() {
    let (good, said) =
        sim(&["--degraded", "--seeds=14..16", "--nodes=3", "--windows=1", "--jobs=2"]);
    assert!(good && said.contains("2 good, 0 bad"), "{said}");
}

#[test]
fn tiered_topics_lose_nothing_with_a_faulty_store() {
    let (good, said) = sim(&["--tiered", "--seeds=2..3", "--windows=3"]);
    assert!(good && said.contains("1 good, 0 bad"), "{said}");
}

#[test]
fn every_replica_equals_the_model_after_a_year() {
    let (good, said) = sim(&["--year", "--seeds=1..2", "--windows=2"]);
    assert!(good && said.contains("1 good, 0 bad"), "{said}");
}

#[test]
fn clusters_at_older_feature_levels_are_upgraded_between_faults() {
    for level in ["4", "6"] {
        let (good, said) =
            sim(&["--level", level, "--seed", level, "--nodes", "3", "--windows", "2"]);
        assert!(good, "{said}");
    }
}
