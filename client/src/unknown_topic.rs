//! Retries for a topic or partition that a node does not know yet.

use crate::ClientError;
use crate::backoff::Deadline;
use std::time::Duration;
use tokio::time::Instant;

/// How long an unknown topic is retried: it may just have been created through another node.
const UNKNOWN_TOPIC_GRACE: Duration = Duration::from_secs(2);

/// Limits how long an unknown topic or partition is retried.
#[derive(Debug, Default)]
pub(crate) struct UnknownTopicRetry {
    since: Option<Instant>,
    looked: bool,
}

impl UnknownTopicRetry {
    /// Returns the error once it has lasted long enough.
    pub(crate) fn check(
        &mut self,
        error: &ClientError,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let since = *self.since.get_or_insert_with(Instant::now);
        if since.elapsed() >= UNKNOWN_TOPIC_GRACE || deadline.is_over() {
            return Err(error.clone());
        }
        Ok(())
    }

    /// True once, after something was found unknown.
    pub(crate) fn take_first_look(&mut self) -> bool {
        self.since.is_some() && !std::mem::replace(&mut self.looked, true)
    }
}
