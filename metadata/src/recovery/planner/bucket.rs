//! Updates stale metadata from the catalog in the bucket. Garbage collection may have deleted the
//! manifests that the survivors know.

use super::{Planner, Request};
use crate::image::{Broker, Topic};
use crate::records::BucketClaim;
use ottla_proto::BrokerEpoch;
use std::sync::Arc;

impl Request {
    /// The claim whose catalogs are this cluster's.
    #[must_use]
    pub fn bucket_claim(&self) -> Option<BucketClaim> {
        let remains = self.others.iter().chain([&self.own]).map(|it| &it.remains);
        remains.flat_map(|it| [&it.image, &it.catalog]).max_by_key(|it| it.offset)?.remote.claim
    }
}

impl Planner<'_> {
    /// Topics that the catalog lacks are kept, because a recovery deletes nothing.
    pub(super) fn adopt_bucket_catalog(&mut self) {
        let (image, report) = (&mut self.image, &mut self.report);
        let Some(newer) = self.request.bucket.as_ref().filter(|it| it.offset > image.offset) else {
            return;
        };
        report.source =
            format!("{}, and the bucket's catalog, at offset {}", report.source, newer.offset);
        for (id, topic) in
            image.topics.clone().into_iter().filter(|(id, _)| !newer.topics.contains_key(id))
        {
            let name = match newer.topic_ids.contains_key(&topic.name) {
                true => format!("recovered-{id}"),
                false => topic.name.clone(),
            };
            report.warnings.push(format!("topic `{name}` was deleted, and may be incomplete"));
            image.topics.insert(id, Arc::new(Topic { name, ..Topic::clone(&topic) }));
        }
        newer.topics.keys().for_each(|id| drop(image.deleted.remove(id)));
        image.topics.extend(newer.topics.clone());
        image.topic_ids = image.topics.values().map(|it| (it.name.clone(), it.id)).collect();
        for (id, partition) in &newer.partitions {
            // A catalog does not describe the nodes that joined later.
            if partition.replicas.iter().all(|node| image.brokers.contains_key(node)) {
                image.partitions.insert(*id, Arc::clone(partition));
            }
        }
        image.remote.logs.extend(newer.remote.logs.clone());
        image.remote.claim = newer.remote.claim;
        image.settings.extend(newer.settings.clone());
        image.group_configs = newer.group_configs.clone();
        image.access = newer.access.clone();
        image.next_producer_id = newer.next_producer_id;
        // A stale registration from before a catalog would count as a sign of another history.
        image.offset = newer.offset;
        for (id, broker) in image.brokers.clone() {
            image.offset.0 += 1;
            let epoch = BrokerEpoch(image.offset.0);
            image.brokers.insert(id, Arc::new(Broker { epoch, ..Broker::clone(&broker) }));
        }
    }
}
