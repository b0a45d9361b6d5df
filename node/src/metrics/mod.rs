//! The metrics of `/metrics` on the HTTP port, as OpenMetrics text or in Prometheus' older
//! format (`plain`). Names are `ottla_<area>_<what>_<unit>`.
//!
//! Each part of the node keeps its own figures. A function per area reads them at a scrape.
//!
//! Not its job: measuring.

mod access;
mod changes;
mod cluster;
mod connections;
mod disks;
mod encoder;
mod groups;
mod health;
mod histogram;
mod integrity;
mod logs;
mod machine;
mod mirrors;
mod partitions;
mod plain;
mod quotas;
mod replication;
mod requests;
mod shares;
#[cfg(test)]
mod tests;
mod tiering;
mod tls;
mod transactions;

pub(crate) use changes::Changes;

use crate::node::Node;
use encoder::register;
use ottla_broker::connection::Connections;
use ottla_proto::NodeId;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;

pub(crate) use plain::{Format, shown_as};

pub(crate) struct Metrics {
    /// Metrics whose number does not grow with the cluster's contents.
    few: Registry,
    /// Metrics per group, partition and mirror.
    many: Registry,
}

impl Metrics {
    pub(crate) fn new(node: &Node, connections: Arc<Connections>, changes: Arc<Changes>) -> Self {
        let runtime = &node.runtime;
        let mut few = Registry::with_prefix("ottla");
        let (started, node_id) = (ottla_host::unix_time(), NodeId(node.config.node_id));
        let (broker, coordinator) = (Arc::clone(&runtime.broker), runtime.transactions());
        let (quotas, shared) = (Arc::clone(&node.quotas), Arc::clone(&node.shared));
        let (metadata, replicas, certificates) =
            (node.metadata.clone(), node.replicas.clone(), node.certificates.clone());
        let tier = node.tier.clone();
        register(&mut few, move |to| {
            machine::encode(to, started)?;
            disks::encode(to, &replicas.disks())?;
            cluster::encode(to, node_id, &metadata, &changes)?;
            requests::encode(to, broker.metrics())?;
            requests::encode_rejections(to, broker.clients())?;
            quotas::encode(to, &quotas)?;
            connections::encode(to, &connections)?;
            health::encode(to, &broker.conditions(), &connections.pools)?;
            tls::encode(to, &certificates)?;
            access::encode(to, broker.authorizer())?;
            transactions::encode(to, &coordinator)?;
            logs::encode(to, &shared)?;
            tier.iter().try_for_each(|tier| tiering::encode_requests(to, tier))?;
            integrity::encode(to, &replicas.integrity())?;
            replication::encode(to, &replicas.figures())
        });

        let mut many = Registry::with_prefix("ottla");
        let (metadata, replicas) = (node.metadata.clone(), node.replicas.clone());
        let (lags, backlog) = (runtime.lags(), runtime.backlog());
        let (runtime, tier) = (Arc::clone(runtime), node.tier.clone());
        register(&mut many, move |to| {
            let (image, led) = (metadata.image(), replicas.led());
            partitions::encode(to, &image, &led)?;
            tier.iter().try_for_each(|tier| tiering::encode_topics(to, tier, &image, &led))?;
            mirrors::encode(to, &metadata.image().mirrors, &runtime.mirrors())?;
            // Cloned, so that encoding does not hold the channels' locks.
            let (lags, backlog) = (Arc::clone(&lags.borrow()), Arc::clone(&backlog.borrow()));
            groups::encode(to, &lags)?;
            shares::encode(to, &backlog)
        });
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
