//! A node's handle on its mirrors: the operators' calls, and the tasks of each mirror.

use crate::check::Check;
use crate::core::acls::{fingerprint, hash};
use crate::link::{Cluster, Link, LinkState, Node};
use crate::reader::LocalPartition;
use crate::source::{Connector, Source, unavailable};
use crate::status::{self, Status};
use crate::{Result, copy, failback, rollback, settings, sync, verify};
use ottla_host::Network;
use ottla_metadata::Metadata;
use ottla_metadata::controller::{AlterMirror, MirrorAction, unknown_topic};
use ottla_metadata::image::Image;
use ottla_metadata::records::{FeatureLevel, MirrorLink};
use ottla_proto::internal::v1::{self as internal, mirror_request::Call};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, NodeId, PartitionId, TopicId};
use ottla_replication::Replicas;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// How often rates are sampled, and failed tasks are started again.
const TICK: Duration = Duration::from_secs(1);

pub struct Mirrors {
    node: Arc<Node>,
    states: Mutex<BTreeMap<String, Arc<LinkState>>>,
    /// Two concurrent rollbacks of a partition would both append its records.
    rollbacks: Mutex<BTreeMap<PartitionId, Arc<tokio::sync::Mutex<()>>>>,
}

impl Mirrors {
    /// `network` reaches other clusters, so it must not add this cluster's TLS.
    pub fn new(
        id: NodeId,
        metadata: Metadata,
        replicas: Replicas,
        network: Arc<dyn Network>,
    ) -> Self {
        Self {
            node: Arc::new(Node { id, metadata, replicas, network }),
            states: Mutex::default(),
            rollbacks: Mutex::default(),
        }
    }

    /// Runs the tasks of every mirror that is neither paused nor promoted, until it is dropped.
    pub async fn run(&self, cluster: Arc<dyn Cluster>) {
        let (mut images, mut ticks, started) =
            (self.node.metadata.images(), interval(TICK), Instant::now());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let _markers = AbortOnDropHandle::new(tokio::spawn(failback::write_markers(
            Arc::clone(&self.node),
            Arc::clone(&cluster),
        )));
        let mut tasks: BTreeMap<String, (Arc<MirrorLink>, AbortOnDropHandle<()>)> = BTreeMap::new();
        loop {
            let links = images.borrow_and_update().mirrors.links.clone();
            self.states.lock().retain(|name, _| links.get(name).is_some_and(|it| !it.is_promoted));
            let active = links.iter().filter(|(_, link)| !link.is_paused && !link.is_promoted);
            let active: BTreeMap<_, _> = active.collect();
            tasks.retain(|name, (old, _)| {
                active
                    .get(name)
                    .is_some_and(|new| (&new.source, &new.options) == (&old.source, &old.options))
            });
            for (name, link) in active {
                let start = || (Arc::clone(link), self.start(name, link, &cluster));
                tasks.entry(name.clone()).or_insert_with(start);
            }
            tokio::select! {
                changed = images.changed() => if changed.is_err() { return },
                _ = ticks.tick() => {
                    tasks.retain(|_, (_, task)| !task.is_finished());
                    for state in self.states.lock().values() {
                        let progress = &mut *state.progress.lock();
                        progress.rate.sample(started.elapsed().as_millis() as u64, progress.counters);
                    }
                }
            }
        }
    }

    fn start(
        &self,
        name: &str,
        settings: &Arc<MirrorLink>,
        cluster: &Arc<dyn Cluster>,
    ) -> AbortOnDropHandle<()> {
        let (node, state, cluster) =
            (Arc::clone(&self.node), self.state(name), Arc::clone(cluster));
        let (name, settings) = (name.to_owned(), Arc::clone(settings));
        AbortOnDropHandle::new(tokio::spawn(async move {
            match Link::open(&node, &name, settings, Arc::clone(&state)).await {
                Ok(link) => {
                    state.progress.lock().problems.clear();
                    tokio::select! {
                        () = Box::pin(copy::run(Arc::clone(&link))) => {}
                        () = Box::pin(sync::run(Arc::clone(&link), Arc::clone(&cluster))) => {}
                        () = Box::pin(failback::run(&link, &*cluster)) => {}
                    }
                }
                Err(error) => state.progress.lock().problems = vec![error.message],
            }
        }))
    }

    fn state(&self, name: &str) -> Arc<LinkState> {
        Arc::clone(self.states.lock().entry(name.to_owned()).or_default())
    }

    /// This node's part of the mirror `name`, or of all mirrors if it is empty.
    pub fn status(&self, name: &str) -> Vec<internal::MirrorStatus> {
        let image = self.node.metadata.image();
        let links = image.mirrors.links.iter().filter(|(_, link)| !link.is_promoted);
        let names = links.map(|(name, _)| name).filter(|it| name.is_empty() || *it == name);
        names.map(|name| status::local(&self.node, name, &self.state(name))).collect()
    }

