//! A node's tiered storage: the state that its background work shares.

use crate::Result;
use crate::bucket::{Bucket, unavailable};

use crate::progress::{Progress, upload_target};
use ottla_metadata::Metadata;
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::image::Image;
use ottla_metadata::records::{BucketClaim, Tiering};
use ottla_proto::{NodeId, PartitionId, v1};
use ottla_replication::Replicas;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of a request to the controller, or to a partition's replicas.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time between two catalogs.
const MAX_CATALOG_INTERVAL: Duration = Duration::from_secs(60);

pub struct Tier {
    pub bucket: Arc<Bucket>,
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: String,
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    /// The claim that the bucket was last seen to have. Nothing is written without it.
    pub(crate) claim: Mutex<Result<BucketClaim>>,
    /// The newest catalog that is known to be in this cluster's history.
    pub(crate) own_catalog: Mutex<String>,
    /// What keeps failing, by the kind of work.
    pub(crate) problems: Mutex<BTreeMap<&'static str, String>>,
    pub(crate) progress: Mutex<BTreeMap<PartitionId, Progress>>,
    /// The offset below which an operator lets the download of the schema registry skip damage.
    pub(crate) skip_damage_before: Mutex<Option<(PartitionId, ottla_proto::Offset)>>,
}

impl Tier {
    #[must_use]
    pub fn new(
        bucket: Arc<Bucket>,
        (cluster_id, node_id): (String, NodeId),
        metadata: Metadata,
        replicas: Replicas,
    ) -> Arc<Self> {
        let claim = Mutex::new(Err(unavailable("the bucket has not been checked yet")));
        let (own_catalog, problems, progress) = Default::default();
        Arc::new(Self {
            bucket,
            node_id,
            cluster_id,
            metadata,
            replicas,
            claim,
            own_catalog,
            problems,
            progress,
            skip_damage_before: Mutex::default(),
        })
    }

    /// How often the metadata and the positions of groups and queues are stored.
    #[must_use]
    pub fn catalog_interval(&self) -> Duration {
        self.bucket.options.upload_interval.min(MAX_CATALOG_INTERVAL)
    }

    /// Why this node cannot use the bucket.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.problems.lock().clone();
        let stalled = self.progress.lock().values().filter(|it| it.is_stalled()).count();
        // The check of the bucket reports an outage once for all partitions.
        if stalled > 0 && self.verified_claim().is_ok() {
            problems.insert("stalled partitions", format!("{stalled}, see `ottla bucket status`"));
        }
        if !self.bucket.damage.lock().is_empty() {
            problems.insert(
                "missing or damaged objects",
                "run `ottla bucket verify --deep`".to_owned(),
            );
        }
        problems
            .iter()
            .map(|(work, problem)| format!("tiered storage: {work}: {problem}"))
            .collect()
    }

    /// Records the outcome of periodic work, and logs a new problem.
    pub fn report(&self, work: &'static str, result: Result<()>) {
        let mut problems = self.problems.lock();
        match result {
            Ok(()) => drop(problems.remove(work)),
            Err(error) if problems.insert(work, error.message.clone()).is_none() => {
                tracing::warn!(%error, "tiered storage: {work} failed");
            }
            Err(_) => {}
        }
    }

    /// Describes a tiered partition that this node leads.
    #[must_use]
    pub fn describe(&self, image: &Image, id: PartitionId) -> Option<v1::PartitionTiering> {
        image.topics.get(&id.topic).filter(|topic| topic.tiering() != Tiering::Off)?;
        let (status, remote) = (self.replicas.led_log(id)?.0, image.remote.log(id));
        let summary = remote.manifest.unwrap_or_default();
        let mut progress = self.progress.lock().get(&id).cloned().unwrap_or_default();
        // The lag was measured at the last poll, which may precede the last upload.
        if remote.end >= upload_target(&status) {
            (progress.pending_bytes, progress.pending_since) = (0, None);
        }
        let waited = progress.pending_since.map_or(Duration::ZERO, |since| since.elapsed());
        Some(v1::PartitionTiering {
            local_start_offset: status.local_start.max(status.log_start),
            remote_end_offset: remote.end,
            remote_bytes: summary.bytes,
            remote_objects: summary.objects,
            upload_lag_bytes: progress.pending_bytes,
            upload_lag_ms: u64::try_from(waited.as_millis()).unwrap_or(u64::MAX),
            error: progress.error,
            key_id: if summary.key_id == 0 {
                String::new()
            } else {
                format!("{:016x}", summary.key_id)
            },
        })
    }

    /// The id of the key that new objects get.
    ///
    /// # Errors
    /// This node may not write to the bucket.
    pub fn writes_with(&self) -> Result<u64> {
        self.verified_claim().map(|_| self.bucket.keys().active())
    }

    pub(crate) fn verified_claim(&self) -> Result<BucketClaim> {
        self.claim.lock().clone()
    }

    pub(crate) fn is_controller(&self) -> bool {
        self.metadata.quorum().leader == Some(self.node_id)
    }

    /// An image with everything that was committed before the call.
    pub(crate) async fn current_image(&self) -> Result<Arc<Image>> {
        self.metadata.current_image(Instant::now() + CLUSTER_TIMEOUT).await
    }

    /// Returns once this node's image has the change.
    pub(crate) async fn command(&self, command: RemoteCommand) -> Result<()> {
        let deadline = Instant::now() + CLUSTER_TIMEOUT;
        Box::pin(self.metadata.administer(command, deadline)).await.map(drop)
    }
}
