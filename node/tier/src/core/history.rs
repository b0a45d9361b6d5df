//! Decides whether a catalog is an earlier state of this cluster.
//!
//! Metadata that returns to a snapshot keeps its claim of the bucket, and reuses offsets and versions.
//! But its nodes register again, with random process ids that the abandoned history does not have.

use ottla_metadata::image::Image;
use ottla_proto::{IncarnationId, NodeId};
use std::collections::BTreeSet;

pub(crate) type Registrations = BTreeSet<(NodeId, IncarnationId)>;

pub(crate) fn registrations(image: &Image) -> Registrations {
    image.brokers.values().map(|broker| (broker.node_id, broker.incarnation)).collect()
}

/// Returns why `current` cannot descend from a catalog. `current` must be read after the catalog was
/// listed. Catalogs of older releases have no registrations.
pub(crate) fn divergence(
    catalog: &Image,
    registrations: Option<&Registrations>,
    current: &Image,
) -> Option<String> {
    if catalog.offset > current.offset {
        let (ahead, own) = (catalog.offset, current.offset);
        return Some(format!("it has metadata offset {ahead}, but the cluster was at {own}"));
    }
    // A broker's epoch is the offset of its registration.
    let mut earlier = current.brokers.values().filter(|it| it.epoch.0 <= catalog.offset.0);
    if let Some(known) = registrations
        && let Some(broker) = earlier.find(|it| !known.contains(&(it.node_id, it.incarnation)))
    {
        return Some(format!("it lacks a registration of node {}", broker.node_id));
    }
    catalog.remote.logs.iter().find_map(|(id, log)| {
        let (name, own) = (&current.topics.get(&id.topic)?.name, current.remote.log(*id));
        // A deletion raises the start within a version.
        let is_same = *log == own || (log.start < own.start && log.starting_at(own.start) == *own);
        (log.version >= own.version && !is_same)
            .then(|| format!("it has unknown uploads of {name}-{}", id.index))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::tests::partition;
    use ottla_metadata::image::{Broker, Topic};
    use ottla_metadata::records::RemoteLog;
    use ottla_proto::{BrokerEpoch, DirectoryId, MetadataOffset};

    /// Node 1 has registered at `epoch`, and the partition's remote log is `(version, end)`.
    fn image(offset: u64, epoch: u8, (version, end): (u64, u64)) -> Image {
        let (id, node_id) = (partition().topic, NodeId(1));
        let (host, port, rack, kafka, listeners, levels) = Default::default();
        let broker = Broker {
            node_id,
            epoch: BrokerEpoch(epoch.into()),
            incarnation: IncarnationId::from_wire(&[epoch; 16]).unwrap(),
            directory: DirectoryId::from_wire(&[1; 16]).unwrap(),
            host,
            port,
            rack,
            kafka,
            listeners,
            fenced: false,
            shutting_down: false,
            levels,
        };
        let (name, config, memory_until) = Default::default();
        let mut image = Image { offset: MetadataOffset(offset), ..Image::default() };
        image.brokers.insert(node_id, broker.into());
        image.topics.insert(
            id,
            Topic { id, name, partitions: 1, config, memory_until, renamed: None }.into(),
        );
        let log = RemoteLog { version, end, ..RemoteLog::default() };
        image.remote.logs.insert(partition(), log.into());
        image
    }

    #[test]
    fn offsets_registrations_and_uploads_each_reveal_another_history() {
        let catalog = image(50, 10, (5, 100));
        // With and without the registrations, which older releases do not store.
        let diverges = |current: Image| {
            [Some(&registrations(&catalog)), None]
                .map(|it| divergence(&catalog, it, &current).is_some())
        };
        assert_eq!(diverges(catalog.clone()), [false, false]);
        assert_eq!(diverges(image(60, 51, (6, 110))), [false, false]);
        assert_eq!(diverges(image(49, 10, (5, 100))), [true, true]);
        assert_eq!(diverges(image(60, 50, (6, 110))), [true, false]);
        assert_eq!(diverges(image(60, 51, (4, 90))), [true, true]);
        assert_eq!(diverges(image(60, 51, (5, 95))), [true, true]);
    }
}
