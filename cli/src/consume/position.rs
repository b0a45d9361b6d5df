//! Positions on the command line: those of the client library, and times that need a clock or
//! a calendar.

use ottla_cli::output::time;
use ottla_client::{Client, ClientError, StartPosition, TopicPartition};
use std::time::{SystemTime, UNIX_EPOCH};

/// `start`, `end`, an offset, or `@TIME`: milliseconds since 1970, a date and perhaps a
/// time such as 2026-01-31T12:00:00Z, or a duration before now such as `@-1h`.
pub(crate) fn parse_from(text: &str) -> Result<StartPosition, String> {
    parse_from_at(text, SystemTime::now())
}

fn parse_from_at(text: &str, now: SystemTime) -> Result<StartPosition, String> {
    match text {
        // As Kafka's tools and kcat say it.
        "earliest" | "beginning" => return Ok(StartPosition::Start),
        "latest" => return Ok(StartPosition::End),
        _ => {}
    }
    if let Ok(position) = text.parse() {
        return Ok(position);
    }
    let wrong = || {
        "is not one of start, end, OFFSET, -N, @MILLISECONDS, @-1h, @2026-01-31T12:00:00+02:00 \
         (UTC if no time zone is given)"
            .to_owned()
    };
    let time = text.strip_prefix('@').ok_or_else(wrong)?;
    let since = match time.strip_prefix('-') {
        Some(ago) => {
            let ago = humantime::parse_duration(ago).map_err(|_| wrong())?;
            let time = now.checked_sub(ago).ok_or_else(wrong)?;
            let since = time.duration_since(UNIX_EPOCH).ok();
            since.and_then(|since| i64::try_from(since.as_millis()).ok())
        }
        None => Some(ottla_input::moment(time).ok_or_else(wrong)?),
    };
    let since = since.filter(|since| *since >= 0).ok_or("is before 1970")?;
    Ok(StartPosition::Timestamp(since))
}

/// A warning for a valid time that is probably in another unit than milliseconds.
pub(crate) fn doubt(position: StartPosition) -> Option<String> {
    /// In this range, seconds are later than March 1973 and milliseconds earlier. So the
    /// number is probably in seconds.
    const SECONDS: std::ops::Range<i64> = 100_000_000..100_000_000_000;
    /// The year 5138, in milliseconds.
    const MICROSECONDS: i64 = 100_000_000_000_000;
    let StartPosition::Timestamp(ms) = position else { return None };
    let unit = match ms {
        _ if SECONDS.contains(&ms) => "seconds",
        MICROSECONDS.. => "microseconds",
        _ => return None,
    };
    Some(format!(
        "@{ms} is {}: times are milliseconds since 1970, and this looks like {unit}",
        time(ms)
    ))
}

/// Where `ottla consume` begins in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Begin {
    At(StartPosition),
    /// So many offsets before the end.
    Last(u64),
}

/// As [`parse_from`], and `-10`.
pub(super) fn parse_begin(text: &str) -> Result<Begin, String> {
    match text.strip_prefix('-') {
        Some(count) => {
            let wrong = |_| "is not a valid record count, such as -10".to_owned();
            count.parse().map(Begin::Last).map_err(wrong)
        }
        None => parse_from(text).map(Begin::At),
    }
}

/// Where `ottla consume` stops in each partition: before this position, or at the end offset of
/// when the command started if that is earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Until(StartPosition);

impl Until {
    /// The offset to stop before, in a partition whose end offset is `end`.
    pub(super) async fn of(
        self,
        client: &Client,
        one: &TopicPartition,
        end: u64,
    ) -> Result<u64, ClientError> {
        let before = match self.0 {
            StartPosition::End => end,
            position => client.offset_of(&one.topic, one.partition, position).await?,
        };
        Ok(before.min(end))
    }
}

pub(super) fn parse_until(text: &str) -> Result<Until, String> {
    match parse_from(text)? {
        StartPosition::Start => Err("reads nothing: it stops where it starts".to_owned()),
        position => Ok(Until(position)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn times_are_read_in_three_ways() {
        let now = UNIX_EPOCH + Duration::from_secs(7200);
        let at = |text| parse_from_at(text, now);
        assert_eq!(at("@1500"), Ok(StartPosition::Timestamp(1500)));
        assert_eq!(at("@1970-01-01T00:01:00Z"), Ok(StartPosition::Timestamp(60_000)));
        assert_eq!(at("@1970-01-01T02:01:00+02:00"), Ok(StartPosition::Timestamp(60_000)));
        assert_eq!(at("@1970-01-02"), Ok(StartPosition::Timestamp(86_400_000)));
        assert_eq!(at("@-1h"), Ok(StartPosition::Timestamp(3_600_000)));
        assert_eq!([at("end"), at("latest")], [Ok(StartPosition::End), Ok(StartPosition::End)]);
        assert_eq!(at("earliest"), Ok(StartPosition::Start));
        assert_eq!(at("17"), Ok(StartPosition::Offset(17)));
    }

    #[test]
    fn nonsense_is_refused() {
        let now = UNIX_EPOCH + Duration::from_secs(7200);
        for text in [
            "",
            "@",
            "@-",
            "@tomorrow",
            "-1",
            "@-3h",
            "@-5",
            "@-20000years",
            "first",
            "@1970-01-01T01:00+02:00",
        ] {
            assert!(parse_from_at(text, now).is_err(), "{text}");
        }
        assert!(parse_until("start").is_err());
        assert_eq!(parse_until("7"), Ok(Until(StartPosition::Offset(7))));
        assert_eq!(parse_begin("-10"), Ok(Begin::Last(10)));
        assert!(parse_begin("-ten").is_err());
    }

    #[test]
    fn a_time_in_another_unit_is_told() {
        let doubted = |ms| doubt(StartPosition::Timestamp(ms));
        let told = doubted(1_790_000_000).expect("seconds");
        assert!(told.contains("is 1970-01-21T") && told.ends_with("looks like seconds"), "{told}");
        assert!(doubted(1_790_000_000_000_000).is_some_and(|told| told.ends_with("microseconds")));
        for ms in [0, 1500, 1_790_000_000_000] {
            assert_eq!(doubted(ms), None);
        }
    }
}
