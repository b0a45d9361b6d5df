//! Falls back to the knowledge of a single node when no controller confirms an answer. In an
//! outage users look at the cluster's state first, so the commands that show it must still
//! answer.

use ottla_cli::failure::warn;
use ottla_cli::output::Format;
use ottla_client::ClientError;
use ottla_client::v1::ErrorReason;
use std::time::Duration;
use tokio::time::timeout;

/// How long to wait for a controller: longer than an election takes.
const PATIENCE: Duration = Duration::from_secs(2);

/// An answer, and whether a controller has confirmed it.
pub(crate) struct Shown<T> {
    pub(crate) what: T,
    pub(crate) is_confirmed: bool,
}

/// Returns the confirmed answer. If no controller gives one, returns what is `known`, with a
/// warning that it may be outdated.
pub(crate) async fn or_known<T>(
    confirmed: impl Future<Output = Result<T, ClientError>>,
    known: impl Future<Output = Result<T, ClientError>>,
    format: Format,
) -> Result<Shown<T>, ClientError> {
    match timeout(PATIENCE, confirmed).await {
        Ok(Err(error)) if may_pass(&error) && !is_unknown(&error) => {}
        Ok(answer) => return Ok(Shown { what: answer?, is_confirmed: true }),
        Err(_elapsed) => {}
    }
    let what = known.await?;
    let told = "not confirmed: no controller responds. This is one node's view and may be stale; \
         `ottla cluster health` shows which nodes are missing";
    warn(told, format);
    Ok(Shown { what, is_confirmed: false })
}

/// Whether a retry may get another answer.
pub(crate) fn may_pass(error: &ClientError) -> bool {
    error.is_retriable() || matches!(error, ClientError::DeadlineExceeded { .. })
}

fn is_unknown(error: &ClientError) -> bool {
    error.reason() == Some(ErrorReason::UnknownTopic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::ApiError;
    use std::future::{pending, ready};

    #[tokio::test(start_paused = true)]
    async fn what_is_known_is_shown_where_nobody_confirms_it() {
        let error = |reason| Err::<u32, ClientError>(ApiError::new(reason, "").into());
        let shown = or_known(ready(Ok(1)), ready(Ok(2)), Format::Text).await.expect("an answer");
        assert_eq!((shown.what, shown.is_confirmed), (1, true));
        let shown = or_known(pending(), ready(Ok(2)), Format::Text).await.expect("an answer");
        assert_eq!((shown.what, shown.is_confirmed), (2, false));
        let refused = error(ErrorReason::ControllerNotAvailable);
        let shown = or_known(ready(refused), ready(Ok(2)), Format::Text).await.expect("an answer");
        assert!(!shown.is_confirmed);
        // That a topic does not exist is a valid answer, too.
        let none = error(ErrorReason::UnknownTopic);
        assert!(or_known(ready(none), ready(Ok(2)), Format::Text).await.is_err());
    }
}
