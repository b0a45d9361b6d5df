//! The metrics of `/metrics` on the HTTP port, as OpenMetrics text or in Prometheus' older
//! format (`plain`). Names are `ottla_<area>_<what>_<unit>`.
//!
//! Each part of the node keeps its own figures. A collector per area reads them at a scrape.
//!
//! Not its job: measuring.

mod access;
mod changes;
mod cluster;
mod connections;
mod disks;
mod groups;
mod histogram;
mod logs;
mod machine;
mod partitions;
mod plain;
mod quotas;
mod replication;
mod requests;
mod shares;
#[cfg(test)]
mod tests;
mod tls;
mod transactions;

pub(crate) use changes::Changes;

use crate::node::Node;
use ottla_broker::connection::Connections;
use ottla_proto::NodeId;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

pub(crate) use plain::{Format, shown_as};

pub(crate) struct Metrics {
    /// Metrics whose number does not grow with the cluster's contents.
    few: Registry,
    /// Metrics per group and partition.
    many: Registry,
}

impl Metrics {
    pub(crate) fn new(node: &Node, connections: Arc<Connections>, changes: Arc<Changes>) -> Self {
        let Node { runtime, metadata, .. } = node;
        let [for_disks, for_led, for_figures] = [(); 3].map(|()| node.replicas.clone());
        let (node_id, metadata) = (NodeId(node.config.node_id), metadata.clone());
        let mut few = Registry::with_prefix("ottla");
        few.register_collector(Box::new(machine::Machine { started: SystemTime::now() }));
        few.register_collector(Box::new(disks::Disks(move || for_disks.disks())));
        let mut many = Registry::with_prefix("ottla");
        let partitions =
            partitions::Partitions { metadata: metadata.clone(), led: move || for_led.led() };
        many.register_collector(Box::new(partitions));
        few.register_collector(Box::new(cluster::Cluster { node_id, metadata, changes }));
        few.register_collector(Box::new(requests::Shown(Arc::clone(runtime.broker.metrics()))));
        few.register_collector(Box::new(quotas::Shown(Arc::clone(&node.quotas))));
        few.register_collector(Box::new(connections::Shown(connections)));
        few.register_collector(Box::new(tls::Shown(node.tls.clone())));
        few.register_collector(Box::new(access::Shown(Arc::clone(runtime.broker.authorizer()))));
        few.register_collector(Box::new(transactions::Shown(runtime.transactions())));
        few.register_collector(Box::new(logs::Logs(Arc::clone(&node.shared))));
        few.register_collector(Box::new(replication::Replication(move || for_figures.figures())));
        many.register_collector(Box::new(groups::Groups(runtime.lags())));
        many.register_collector(Box::new(shares::Shares(runtime.backlog())));
        Self { few, many }
    }

    /// All metrics, with their current values.
    pub(crate) fn text(&self) -> Result<String, fmt::Error> {
        encoded(&[&self.few, &self.many])
    }

    /// The metrics whose number does not grow with the cluster's contents.
    pub(crate) fn public_text(&self) -> Result<String, fmt::Error> {
        encoded(&[&self.few])
    }
}

fn encoded(registries: &[&Registry]) -> Result<String, fmt::Error> {
    let mut text = String::new();
    for registry in registries {
        encode_registry(&mut text, registry)?;
    }
    encode_eof(&mut text)?;
    Ok(text)
}
