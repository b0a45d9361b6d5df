//! Connections of clients and other nodes.

use super::encoder::Encoder;
use ottla_broker::connection::Connections;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, connections: &Connections) -> fmt::Result {
    let help = "Open connections to the gRPC, Kafka and REST ports";
    to.gauge(("connections", help, None), connections.count() as u64)?;
    let help = "Open requests and streams on the gRPC port";
    to.gauge(("requests_open", help, None), connections.requests() as u64)?;
    let help = "Idle connections closed because of the connection limit";
    to.counter(("connections_closed", help, None), connections.closed())?;
    let help = "Requests rejected because of the per-connection limit";
    to.counter(("requests_refused", help, None), connections.refused())
}
