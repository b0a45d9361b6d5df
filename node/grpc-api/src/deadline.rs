//! Derives a call's deadline from its gRPC deadline, its request timeout and the node's maximum.

use ottla_broker::MAX_TIMEOUT;
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// The timeout of a request that sets none.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A tenth of the caller's timeout, up to this margin, is subtracted so that a typed error arrives
/// before the caller gives up.
const MAX_MARGIN: Duration = Duration::from_millis(100);

/// Returns the deadline of a call. `timeout_ms` is the request's own timeout, or 0 for none.
pub(crate) fn of(metadata: &MetadataMap, timeout_ms: u32) -> Instant {
    let requested = match timeout_ms {
        0 => DEFAULT_TIMEOUT,
        ms => Duration::from_millis(ms.into()),
    };
    let allowed = grpc_timeout(metadata)
        .map_or(MAX_TIMEOUT, |timeout| timeout.saturating_sub((timeout / 10).min(MAX_MARGIN)));
    Instant::now() + requested.min(allowed).min(MAX_TIMEOUT)
}

/// Returns the deadline of a call whose request has no timeout field. Its gRPC deadline may exceed the
/// default, because a flush or a restore can need more time.
pub(crate) fn of_caller(metadata: &MetadataMap) -> Instant {
    of(metadata, grpc_timeout(metadata).map_or(0, |_| u32::MAX))
}

/// The `grpc-timeout` header: at most eight digits and a unit.
fn grpc_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(n * 3600),
        "M" => Duration::from_secs(n * 60),
        "S" => Duration::from_secs(n),
        "m" => Duration::from_millis(n),
        "u" => Duration::from_micros(n),
        "n" => Duration::from_nanos(n),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(text: &str) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", text.parse().expect("ASCII"));
        metadata
    }

    #[test]
    fn grpc_timeouts_are_read_or_ignored() {
        assert_eq!(grpc_timeout(&header("250m")), Some(Duration::from_millis(250)));
        assert_eq!(grpc_timeout(&header("2S")), Some(Duration::from_secs(2)));
        for nonsense in ["", "S", "5", "-1S", "999999999S", "1é"] {
            if let Ok(value) = nonsense.parse() {
                let mut metadata = MetadataMap::new();
                metadata.insert("grpc-timeout", value);
                assert_eq!(grpc_timeout(&metadata), None, "{nonsense}");
            }
        }
    }

    #[test]
    fn a_callers_deadline_replaces_the_default() {
        let now = Instant::now();
        assert!(of_caller(&header("150S")) >= now + Duration::from_secs(149));
        assert!(of_caller(&header("1H")) <= Instant::now() + MAX_TIMEOUT);
        assert!(of_caller(&MetadataMap::new()) <= Instant::now() + DEFAULT_TIMEOUT);
    }

    #[test]
    fn uses_the_shorter_of_timeout_and_deadline() {
        let now = Instant::now();
        assert!(of(&header("1S"), 10_000) <= now + Duration::from_secs(1));
        assert!(of(&header("100S"), 1_000) <= now + Duration::from_secs(2));
        assert!(of(&MetadataMap::new(), u32::MAX) <= now + MAX_TIMEOUT + Duration::from_secs(1));
    }
}
