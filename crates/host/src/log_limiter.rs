//! Rate-limits log lines about failures that peers repeat.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(60);

/// Distinct messages per interval. A peer can vary the cause of a failure.
const MAX_MESSAGES: usize = 32;

/// Admits each message once a minute.
#[derive(Debug, Default)]
pub struct LogLimiter(Mutex<BTreeMap<String, Instant>>);

impl LogLimiter {
    /// Whether the message should be logged now.
    pub fn admits(&self, message: &str) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| at.elapsed() < INTERVAL);
        let is_new = logged.len() < MAX_MESSAGES && !logged.contains_key(message);
        if is_new {
            logged.insert(message.to_owned(), Instant::now());
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn admits_a_limited_number_of_messages_once_a_minute() {
        let limiter = LogLimiter::default();
        assert!(limiter.admits("a") && !limiter.admits("a"));
        assert_eq!((0..100).filter(|n| limiter.admits(&n.to_string())).count(), MAX_MESSAGES - 1);
        tokio::time::advance(INTERVAL).await;
        assert!(limiter.admits("a"));
    }
}
