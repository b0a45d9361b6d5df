//! Clients of all kinds start, stop and crash, while responses are lost and coordinators change.
//! The world checks after each event that no partition has two owners.

use super::clients::{Kind, TIMEOUT_MS, World};

const SLOTS: usize = 4;

/// A linear congruential generator, so that a seed always gives the same history.
struct Draw(u64);

impl Draw {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }
}

/// Returns how often the group changed between the two cores while it had running clients.
fn run(seed: u64) -> usize {
    let (mut world, mut draw, mut conversions) = (World::new(), Draw(seed), 0);
    let mut slots: [Option<usize>; SLOTS] = [None; SLOTS];
    for _ in 0..400 {
        let was_classic = world.coordinator.classic.members(&world.coordinator.id) > 0;
        let was_consumer = world.coordinator.is_consumer_group();
        let slot = draw.below(SLOTS);
        match (draw.below(100), slots[slot]) {
            (0..2, _) => world.fail_over(),
            (2..10, _) => world.pass(400),
            (_, None) => {
                let kind = [Kind::Eager, Kind::Cooperative, Kind::Consumer][draw.below(3)];
                let instance = ["a", "b"].get(slot).copied();
                slots[slot] = Some(world.start(kind, instance));
            }
            (10..14, Some(number)) => {
                // Few histories have crashes, since a dead member blocks the others for long.
                if seed.is_multiple_of(4) && draw.below(2) == 0 {
                    world.clients.remove(&number);
                } else {
                    world.stop(number);
                }
                slots[slot] = None;
            }
            (choice, Some(number)) => world.step(number, choice < 18),
        }
        let is_classic = world.coordinator.classic.members(&world.coordinator.id) > 0;
        let is_consumer = world.coordinator.is_consumer_group();
        conversions += usize::from(was_classic && is_consumer || was_consumer && is_classic);
    }
    // Long enough for the sessions of dead members to expire, several times in turn.
    world.run(100, TIMEOUT_MS / 10);
    world.check_converged();
    conversions
}

#[test]
fn partitions_never_have_two_owners_and_the_group_converges() {
    let mut conversions = 0;
    for seed in 0..200 {
        let outcome = std::panic::catch_unwind(|| run(seed));
        conversions += outcome.unwrap_or_else(|_| panic!("seed {seed} fails"));
    }
    assert!(conversions >= 20, "the histories had only {conversions} conversions");
}
