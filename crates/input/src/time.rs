//! Durations to wait for, and points in time.

use std::time::{Duration, UNIX_EPOCH};

/// Longest duration that is accepted: a year. A longer one is taken for a typing error.
pub const LONGEST: Duration = Duration::from_secs(365 * 24 * 60 * 60);

const MINUTE_MS: i64 = 60_000;

/// Parses a duration greater than zero, such as `500ms`, `30s` or `2m`.
///
/// # Errors
/// Says what is wrong with the text.
pub fn duration(text: &str) -> Result<Duration, String> {
    match span(text)? {
        Duration::ZERO => Err("must be greater than zero".to_owned()),
        duration => Ok(duration),
    }
}

/// Parses a duration as [`duration`] does, but also accepts `0s`: do not wait at all.
///
/// # Errors
/// Says what is wrong with the text.
pub fn span(text: &str) -> Result<Duration, String> {
    let span = humantime::parse_duration(text.trim()).map_err(|error| error.to_string())?;
    if span > LONGEST { Err("is too long: at most 365d".to_owned()) } else { Ok(span) }
}

/// Parses a date, or a date and a time, into milliseconds since 1970: `2026-01-31`,
/// `2026-01-31 12:00`, `2026-01-31T12:00:00.5+02:00`. Without a time zone it is UTC. `None` if
/// the text is not a date, or is before 1970.
#[must_use]
pub fn moment(text: &str) -> Option<i64> {
    let text = text.trim();
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let (time, offset) = zone(time.trim())?;
    let seconds = if time.matches(':').count() == 1 { ":00" } else { "" };
    let there = humantime::parse_rfc3339_weak(&format!("{date} {time}{seconds}")).ok()?;
    let since = there.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok()?.checked_sub(offset)
}

/// Splits off the time zone. Returns the time, and the zone's offset from UTC in milliseconds
/// (positive east of Greenwich).
fn zone(time: &str) -> Option<(&str, i64)> {
    for name in ["Z", "z", "UTC", "GMT"] {
        if let Some(time) = time.strip_suffix(name) {
            return Some((time.trim_end(), 0));
        }
    }
    let Some(at) = time.find(['+', '-']) else { return Some((time, 0)) };
    let (time, offset) = time.split_at(at);
    let digits = offset[1..].replace(':', "");
    let (hours, minutes) = match digits.len() {
        2 => (digits.as_str(), "0"),
        4 => digits.split_at_checked(2)?,
        _ => return None,
    };
    let (hours, minutes): (i64, i64) = (hours.parse().ok()?, minutes.parse().ok()?);
    if !(0..24).contains(&hours) || !(0..60).contains(&minutes) {
        return None;
    }
    let offset_ms = (hours * 60 + minutes) * MINUTE_MS;
    Some((time.trim_end(), if offset.starts_with('-') { -offset_ms } else { offset_ms }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_of_time_is_one_that_somebody_may_wait_for() {
        assert_eq!(duration(" 2m"), Ok(Duration::from_secs(120)));
        assert_eq!((duration("365d"), span("0s")), (Ok(LONGEST), Ok(Duration::ZERO)));
        for text in ["0s", "2", "", "366d", "20000years", "99999999999999999999s"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn noon_in_berlin_is_ten_in_utc() {
        const NOON: i64 = 1_785_578_400_000;
        for text in [
            "2026-08-01T12:00:00+02:00",
            "2026-08-01 12:00:00 +0200",
            "2026-08-01t12:00+02",
            "2026-08-01T10:00:00Z",
            "2026-08-01 10:00 UTC",
            "2026-08-01 10:00:00",
            "2026-08-01T05:30:00.000-04:30",
        ] {
            assert_eq!(moment(text), Some(NOON), "{text}");
        }
        assert_eq!(moment("2026-08-01"), Some(NOON - 10 * 60 * MINUTE_MS));
        assert_eq!(moment("1970-01-01T00:00:01.5Z"), Some(1500));
        assert_eq!(moment("1970-01-01 00:00+01:00"), Some(-60 * MINUTE_MS));
    }

    #[test]
    fn what_is_no_moment_is_none() {
        for text in [
            "",
            "12:00",
            "2026-13-01",
            "2026-02-30",
            "01/02/2026",
            "2026-08-01 12:00 CEST",
            "2026-08-01T12:00+2",
            "2026-08-01T12:00+25:00",
            "2026-08-01T12:00+ä0",
            "tomorrow",
        ] {
            assert_eq!(moment(text), None, "{text}");
        }
    }
}
