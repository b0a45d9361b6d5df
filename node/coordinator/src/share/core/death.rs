//! Why a job becomes a dead letter.

use ottla_proto::headers::{DELIVER_AT, EXPIRES_AT, PRIORITY};
pub use ottla_proto::internal::v1::DeathReason as Death;

/// The cause in a dead letter. `error` is the last one that a worker reported.
pub(super) fn cause(death: Death, error: Option<&str>) -> String {
    const TIME: &str = "is not a time in milliseconds since the Unix epoch";
    let reason = match (death, error) {
        (Death::Failed, Some(error)) => return error.to_owned(),
        (Death::Failed, None) => "no worker accepted it, and no cause is known".to_owned(),
        (Death::Abandoned, _) => {
            "no worker accepted it: the last one stopped or timed out".to_owned()
        }
        (Death::Expired, _) => "expired".to_owned(),
        (Death::Overflow, _) => "the queue exceeded its length limit".to_owned(),
        (Death::InvalidDeliverAt, _) => format!("invalid header: {DELIVER_AT} {TIME}"),
        (Death::InvalidExpiresAt, _) => format!("invalid header: {EXPIRES_AT} {TIME}"),
        (Death::InvalidPriority, _) => {
            format!("invalid header: {PRIORITY} is not an unsigned integer")
        }
        (Death::DueTooLate, _) => {
            format!("invalid header: {DELIVER_AT} is later than the queue keeps its jobs")
        }
    };
    match error {
        Some(error) => format!("{reason}; last error: {error}"),
        None => reason,
    }
}
