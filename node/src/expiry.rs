//! Reports certificates that have expired or will soon.

use ottla_proto::health::{CERTIFICATE_EXPIRED, CERTIFICATE_EXPIRING};
use ottla_proto::v1::HealthCondition;
use std::collections::BTreeSet;

const DAY_SECONDS: i64 = 86_400;
/// Automatic renewals usually happen 30 days ahead.
const WARNING_DAYS: i64 = 21;

/// `ends` has options and the expiry of their files. Times are seconds since the Unix epoch.
pub(crate) fn conditions(ends: BTreeSet<(String, i64)>, now: i64) -> Vec<HealthCondition> {
    let condition = |(option, end): (String, i64)| {
        let (condition, when) = match (end - now).div_euclid(DAY_SECONDS) {
            // The file may have other CAs, and clients may not need any.
            ..0 if option.ends_with("tls_client_ca") => {
                (CERTIFICATE_EXPIRING, "has expired".to_owned())
            }
            ..0 => (CERTIFICATE_EXPIRED, "has expired".to_owned()),
            0..2 => (CERTIFICATE_EXPIRING, format!("expires within {} h", (end - now) / 3600 + 1)),
            days @ 2..WARNING_DAYS => (CERTIFICATE_EXPIRING, format!("expires in {days} days")),
            WARNING_DAYS.. => return None,
        };
        Some(condition.with(format!("a certificate in `{option}` {when}")))
    };
    ends.into_iter().filter_map(condition).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_warns_weeks_ahead_and_fails_at_the_end() {
        let at = |option: &str, end| conditions([(option.to_owned(), end)].into(), 0).pop();
        assert_eq!(at("tls_ca", 21 * DAY_SECONDS), None);
        for (option, end, is_error, text) in [
            ("tls_ca", 20 * DAY_SECONDS, false, "in 20 days"),
            ("tls_certificate", 5, false, "within 1 h"),
            ("tls_ca", -1, true, "has expired"),
            ("tls_client_ca", -1, false, "has expired"),
        ] {
            let found = at(option, end).unwrap();
            assert!(found.is_error == is_error && found.message.ends_with(text), "{found:?}");
        }
    }
}
