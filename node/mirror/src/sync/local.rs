//! The groups and queues that have offsets in a mirror's topics on this cluster.

use crate::Result;
use crate::link::Cluster;
use crate::source::GroupKey;
use futures::future::join_all;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{MirroredOffset, mirror_request::Call};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, GROUPS_TOPIC, SHARES_TOPIC};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct LocalGroups {
    pub(crate) groups: BTreeMap<GroupKey, Vec<MirroredOffset>>,
    pub(crate) is_complete: bool,
}

impl LocalGroups {
    pub(crate) async fn read(cluster: &dyn Cluster, image: &Image, mirror: &str) -> Self {
        let (deadline, nodes) =
            (Instant::now() + TIMEOUT, image.brokers.values().filter(|it| !it.fenced));
        let calls = Vec::from_iter(
            nodes.map(|it| cluster.call_node(it.node_id, Call::Groups(mirror.into()), deadline)),
        );
        let (mut groups, mut coordinators) = (BTreeMap::new(), 0);
        for response in join_all(calls).await.into_iter().flatten() {
            coordinators += response.coordinators;
            groups.extend(
                response.groups.into_iter().map(|it| {
                    (GroupKey { name: it.group, is_share: it.is_share_group }, it.offsets)
                }),
            );
        }
        let topics =
            [GROUPS_TOPIC, SHARES_TOPIC].into_iter().filter_map(|it| image.topic_by_name(it));
        Self { groups, is_complete: coordinators >= topics.map(|it| it.partitions).sum() }
    }

    pub(crate) fn complete(self) -> Result<Self> {
        let error = || {
            ApiError::new(
                ErrorReason::CoordinatorNotAvailable,
                "a coordinator here did not list its groups",
            )
        };
        if self.is_complete { Ok(self) } else { Err(error()) }
    }
}
