//! How often members send heartbeats.
//!
//! Every 500 ms, 10,000 groups of one member make 20,000 heartbeats a second, more than three
//! nodes with two processors answer beside the commits of these groups. So the interval grows
//! with the members that a node coordinates, up to a third of a member's lease. Beyond that
//! the rate grows again.
//!
//! A long interval delays a rebalance, since members learn of it by heartbeat, but not the
//! detection of a dead member, which goes by its session. So members get the short interval
//! while a partition is to move, and when one of their group has been silent for long. By the
//! time that one is declared dead, all others are on the short interval. Only the first step
//! after a join, a leave or a grown topic waits for one long interval.
//!
//! Rejected:
//!
//! - Answers held back until there is news, as `Fetch` does. A member that gave something back
//!   would have to say so beside its unanswered heartbeat, and simple clients could not commit
//!   meanwhile.
//! - Longer sessions: all deaths would be noticed later.
//! - Counting the members of the group instead of the node: 10,000 groups of one would not
//!   slow down.

use super::GroupOptions;

/// Heartbeats that fit into a member's lease. One may be lost, and the next still answered,
/// before the member has to stop reading.
const HEARTBEATS_IN_A_LEASE: u32 = 3;

/// How late a heartbeat may be, in milliseconds: its answer waited for a write on a busy
/// machine.
const LATE_MS: u32 = 1_000;

/// Milliseconds until the next heartbeat of a member whose group is at rest, on a node with so
/// many members.
pub(super) fn interval_ms(members: usize, options: &GroupOptions) -> u32 {
    let GroupOptions { heartbeat_interval_ms, heartbeats_per_second, .. } = *options;
    let longest = (options.member_lease_ms() / HEARTBEATS_IN_A_LEASE).max(heartbeat_interval_ms);
    let shared = (members as u64).saturating_mul(1_000) / u64::from(heartbeats_per_second.max(1));
    u32::try_from(shared).unwrap_or(u32::MAX).clamp(heartbeat_interval_ms, longest)
}

/// How many milliseconds before a silent member's session ends its group gets the short
/// interval. Each other member sends one more heartbeat before, and learns of it.
pub(super) fn notice_ms(interval_ms: u32) -> u64 {
    u64::from(interval_ms) + u64::from(LATE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_are_heard_often_and_many_seldom() {
        let options = GroupOptions::default();
        let of = |members| interval_ms(members, &options);
        assert_eq!([of(0), of(1), of(50), of(500)], [500; 4]);
        assert_eq!([of(501), of(1_000), of(2_000)], [501, 1_000, 2_000]);
        let longest = options.member_lease_ms() / 3;
        assert_eq!([of(3_334), of(10_000), of(usize::MAX)], [longest; 3]);
    }

    /// At any load one heartbeat may be lost without a member having to stop, and a dead
    /// member is noticed in time.
    #[test]
    fn sessions_outlast_any_interval() {
        // The shortest session that can be configured, and the default.
        for session_timeout_ms in [4_000, GroupOptions::default().session_timeout_ms] {
            let options = GroupOptions { session_timeout_ms, ..GroupOptions::default() };
            for members in (0..20_000).step_by(100) {
                let interval = interval_ms(members, &options);
                assert!(HEARTBEATS_IN_A_LEASE * interval <= options.member_lease_ms());
                let silent = u64::from(options.session_timeout_ms) - notice_ms(interval);
                assert!(silent > 2 * u64::from(interval), "who is on time is not silent");
            }
        }
    }

    #[test]
    fn an_interval_is_never_shorter_than_it_is_said_to_be() {
        let options = GroupOptions { session_timeout_ms: 900, ..GroupOptions::default() };
        assert_eq!(interval_ms(usize::MAX, &options), options.heartbeat_interval_ms);
        let options = GroupOptions { heartbeats_per_second: 0, ..GroupOptions::default() };
        assert_eq!(interval_ms(1, &options), 1_000);
    }
}
