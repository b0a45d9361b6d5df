//! Counts denials, and rate-limits their logging because clients retry.

use super::Principal;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// How long a repeated denial is not logged again.
const DEDUP_WINDOW: Duration = Duration::from_secs(60);

/// The deduplication cache is cleared at this size.
const MAX_CACHED: usize = 1000;

/// Anonymous denials logged per hour. A client can request unlimited new names and must not evict
/// audit records: at this rate, three nodes take about the month of retention to fill its 1 GiB.
const MAX_ANONYMOUS_PER_HOUR: usize = 600;
const HOUR: Duration = Duration::from_secs(3600);
const LIMIT_NOTICE: &str =
    "further requests without a login, only counted for the rest of the hour";

/// Longer actions are truncated, because the client chooses the names in them.
const MAX_BYTES: usize = 512;

#[derive(Default)]
pub(super) struct Denials {
    count: AtomicU64,
    logged: Mutex<Logged>,
}

#[derive(Default)]
struct Logged {
    /// Keyed by user, host and action. The host is set only for anonymous clients: a user may have
    /// hundreds of hosts that all lack the same ACL.
    last: HashMap<[String; 3], Instant>,
    /// The start of the current hour, and its number of anonymous denials.
    anonymous_window: Option<(Instant, usize)>,
}

impl Denials {
    pub(super) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Counts a denial, and returns the text to log, if any. The anonymous limit applies only if
    /// `is_enforced`: in `observe` mode all clients may be anonymous, and every missing ACL must
    /// show.
    pub(super) fn record<'a>(
        &self,
        principal: &Principal,
        action: &'a str,
        is_enforced: bool,
    ) -> Option<&'a str> {
        self.count.fetch_add(1, Relaxed);
        let action = &action[..action.floor_char_boundary(MAX_BYTES)];
        let mut logged = self.logged.lock();
        let is_limited = is_enforced && principal.is_anonymous();
        let host = if is_limited { principal.host() } else { "" };
        let key = [principal.name(), host, action].map(str::to_owned);
        if logged.last.get(&key).is_some_and(|at| at.elapsed() < DEDUP_WINDOW) {
            return None;
        }
        if is_limited {
            let hour = logged.anonymous_window.filter(|(started, _)| started.elapsed() < HOUR);
            let (started, before) = hour.unwrap_or_else(|| (Instant::now(), 0));
            logged.anonymous_window = Some((started, before + 1));
            match before {
                ..MAX_ANONYMOUS_PER_HOUR => {}
                MAX_ANONYMOUS_PER_HOUR => return Some(LIMIT_NOTICE),
                _ => return None,
            }
        }
        if logged.last.len() >= MAX_CACHED {
            logged.last.clear();
        }
        logged.last.insert(key, Instant::now());
        Some(action)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn logs_each_denial_once_a_minute() {
        let denials = Denials::default();
        let user = Principal::with_token("a".into(), Ipv4Addr::LOCALHOST.into(), Instant::now());
        assert_eq!(denials.record(&user, "Read topic `t`", true), Some("Read topic `t`"));
        assert_eq!(denials.record(&user, "Read topic `t`", true), None);
        assert_eq!(denials.record(&user, "Read topic `u`", true), Some("Read topic `u`"));
        advance(DEDUP_WINDOW).await;
        assert_eq!(denials.record(&user, "Read topic `t`", true), Some("Read topic `t`"));
        assert_eq!(denials.count(), 4);
        let long = denials.record(&user, &"ä".repeat(MAX_BYTES), true).map(str::len);
        assert_eq!(long, Some(MAX_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn deduplicates_across_hosts_of_a_user() {
        let denials = Denials::default();
        let logged = (0..2 * MAX_CACHED as u32).filter(|host| {
            let user =
                Principal::with_token("a".into(), Ipv4Addr::from(*host).into(), Instant::now());
            denials.record(&user, "Read topic `t`", true).is_some()
        });
        assert_eq!(logged.count(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn observe_mode_has_no_anonymous_limit() {
        let denials = Denials::default();
        let needs = (0..2 * MAX_ANONYMOUS_PER_HOUR).map(|n| format!("Read topic `{n}`"));
        let logged = needs.filter(|n| denials.record(&Principal::anonymous(), n, false).is_some());
        assert_eq!(logged.count(), 2 * MAX_ANONYMOUS_PER_HOUR);
    }

    #[tokio::test(start_paused = true)]
    async fn anonymous_clients_cannot_fill_the_audit_log() {
        let denials = Denials::default();
        let user = Principal::with_token("a".into(), Ipv4Addr::LOCALHOST.into(), Instant::now());
        for _ in 0..2 {
            let flood = (0..10_000).map(|n| format!("Read topic `{n}`"));
            let logged = flood
                .filter(|action| denials.record(&Principal::anonymous(), action, true).is_some());
            assert_eq!(logged.count(), MAX_ANONYMOUS_PER_HOUR + 1, "and that there was more");
            assert!(
                denials.record(&user, "Read topic `t`", true).is_some(),
                "users are not strangers"
            );
            advance(HOUR).await;
        }
        assert_eq!(denials.count(), 20_002);
    }
}
