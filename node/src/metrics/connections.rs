//! Connections to the gRPC port.

use super::encoder::Encoder;
use ottla_broker::connection::Connections;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, connections: &Connections) -> fmt::Result {
    let help = "Open connections to the gRPC port";
    to.gauge(("connections", help, None), connections.count() as u64)?;
    let help = "Requests and streams that are open on them";
    to.gauge(("requests_open", help, None), connections.requests() as u64)?;
    let help = "Connections that were silent longest when there were too many";
    to.counter(("connections_closed", help, None), connections.closed())?;
    let help = "Requests of connections that had too many open";
    to.counter(("requests_refused", help, None), connections.refused())
}
