//! Warns of records with suspicious timestamps: in another unit than milliseconds, or so old
//! that the topic will delete them. They are written all the same, and the user is warned
//! once.

use ottla_cli::output;
use ottla_client::Client;

const HOUR_MS: i64 = 60 * 60 * 1000;

pub(super) struct Dates {
    /// The topic's `retention.ms`; `None` if it deletes nothing by age.
    kept_ms: Option<i64>,
    was_told: bool,
}

impl Dates {
    /// Takes the answer of the first node that gives one, so as not to wait for a controller.
    pub(super) async fn of(client: &Client, topic: &str) -> Self {
        let described = client.admin().local_topic(topic).await.ok();
        Self { kept_ms: described.as_ref().and_then(|it| it.retention_ms()), was_told: false }
    }

    /// A warning about a record with this timestamp, if there is reason for one.
    pub(super) fn doubt(&mut self, timestamp_ms: Option<i64>) -> Option<String> {
        let timestamp = timestamp_ms.filter(|_| !self.was_told)?;
        let doubt = self.at(timestamp, ottla_host::wall_clock_ms())?;
        self.was_told = true;
        Some(doubt)
    }

    fn at(&self, timestamp: i64, now_ms: i64) -> Option<String> {
        let date = output::time(timestamp);
        if timestamp > now_ms.saturating_add(HOUR_MS) {
            return Some(format!(
                "the record is dated {date}, which is in the future; timestamps are milliseconds since \
                 1970"
            ));
        }
        let kept = self.kept_ms.filter(|kept| now_ms.saturating_sub(timestamp) > *kept)?;
        Some(format!(
            "the record is dated {date}, and its topic deletes records older than {kept} ms \
             (retention.ms); timestamps are milliseconds since 1970"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_in_seconds_or_microseconds_is_told_once() {
        const NOW: i64 = 1_790_000_000_000;
        let mut dates = Dates { kept_ms: Some(24 * HOUR_MS), was_told: false };
        assert_eq!(dates.at(NOW, NOW), None);
        assert_eq!(dates.at(NOW - 24 * HOUR_MS, NOW), None);
        let seconds = dates.at(NOW / 1000, NOW).expect("told");
        assert!(seconds.contains("1970-01-21T") && seconds.contains("86400000 ms"), "{seconds}");
        assert!(dates.at(NOW * 1000, NOW).expect("told").contains("in the future"));
        assert!(dates.doubt(None).is_none());
        assert!(dates.doubt(Some(1)).is_some() && dates.doubt(Some(1)).is_none());
        assert_eq!(Dates { kept_ms: None, was_told: false }.at(1, NOW), None, "all is kept");
    }
}
