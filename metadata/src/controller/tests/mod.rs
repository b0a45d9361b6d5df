//! Scripts with expected output (`scripts`), and random sequences of events (`property`).

mod acts;
mod autopilot;
mod checks;
mod fleet;
mod log_comparison;
mod members;
mod mirrors;
mod parts;
mod placement;
mod property;
mod remote;
mod script;
mod tell;
mod world;

macro_rules! stories {
    ($($name:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            let file = concat!(stringify!($name), ".txt");
            script::run(file, include_str!(concat!("../scripts/", stringify!($name), ".txt")));
        })*
    };
}

stories!(
    registration,
    heartbeat,
    controlled_shutdown,
    fencing,
    starvation,
    alter_partition,
    topics,
    recreated,
    growth,
    chosen_places,
    reassignment,
    reassignment_cancelled,
    reassignment_eligible,
    voters,
    removal,
    balance,
    controller_change,
    former_controller,
    offline_replicas,
    eligible,
    durability_changes,
    elections,
    elect_by_hand,
    power_loss,
    requests,
    requests_to_move,
    level_of_a_new_cluster,
    upgrade,
    drain,
    drain_and_restarts,
    drain_cancelled,
    drain_refused,
    drain_racks,
    drain_steps,
    redundancy,
    redundancy_after_growth,
    drain_needs_its_level,
    settings,
    kafka_options_need_level_7,
    later_options_need_their_level,
    ignored_options,
    producer_ids,
    producer_ids_need_their_level,
    access,
);