    /// Checks the source, and creates the mirror unless the request only validates.
    ///
    /// # Errors
    /// The request is invalid, the source is unavailable, or the controller rejects the mirror.
    pub async fn create(
        &self,
        cluster: &dyn Cluster,
        request: v1::CreateMirrorRequest,
        deadline: Instant,
    ) -> Result<v1::MirrorCheck> {
        let v1::CreateMirrorRequest { name, source, options, validate_only, adopt_topic_ids } =
            request;
        settings::check_name(&name)?;
        let source = settings::source(source.unwrap_or_default())?;
        let options = settings::options(options.unwrap_or_default())?;
        let image = self.node.metadata.current_image(deadline).await?;
        let connector = Connector::new(Arc::clone(&self.node.network), source.clone()).await?;
        let free_bytes = Status::gather(cluster, &image, &name).await.free_bytes;
        let (topology, check) = within(deadline, async {
            let mut source = Source::new(connector, None);
            let topology = source.topology(None).await?;
            let report = v1::MirrorCheck { free_bytes, ..Default::default() };
            let check = Check { source, image: &image, name: &name, options: &options, report };
            let report = check.run(&topology).await?;
            Ok((topology, report))
        })
        .await?;
        let adoption = |id: &bytes::Bytes| {
            let local = TopicId::from_wire(id).and_then(|id| image.topics.get(&id));
            let local =
                local.ok_or_else(|| ApiError::invalid("a topic to adopt does not exist"))?;
            let found = topology.topics.get(&local.name).filter(|found| found.id != **id);
            Ok((local.id, found.ok_or_else(|| unknown_topic(&local.name))?.id))
        };
        let adopt = adopt_topic_ids.iter().map(adoption).collect::<Result<_>>()?;
        if !validate_only {
            let source_cluster_id = topology.cluster_id;
            // Until the source is promoted, its topics and offsets are no original to follow.
            let is_paused = !adopt_topic_ids.is_empty();
            let mut link =
                MirrorLink { source, options, source_cluster_id, is_paused, ..Default::default() };
            // The source has copied this cluster's ACLs and queues, so those that it lacks were removed.
            if is_paused && link.options.acls {
                link.copied_acls = image.access.acls().iter().map(|acl| fingerprint(acl)).collect();
            }
            if is_paused && image.feature_level >= FeatureLevel::DISASTER_RECOVERY {
                let local = sync::LocalGroups::read(cluster, &image, "").await.complete()?;
                link.groups.queues =
                    local.groups.keys().map(|key| hash(key.name.as_bytes())).collect();
            }
            self.node.change(&name, MirrorAction::Create { link, adopt }, deadline).await?;
        }
        Ok(check)
    }

    /// # Errors
    /// The request is invalid, the new source is unavailable, or the controller rejects the change.
    pub async fn alter(&self, request: v1::AlterMirrorRequest, deadline: Instant) -> Result<()> {
        let v1::AlterMirrorRequest { name, source, options, paused, accept_loss, reversed } =
            request;
        let (verified, now_ms) =
            (reversed.iter().filter(|it| it.is_verified), self.node.metadata.clock().now_ms());
        let change = AlterMirror {
            verified: verified.map(|it| (it.name.clone(), now_ms)).collect(),
            source: source.map(settings::source).transpose()?,
            options: options.map(settings::options).transpose()?,
            paused,
            accept_loss,
            reversed: reversed.into_iter().map(|it| (it.name, it.promoted_epochs)).collect(),
        };
        if let Some(source) = change.source.clone() {
            let image = self.node.metadata.current_image(deadline).await?;
            let cluster_id = image.mirrors.link(&name)?.source_cluster_id.clone();
            let connector = Connector::new(Arc::clone(&self.node.network), source).await?;
            let mut source = Source::new(connector, Some(cluster_id));
            within(deadline, source.topology(Some(&Default::default()))).await?;
        }
        self.node.change(&name, MirrorAction::Alter(change), deadline).await
    }

    /// # Errors
    /// The mirror does not exist, or still has topics.
    pub async fn delete(&self, name: &str, deadline: Instant) -> Result<()> {
        self.node.metadata.current_image(deadline).await?.mirrors.link(name)?;
        self.node.change(name, MirrorAction::Delete, deadline).await
    }

    /// # Errors
    /// The mirror does not exist, or there is no controller.
    pub async fn describe(
        &self,
        cluster: &dyn Cluster,
        request: &v1::DescribeMirrorsRequest,
        deadline: Instant,
    ) -> Result<Vec<v1::Mirror>> {
        let (image, name) = (self.node.metadata.current_image(deadline).await?, &request.name);
        if !name.is_empty() {
            image.mirrors.link(name)?;
        } else if image.mirrors.links.is_empty() {
            return Ok(Vec::new());
        }
        let status = Status::gather(cluster, &image, name).await;
        let links = image.mirrors.links.iter().filter(|(it, _)| name.is_empty() || *it == name);
        let mut mirrors: Vec<_> =
            links.map(|(name, it)| status.describe(&image, name, it)).collect();
        for topic in mirrors.iter_mut().flat_map(|mirror| &mut mirror.topics) {
            topic.partitions.retain(|it| request.all_partitions || !it.error.is_empty());
        }
        Ok(mirrors)
    }

