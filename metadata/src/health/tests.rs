use super::*;

const HEARTBEAT_MS: u64 = 100;
const SESSION_MS: u64 = 500;
const TEN_MINUTES_MS: u64 = 600_000;

/// A node, and its session at a controller that never stalls.
struct Node {
    health: LocalHealth,
    now_ms: u64,
    heard_ms: u64,
    timeout_ms: u64,
    fencings: u32,
}

impl Node {
    fn new() -> Self {
        let health = LocalHealth::new(HEARTBEAT_MS, SESSION_MS);
        let mut node = Self { health, now_ms: 0, heard_ms: 0, timeout_ms: SESSION_MS, fencings: 0 };
        node.run(1_000);
        node
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.run_disconnected(1);
            let silence_ms = self.now_ms - self.heard_ms;
            if silence_ms >= HEARTBEAT_MS {
                self.fencings += u32::from(silence_ms >= self.timeout_ms);
                self.timeout_ms = SESSION_MS + self.health.requested_grace_ms(self.now_ms);
                self.heard_ms = self.now_ms;
                self.health.heartbeat_acknowledged(self.now_ms);
            }
        }
    }

    fn run_disconnected(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            self.health.probe(self.now_ms);
        }
    }

    fn throttle(&mut self, periods: u64, stall_ms: u64, run_ms: u64) {
        for _ in 0..periods {
            self.now_ms += stall_ms;
            self.run(run_ms);
        }
    }
}

/// The schedule of `ottla bench failover`: a node runs while the two others are frozen in turn.
#[test]
fn repeated_freezes_do_not_slow_failover() {
    let mut node = Node::new();
    for freeze in 1..=100 {
        node.throttle(1, 800, 1);
        assert_eq!(node.health.grace_ms(node.now_ms), 0, "it suspects others as early as before");
        node.run(1_200);
        assert_eq!((node.fencings, node.timeout_ms), (freeze, SESSION_MS));
    }
}

#[test]
fn network_outages_do_not_slow_failover() {
    let mut node = Node::new();
    for outage in 1..=10 {
        node.run_disconnected(700);
        node.run(300);
        assert_eq!((node.fencings, node.timeout_ms), (outage, SESSION_MS));
    }
}

#[test]
fn throttling_costs_only_the_first_fencing() {
    for (stall_ms, run_ms) in [(600, 400), (950, 50), (999, 1), (2_500, 20)] {
        let mut node = Node::new();
        node.throttle(TEN_MINUTES_MS / (stall_ms + run_ms), stall_ms, run_ms);
        assert_eq!(node.fencings, 1, "stalls of {stall_ms} ms");
    }
}

#[test]
fn heavy_tailed_stalls_cost_at_most_two_fencings() {
    for seed in 0..200_u64 {
        let (mut node, mut state) = (Node::new(), seed);
        while node.now_ms < TEN_MINUTES_MS {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            // Pareto, from 80 ms to 4 s: one stall in seven outlasts the session.
            node.throttle(1, 80_000 / (20 + (state >> 33) % 980), 10);
        }
        assert!(node.fencings <= 2, "seed {seed}: {}", node.fencings);
    }
}

#[test]
fn a_false_suspicion_backs_off_for_ten_minutes() {
    let mut node = Node::new();
    node.throttle(10, 90, 10);
    // The probe runs, but the thread with the heartbeat does not.
    node.run_disconnected(1_500);
    node.run(TEN_MINUTES_MS);
    assert_eq!(node.fencings, 1);
    assert!(node.timeout_ms > 4_500, "{}", node.timeout_ms);
    node.run(DECAY_MS + HEARTBEAT_MS);
    assert_eq!(node.timeout_ms, SESSION_MS);
}

#[test]
fn outages_do_not_prolong_a_backoff() {
    let mut node = Node::new();
    node.throttle(10, 90, 10);
    node.run(DECAY_MS + 1_000);
    assert!(node.timeout_ms > SESSION_MS);
    node.run_disconnected(4_000);
    node.run(30_000);
    assert_eq!(node.timeout_ms, SESSION_MS);
}

#[test]
fn a_short_burst_is_soon_forgotten() {
    let mut node = Node::new();
    node.throttle(10, 90, 10);
    assert!((600..1_100).contains(&node.timeout_ms), "{}", node.timeout_ms);
    node.run(30_000);
    assert_eq!(node.timeout_ms, SESSION_MS);
}

#[test]
fn grace_and_hold_time_are_bounded() {
    let mut node = Node::new();
    node.throttle(1_000, 60_000, 10);
    assert_eq!(node.timeout_ms, 9_000);
    node.run(MAX_HOLD_MS + DECAY_MS + HEARTBEAT_MS);
    assert_eq!(node.timeout_ms, SESSION_MS);
}
