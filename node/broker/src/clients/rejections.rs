//! Keeps recent rejections in about 3 MB, and decides which are logged. Pure.

use super::{Identity, Reason};
use ottla_proto::v1;
use std::collections::BTreeMap;

pub(super) const MAX_MESSAGE_BYTES: usize = 512;
const MAX_CLIENTS: usize = 500;
const MAX_PER_CLIENT: usize = 8;
const RETENTION_MS: u64 = 24 * 3_600_000;

/// In each interval, a client's reason is logged once, and the node logs at most `MAX_LINES`.
const LOG_INTERVAL_MS: u64 = 60_000;
const MAX_LINES: usize = 20;

#[derive(Debug)]
struct Rejection {
    reason: Reason,
    message: String,
    count: u64,
    last_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// Each client's latest rejection is last.
    by_client: BTreeMap<Identity, Vec<Rejection>>,
    pub(super) totals: BTreeMap<&'static str, u64>,
    /// The lines of the current interval, and when it started.
    logged: Vec<(Identity, Reason)>,
    interval_start_ms: i64,
}

impl Rejections {
    /// Returns whether to log the rejection.
    pub(super) fn record(
        &mut self,
        client: &Identity,
        reason: Reason,
        message: &str,
        now_ms: i64,
    ) -> bool {
        *self.totals.entry(reason.name).or_default() += 1;
        if self.by_client.len() == MAX_CLIENTS
            && !self.by_client.contains_key(client)
            && let Some((oldest, _)) = self.by_client.iter().min_by_key(|(it, all)| {
                // Strangers must not displace users.
                let has_logged_in = !["", ottla_access::ANONYMOUS].contains(&&*it.user);
                (has_logged_in, all.last().map(|it| it.last_ms))
            })
        {
            self.by_client.remove(&oldest.clone());
        }
        let all = self.by_client.entry(client.clone()).or_default();
        let same = all.iter().position(|it| it.reason == reason && it.message == message);
        let count = same.map_or(0, |index| all.remove(index).count) + 1;
        if all.len() == MAX_PER_CLIENT {
            // One reason with varying messages must not displace the others.
            all.remove(all.iter().position(|it| it.reason == reason).unwrap_or(0));
        }
        all.push(Rejection { reason, message: message.to_owned(), count, last_ms: now_ms });
        reason.is_logged && self.admit_line(client, reason, now_ms)
    }

    fn admit_line(&mut self, client: &Identity, reason: Reason, now_ms: i64) -> bool {
        if now_ms.abs_diff(self.interval_start_ms) >= LOG_INTERVAL_MS {
            (self.logged, self.interval_start_ms) = (Vec::new(), now_ms);
        }
        let line = (client.clone(), reason);
        let is_admitted = self.logged.len() < MAX_LINES && !self.logged.contains(&line);
        self.logged.extend(is_admitted.then_some(line));
        is_admitted
    }

    /// Returns each client's rejections, the latest first.
    pub(super) fn recent(
        &self,
        now_ms: i64,
    ) -> impl Iterator<Item = (&Identity, v1::ClientRejection)> {
        self.by_client.iter().flat_map(move |(client, all)| {
            let recent =
                all.iter().rev().filter(move |it| now_ms.abs_diff(it.last_ms) < RETENTION_MS);
            recent.map(move |it| (client, it.to_wire()))
        })
    }
}

impl Rejection {
    fn to_wire(&self) -> v1::ClientRejection {
        v1::ClientRejection {
            reason: self.reason.name.to_owned(),
            message: self.message.clone(),
            remedy: self.reason.remedy.to_owned(),
            count: self.count,
            last_at_ms: self.last_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Protocol;

    const REASON: Reason = Reason::UNSUPPORTED_REQUEST;

    fn client(number: i64) -> Identity {
        Identity {
            client_id: number.to_string(),
            user: String::new(),
            host: [127, 0, 0, 1].into(),
            protocol: Protocol::Kafka,
            software: String::new(),
        }
    }

    #[test]
    fn repetitions_are_counted_logged_once_a_minute_and_forgotten_after_a_day() {
        let mut all = Rejections::default();
        let logged = [0, 59_999, 60_000].map(|now| all.record(&client(1), REASON, "m", now));
        assert_eq!(logged, [true, false, true]);
        assert_eq!(Vec::from_iter(all.recent(86_459_999).map(|(_, it)| it.count)), [3]);
        assert_eq!(all.recent(86_460_000).count(), 0);
    }

    #[test]
    fn a_flood_is_bounded_and_keeps_the_latest_clients_and_rare_reasons() {
        let (mut all, mut lines) = (Rejections::default(), 0);
        for now in 0..600 {
            lines += usize::from(all.record(&client(now), Reason::REQUEST_TOO_LARGE, "rare", now));
            for message in 0..20 {
                lines += usize::from(all.record(&client(now), REASON, &message.to_string(), now));
            }
        }
        assert_eq!((lines, all.totals[REASON.name]), (MAX_LINES, 12_000));
        assert_eq!(all.recent(600).count(), MAX_CLIENTS * MAX_PER_CLIENT);
        assert!(all.recent(600).all(|(_, it)| it.last_at_ms >= 100));
        assert_eq!(all.recent(600).filter(|(_, it)| it.message == "rare").count(), MAX_CLIENTS);
    }
}
