use crate::core::rate::{Counters, Rate};

/// Samples once a second. Each period has its seconds, and the offsets of 100 bytes that are copied
/// and that arrive per second.
fn after(periods: &[(u64, u64, u64)]) -> Rate {
    let (mut rate, mut counters, mut now_ms) = (Rate::default(), Counters::default(), 0);
    rate.sample(now_ms, counters);
    for &(seconds, copied, arrived) in periods {
        for _ in 0..seconds {
            now_ms += 1_000;
            counters.bytes += 100 * copied;
            counters.copied_offsets += copied;
            counters.arrived_offsets += arrived;
            rate.sample(now_ms, counters);
        }
    }
    rate
}

#[test]
fn the_remaining_time_allows_for_new_records_at_the_source() {
    let rate = after(&[(5, 300, 100)]);
    assert_eq!((rate.bytes_per_second(), rate.remaining_ms(1_000)), (30_000, Some(5_000)));
    assert!(rate.remaining_ms(u64::MAX).is_some());
}

#[test]
fn the_remaining_time_is_unknown_unless_the_lag_shrinks() {
    for rate in [Rate::default(), after(&[]), after(&[(5, 100, 100)]), after(&[(5, 100, 300)])] {
        assert_eq!((rate.remaining_ms(1), rate.remaining_ms(0)), (None, Some(0)));
    }
    assert_eq!(after(&[]).bytes_per_second(), 0);
}

#[test]
fn the_rate_forgets_old_samples() {
    let rate = after(&[(60, 300, 0), (60, 0, 0)]);
    assert_eq!((rate.bytes_per_second(), rate.remaining_ms(1)), (0, None));
}
