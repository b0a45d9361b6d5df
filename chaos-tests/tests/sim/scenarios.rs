//! Failures of other systems in whole simulated clusters, with a test for each, so that each
//! can be run by name.

use super::sim;
use ottla_chaos::sim::SCENARIOS;

macro_rules! scenarios {
    ($($test:ident $name:literal)*) => {
        $(#[test]
        #[ignore = "minutes: .ci/long faults"]
        fn $test() {
            let (good, said) = sim(&["--scenario", $name, "--seed", "1"]);
            assert!(good, "{said}");
            println!("{said}");
        })*

        #[test]
        fn each_has_a_test() {
            let names: Vec<_> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
            assert_eq!(names, [$($name),*]);
        }
    };
}

scenarios! {
    scenario_01 "01_leader_alone_is_isolated_and_killed"
    scenario_02 "02_last_in_sync_loses_power"
    scenario_03 "03_one_loses_its_unsynced_tail"
    scenario_04 "04_all_lose_power_staggered"
    scenario_05 "05_fast_elections"
    scenario_06 "06_restart_then_election"
    scenario_07 "07_isr_grows_then_election"
    scenario_08 "08_late_alter_partition"
    scenario_09 "09_follower_rebooted_while_heard"
    scenario_10 "10_removed_and_added"
    scenario_11 "11_stopped_while_isr_grows"
    scenario_16 "16_topic_deleted_and_created_anew"
    scenario_22 "22_elections_in_transactions"
    scenario_jobs "elections_while_jobs_are_shared"
    scenario_24 "24_answers_to_idempotent_writers_are_lost"
    scenario_25 "25_followers_lag_and_lead"
    scenario_26 "26_mixed_acks"
    scenario_no_names "no_names_for_an_election"
    scenario_slow_names "slow_names_for_an_election"
    scenario_slow_links "slow_links_for_an_election"
    scenario_full_disks "full_disks_at_snapshots"
    scenario_shorter_log "a_metadata_log_comes_back_shorter"
    scenario_restored_and_lagging_voter "a_restored_and_a_lagging_voter_return_first"
    scenario_clock_passes_retention "a_leaders_clock_passes_the_retention_time"
    scenario_late_end_txn "end_txn_arrives_in_the_next_transaction"
    scenario_28 "28_no_fault"
}
