//! Counts denials, and rate-limits their logging because clients retry.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// How long a repeated denial is not logged again.
const DEDUP_WINDOW: Duration = Duration::from_secs(60);

/// The deduplication cache is cleared at this size.
const MAX_CACHED: usize = 1000;

/// Denials logged per hour for each [`Unverified`] kind, so that strangers cannot fill a disk.
const MAX_UNVERIFIED_PER_HOUR: usize = 600;
const HOUR: Duration = Duration::from_secs(3600);
const LIMIT_NOTICE: &str = "further such requests, only counted for the rest of the hour";

/// Longer actions are truncated, because the client chooses the names in them.
const MAX_BYTES: usize = 512;

/// A caller that has not proven who it is. Separate limits keep noise from hiding guesses.
#[derive(Clone, Copy)]
pub(super) enum Unverified {
    Anonymous,
    /// It gave a wrong password for an existing user.
    WrongPassword,
}

#[derive(Default)]
pub(super) struct Denials {
    count: AtomicU64,
    logged: Mutex<Logged>,
}

#[derive(Default)]
struct Logged {
    /// Keyed by user, host and action. The host is set only for unverified callers: a user may
    /// have hundreds of hosts that all lack the same ACL.
    last: HashMap<[String; 3], Instant>,
    /// For each unverified kind, the start of the current hour and its number of denials.
    windows: [Option<(Instant, usize)>; 2],
}

impl Denials {
    pub(super) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Counts a denial, and returns the text to log, if any.
    pub(super) fn record<'a>(
        &self,
        user: &str,
        host: &str,
        action: &'a str,
        unverified: Option<Unverified>,
    ) -> Option<&'a str> {
        self.count.fetch_add(1, Relaxed);
        let action = &action[..action.floor_char_boundary(MAX_BYTES)];
        let mut logged = self.logged.lock();
        let key = [user, unverified.map_or("", |_| host), action].map(str::to_owned);
        if logged.last.get(&key).is_some_and(|at| at.elapsed() < DEDUP_WINDOW) {
            return None;
        }
        if let Some(kind) = unverified {
            let window = &mut logged.windows[kind as usize];
            let hour = window.filter(|(started, _)| started.elapsed() < HOUR);
            let (started, before) = hour.unwrap_or_else(|| (Instant::now(), 0));
            *window = Some((started, before + 1));
            match before {
                ..MAX_UNVERIFIED_PER_HOUR => {}
                MAX_UNVERIFIED_PER_HOUR => return Some(LIMIT_NOTICE),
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
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn logs_each_denial_of_a_user_once_a_minute() {
        let denials = Denials::default();
        let record = |host, action| denials.record("a", host, action, None);
        assert_eq!(record("::1", "Read topic `t`"), Some("Read topic `t`"));
        assert_eq!(record("::2", "Read topic `t`"), None);
        assert_eq!(record("::1", "Read topic `u`"), Some("Read topic `u`"));
        advance(DEDUP_WINDOW).await;
        assert_eq!(record("::1", "Read topic `t`"), Some("Read topic `t`"));
        assert_eq!(denials.count(), 4);
        let long = denials.record("a", "", &"ä".repeat(MAX_BYTES), None).map(str::len);
        assert_eq!(long, Some(MAX_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn strangers_can_neither_fill_the_audit_log_nor_hide_other_denials() {
        let denials = Denials::default();
        let flood = |unverified| {
            let actions = (0..2_000).map(|n| format!("Read topic `{n}`"));
            actions
                .filter(|action| denials.record("a", "::1", action, unverified).is_some())
                .count()
        };
        for _ in 0..2 {
            assert_eq!(flood(Some(Unverified::Anonymous)), MAX_UNVERIFIED_PER_HOUR + 1);
            assert!(
                denials.record("a", "::1", "a login", Some(Unverified::WrongPassword)).is_some()
            );
            assert_eq!(flood(None), 2_000);
            advance(HOUR).await;
        }
    }
}