    /// # Errors
    /// `MIRROR_NOT_READY` or `SOURCE_UNAVAILABLE` if a planned promotion cannot verify the copy.
    pub async fn promote(
        &self,
        cluster: &dyn Cluster,
        request: v1::PromoteMirrorRequest,
        deadline: Instant,
    ) -> Result<v1::PromoteMirrorResponse> {
        if request.force {
            return Box::pin(sync::forced(&self.node, cluster, &request, deadline)).await;
        }
        self.node.metadata.current_image(deadline).await?;
        let controller = self.node.metadata.quorum().leader.ok_or_else(no_controller)?;
        Ok(cluster
            .call_node(controller, Call::Promote(request), deadline)
            .await?
            .promoted
            .unwrap_or_default())
    }

    /// Compares part of a partition that this node leads.
    ///
    /// # Errors
    /// The mirror does not have the topic, or either side is unavailable.
    pub async fn verify(
        &self,
        request: &v1::VerifyMirrorRequest,
        deadline: Instant,
    ) -> Result<v1::VerifyMirrorResponse> {
        let v1::VerifyMirrorRequest { name, topic, partition, offset } = request;
        let (image, local, mut source) = self.open(name, topic, *partition, deadline).await?;
        if image.mirrors.topics.get(&local.id.topic).is_none_or(|it| it.link != *name) {
            return Err(ApiError::invalid(format!(
                "mirror `{name}` does not copy topic `{topic}`"
            )));
        }
        within(deadline, async {
            verify::run(
                &local,
                source.partition(topic, *partition).await?,
                *offset,
                pause_at(deadline),
            )
            .await
        })
        .await
    }

    /// Rolls back part of a partition that this node leads.
    ///
    /// # Errors
    /// The topic is not promoted, the source has other records, or either side is unavailable.
    pub async fn roll_back(
        &self,
        request: v1::RollBackMirrorRequest,
        deadline: Instant,
    ) -> Result<v1::RollBackMirrorResponse> {
        let topic = request.topic.clone();
        ottla_metadata::controller::check_topic_name(&topic)?;
        let (image, local, mut source) =
            self.open(&request.name, &topic, request.partition, deadline).await?;
        image.check_writable(&topic)?;
        self.rollbacks.lock().retain(|_, lock| Arc::strong_count(lock) > 1);
        let lock = Arc::clone(self.rollbacks.lock().entry(local.id).or_default());
        let _exclusive = lock.lock().await;
        within(
            deadline,
            rollback::run(&image, &local.settled()?, &mut source, request, pause_at(deadline)),
        )
        .await
    }

    async fn open<'a>(
        &'a self,
        name: &str,
        topic: &'a str,
        index: u32,
        deadline: Instant,
    ) -> Result<(Arc<Image>, LocalPartition<'a>, Source)> {
        let image = self.node.metadata.current_image(deadline).await?;
        let link =
            Link::open(&self.node, name, Arc::clone(image.mirrors.link(name)?), Arc::default())
                .await?;
        let id = PartitionId {
            topic: *image.topic_ids.get(topic).ok_or_else(|| unknown_topic(topic))?,
            index,
        };
        Ok((image, LocalPartition::open(&self.node.replicas, topic, id)?, link.source()))
    }

    /// Runs a planned promotion that any node has received.
    ///
    /// # Errors
    /// As [`promote`](Self::promote), or this node does not have the active controller.
    pub async fn promote_here(
        &self,
        cluster: &dyn Cluster,
        request: &v1::PromoteMirrorRequest,
        deadline: Instant,
    ) -> Result<v1::PromoteMirrorResponse> {
        if !self.node.metadata.quorum().active_here {
            return Err(no_controller());
        }
        let (image, name) = (self.node.metadata.current_image(deadline).await?, &request.name);
        let settings = Arc::clone(image.mirrors.link(name)?);
        let link = Link::open(&self.node, name, settings, self.state(name)).await?;
        let late = |_| ApiError::new(ErrorReason::RequestTimedOut, "the promotion timed out");
        timeout_at(deadline, Box::pin(sync::planned(&link, cluster, request, deadline)))
            .await
            .map_err(late)?
    }
}

/// When a call that works in parts stops taking new records.
fn pause_at(deadline: Instant) -> Instant {
    Instant::now() + (deadline - Instant::now()) / 4
}

fn no_controller() -> ApiError {
    ApiError::new(ErrorReason::ControllerNotAvailable, "the active controller is changing")
}

/// Ends shortly before the deadline, so that the caller learns the cause.
async fn within<T>(deadline: Instant, request: impl Future<Output = Result<T>>) -> Result<T> {
    let deadline = deadline - (deadline - Instant::now()) / 10;
    let late = |_| unavailable("the source did not respond in time");
    timeout_at(deadline, Box::pin(request)).await.map_err(late)?
}
