//! Lag of the groups that this node coordinates.

use super::encoder::{Encoder, SECONDS};
use ottla_broker::group::{Lag, Lags};
use prometheus_client::registry::Unit;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, lags: &Lags) -> fmt::Result {
    let help = "Committed records that a group has not consumed yet";
    let records = lags.known.iter().map(|lag| (labels(lag), lag.records));
    to.gauges(("group_lag", help, Some(&Unit::Other("records".into()))), records)?;
    let help = "Age of the first record that a group has not consumed yet";
    let ages = lags.known.iter().map(|lag| (labels(lag), lag.seconds));
    to.gauges(("group_lag", help, SECONDS), ages)?;
    let help = "Partitions omitted from the group lag metrics";
    let unit = Unit::Other("partitions".into());
    to.gauge(("group_lag_left_out", help, Some(&unit)), lags.left_out as u64)
}

fn labels(lag: &Lag) -> [(&'static str, String); 3] {
    let Lag { group, topic, partition, .. } = lag;
    [("group", group.to_string()), ("topic", topic.clone()), ("partition", partition.to_string())]
}
