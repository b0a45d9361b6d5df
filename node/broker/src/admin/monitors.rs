//! The health conditions that need a history: disks that fill, and Kafka ports that stop responding.

use super::forecast::{Growth, Sizes};
use crate::Broker;
use ottla_host::Network;
use ottla_metadata::image::Image;
use ottla_metadata::records::Tiering;
use ottla_proto::health::{DISK_FILLING, KAFKA_UNREACHABLE};
use ottla_proto::v1::HealthCondition;
use ottla_replication::DiskStatus;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
const NAMED_TOPICS: usize = 3;
const MIB: f64 = 1024.0 * 1024.0;

const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Each node probes those with the next ids.
const PROBED_NODES: usize = 2;

pub(crate) struct Monitors {
    /// Without TLS.
    network: Arc<dyn Network>,
    disks: Mutex<Vec<HealthCondition>>,
    ports: Mutex<Vec<HealthCondition>>,
}

impl Monitors {
    pub(crate) fn new(network: Arc<dyn Network>) -> Self {
        Self { network, disks: Mutex::default(), ports: Mutex::default() }
    }

    pub(super) fn conditions(&self) -> Vec<HealthCondition> {
        [&self.disks, &self.ports].map(|it| it.lock().clone()).concat()
    }

    pub(crate) async fn run(&self, broker: &Broker) {
        tokio::join!(self.watch_disks(broker), self.probe_ports(broker));
    }

    async fn watch_disks(&self, broker: &Broker) {
        let (mut growth, mut last) = (BTreeMap::<usize, Growth>::new(), Instant::now());
        loop {
            sleep(SAMPLE_INTERVAL).await;
            if !broker.replicas.opening().borrow().is_done() {
                continue;
            }
            let hours =
                std::mem::replace(&mut last, Instant::now()).elapsed().as_secs_f64() / 3600.0;
            let (image, mut logs) = (broker.metadata.image(), broker.replicas.logs());
            // A replica that is being copied grows much faster than its topic.
            logs.retain(|log| {
                image.restore_of(log.id.topic).is_none()
                    && image
                        .partitions
                        .get(&log.id)
                        .is_some_and(|it| it.isr.contains(&broker.node_id))
            });
            let conditions =
                broker.replicas.disks().into_iter().enumerate().filter_map(|(index, disk)| {
                    let mut sizes = Sizes::from_iter(
                        logs.iter()
                            .filter(|it| it.directory == index)
                            .map(|it| (Some(it.id), it.bytes)),
                    );
                    let space = disk.space?;
                    // The journal grows quickly under load, but only up to its limit.
                    let journal = if disk.activity.has_journal_volume {
                        0
                    } else {
                        disk.activity.journal_bytes
                    };
                    let known = space.free + disk.log_bytes + disk.set_aside_bytes + journal;
                    sizes.insert(None, space.total.saturating_sub(known));
                    let growth = growth.entry(index).or_default();
                    growth.sample(sizes, hours);
                    forecast(&image, &disk, growth)
                });
            *self.disks.lock() = conditions.collect();
        }
    }

    async fn probe_ports(&self, broker: &Broker) {
        let connects = async |host: &str, port| {
            timeout(PROBE_TIMEOUT, self.network.connect(host, port))
                .await
                .is_ok_and(|it| it.is_ok())
        };
        // The advertised addresses may work only outside the cluster's network.
        let mut has_connected = false;
        let mut failed = BTreeMap::new();
        loop {
            sleep(PROBE_INTERVAL).await;
            let (image, before) = (broker.metadata.image(), std::mem::take(&mut failed));
            let mut peers = Vec::from_iter(
                image
                    .brokers
                    .values()
                    .filter(|it| it.is_active() && it.node_id != broker.node_id)
                    .cloned(),
            );
            peers.sort_by_key(|it| it.node_id < broker.node_id);
            for peer in peers.into_iter().take(PROBED_NODES) {
                let Some((host, port)) = &peer.kafka else { continue };
                if connects(host, *port).await {
                    has_connected = true;
                // Other conditions report a node that is not reachable at all.
                } else if has_connected && connects(&peer.host, peer.port).await {
                    failed.insert(
                        peer.epoch,
                        format!(
                            "it cannot connect to the Kafka port of node {} at {host}:{port}",
                            peer.node_id
                        ),
                    );
                }
            }
            let repeated = failed.iter().filter(|(epoch, _)| before.contains_key(*epoch));
            *self.ports.lock() =
                repeated.map(|(_, message)| KAFKA_UNREACHABLE.with(message)).collect();
        }
    }
}

fn forecast(image: &Image, disk: &DiskStatus, growth: &Growth) -> Option<HealthCondition> {
    let free = (disk.space?.free + disk.set_aside_bytes).checked_sub(disk.levels.writes)?;
    let hours = growth.hours_until_full(free, |id| {
        let topic = image.topics.get(&id).filter(|it| !it.config.cleanup_policy.compacts())?;
        let retention = if topic.tiering() == Tiering::Offload {
            topic.config.local_retention()
        } else {
            topic.config.total_retention()
        };
        Some(retention.ms? as f64 / 3_600_000.0)
    })?;
    let fastest =
        growth.rates().into_iter().take(NAMED_TOPICS).filter(|it| it.1 > 0.0).map(|(id, rate)| {
            let name = id.and_then(|id| image.topics.get(&id)).map_or("other files", |it| &it.name);
            format!("{name} ({:.1} MiB/h)", rate / MIB)
        });
    let when =
        if hours < 48 { format!("within {hours} h") } else { format!("in {} days", hours / 24) };
    Some(DISK_FILLING.with(format!(
        "data directory {} will be full {when} at this rate; fastest growth: {}",
        disk.directory.path.display(),
        Vec::from_iter(fastest).join(", ")
    )))
}
