//! Metrics of the quotas of client ids.

use super::encoder::{Encoder, SECONDS};
use ottla_broker::quotas::Quotas;
use std::fmt;
use std::time::Duration;

/// Totals per quota, since there may be any number of client ids.
pub(super) fn encode(to: &mut Encoder<'_>, quotas: &Quotas) -> fmt::Result {
    let figures = quotas.figures();
    let all = || figures.iter().map(|(quota, figures)| ([("quota", quota.as_str())], figures));
    let help = "Time for which clients were throttled";
    let above = all().map(|(label, of)| (label, Duration::from_micros(of.above).as_secs_f64()));
    to.counters(("quota_throttled", help, SECONDS), above)?;
    let help = "Requests rejected because the client ignored throttling";
    to.counters(("quota_refused", help, None), all().map(|(label, of)| (label, of.refused)))
}
