//! A snapshot of a tiered partition that this node leads, and the steps that start from it.

use crate::bucket::{is_unreadable, unavailable};
use crate::core::erasure;
use crate::core::manifest::entries_from;
use crate::core::plan::{Situation, Step};
use crate::progress::Measured;
use crate::tier::CLUSTER_TIMEOUT;
use crate::{Result, Tier};
use ottla_commitlog::{Held, Log};
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::image::Topic;
use ottla_metadata::records::{BucketClaim, CopyState, FeatureLevel, RemoteLog, Tiering};
use ottla_proto::{Offset, PartitionId};
use ottla_replication::{ReplicaStatus, continues};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub(super) struct Partition {
    pub(super) tier: Arc<Tier>,
    pub(super) id: PartitionId,
    pub(super) topic: Arc<Topic>,
    pub(super) remote: Arc<RemoteLog>,
    pub(super) status: ReplicaStatus,
    pub(super) log: Arc<Log>,
    pub(super) stable_end: Offset,
    pub(super) pending_bytes: u64,
    held: Option<Held>,
    flush_until: Offset,
    is_stalled: bool,
    erasure: erasure::Due,
}

impl Partition {
    pub(super) fn find(tier: &Arc<Tier>, id: PartitionId) -> Option<Self> {
        // The metadata is read first. A deletion after that makes the commit of any step fail.
        let image = tier.metadata.image();
        let topic = image.topics.get(&id.topic).filter(|topic| topic.tiering() != Tiering::Off)?;
        let (status, log) = tier.replicas.led_log(id)?;
        let progress = tier.progress.lock().get(&id).cloned().unwrap_or_default();
        (image.partitions.get(&id)?.leader_epoch == status.leader_epoch).then(|| Self {
            tier: Arc::clone(tier),
            id,
            topic: Arc::clone(topic),
            remote: image.remote.log(id),
            status: ReplicaStatus { local_start: log.bounds().start, ..status },
            stable_end: log.last_stable_offset(status.high_watermark),
            log,
            pending_bytes: 0,
            flush_until: progress.flush_until,
            is_stalled: progress.is_stalled(),
            erasure: progress
                .erasure
                .due(tier.replicas.erasure_interval(), tier.bucket.opened.elapsed()),
            held: tier.replicas.held(id),
        })
    }

    /// Finds the pending bytes. Blocks.
    pub(super) fn measure(&mut self, known: Option<Measured>) -> Option<Measured> {
        let (offsets, size) = ((self.status.local_start, self.remote.end), self.log.size_bytes());
        let is_current =
            |it: &Measured| it.offsets == offsets && self.topic.tiering() != Tiering::Copy;
        let measured = known.filter(is_current).or_else(|| {
            // If this fails, the upload that is due after the interval reports why.
            let pending = self.log.bytes_from(self.remote.end).ok()?;
            Some(Measured { offsets, uploaded_bytes: size.saturating_sub(pending) })
        });
        self.pending_bytes = measured.map_or(0, |it| size.saturating_sub(it.uploaded_bytes));
        measured
    }

    /// A number that changes whenever bytes leave the local log. `None` if an append interferes.
    pub(super) fn removed_bytes(&self) -> Option<u64> {
        let (appended, size) = (self.log.appended_bytes(), self.log.size_bytes());
        (self.log.appended_bytes() == appended).then(|| appended.wrapping_sub(size))
    }

    fn update_timers(&self, update: impl FnOnce(&mut erasure::Timers)) {
        if let Some(progress) = self.tier.progress.lock().get_mut(&self.id) {
            update(&mut progress.erasure);
        }
    }

    pub(super) fn situation(&self) -> Situation<'_> {
        let options = &self.tier.bucket.options;
        // Records of open transactions must not cause a tiny upload at every poll.
        let unstable = self.status.log_end.saturating_sub(self.stable_end) as f64;
        let all = self.status.log_end.saturating_sub(self.remote.end.max(self.status.local_start));
        let stable_share = 1.0 - (unstable / all.max(1) as f64).min(1.0);
        Situation {
            tiering: self.topic.tiering(),
            uploads: self.topic.uploads(),
            retention: self.topic.config.total_retention(),
            held: self.held.as_ref(),
            remote: &self.remote,
            continues: continues(&self.log, &self.remote),
            local_start: self.status.local_start,
            stable_end: self.stable_end,
            local_bytes: self.log.size_bytes(),
            pending_bytes: (self.pending_bytes as f64 * stable_share) as u64,
            object_bytes: options.object_bytes,
            due_bytes: self.tier.bucket.object_bytes(),
            flush_until: self.flush_until,
            is_stalled: self.is_stalled,
            erasure: self.erasure,
            max_compaction_lag_ms: self.topic.config.max_compaction_lag_ms,
            has_copy_states: self.tier.metadata.image().feature_level
                >= FeatureLevel::DISASTER_RECOVERY,
            interval_ms: u64::try_from(options.upload_interval.as_millis()).unwrap_or(u64::MAX),
            key_id: self.tier.bucket.keys().active(),
            confirmed_ms: self.tier.metadata.clock().confirmed_ms(),
            now_ms: self.tier.metadata.clock().now_ms(),
        }
    }

    /// Returns whether the step changed anything.
    pub(super) async fn take(&self, step: Step, memory: &Semaphore) -> Result<bool> {
        match step {
            Step::Reconcile => self.reconcile().await?,
            Step::Download if self.remote.last_epoch.is_some() => {
                return self.start_download().await;
            }
            Step::Download => return self.download().await,
            Step::Delete(start) => self.delete_before(start).await?,
            Step::Expire => self.expire().await?,
            Step::Rewrite => self.rewrite().await?,
            Step::Upload => match self.expired_before_upload().await {
                Some(start) => self.delete_before(start).await?,
                None => return self.upload(memory).await,
            },
            Step::Abandon => self.set_copy_state(CopyState::Outdated).await?,
            Step::PrepareRecopy => {
                self.probe().await?;
                self.set_copy_state(CopyState::Replacing).await?;
                // Ends the series of failures, which would abandon the copy again.
                return Ok(false);
            }
            Step::Recopy => {
                // If this attempt fails, the copy's state causes another.
                self.update_timers(|timers| timers.compacted = None);
                self.recopy(memory).await?;
            }
            Step::Trim => {
                let result = self.trim(memory).await;
                // Retrying a damaged object at once would delay uploads.
                if result.as_ref().err().is_none_or(is_unreadable) {
                    self.update_timers(|timers| timers.deleted = None);
                }
                result?;
            }
        }
        Ok(true)
    }

    pub(super) async fn delete_before(&self, start: Offset) -> Result<()> {
        let (name, deadline) = (&self.topic.name, Instant::now() + CLUSTER_TIMEOUT);
        // Requests name the topic, which may have been re-created since the snapshot.
        if self.tier.replicas.images().borrow().topic_ids.get(name) != Some(&self.id.topic) {
            return Err(ottla_metadata::controller::unknown_topic(name));
        }
        let deleted = self.tier.replicas.delete_records(name, self.id.index, Some(start), deadline);
        Box::pin(deleted).await.map(drop)
    }

    /// The log start after retention, if uploads are failing and the bucket has no older records.
    async fn expired_before_upload(&self) -> Option<Offset> {
        let Situation { tiering, retention, confirmed_ms, .. } = self.situation();
        let applies =
            self.is_stalled && tiering == Tiering::Offload && self.remote.manifest.is_none();
        let (log, held, end, now_ms) = (
            Arc::clone(&self.log),
            self.held.clone(),
            self.stable_end,
            confirmed_ms.filter(|_| applies)?,
        );
        let start =
            ottla_host::blocking(move || log.retained_from(retention, now_ms, end, held.as_ref()));
        // The upload reports a log that cannot be read.
        start.await.ok()?.ok().filter(|start| *start > self.status.local_start)
    }

    async fn set_copy_state(&self, copy: CopyState) -> Result<()> {
        self.commit_state(RemoteLog { copy, ..RemoteLog::clone(&self.remote) }).await
    }

    /// Considers at most one page. Objects are removed later, once no catalog names them.
    async fn expire(&self) -> Result<()> {
        self.tier.verified_claim()?;
        let (bucket, Some(summary)) = (&self.tier.bucket, self.remote.manifest) else {
            return Ok(());
        };
        let manifest = bucket.manifest(self.id, summary).await?;
        let page = match entries_from(&manifest.pages, self.remote.start).first() {
            Some(page) => Some(bucket.page(self.id, *page).await?),
            None => None,
        };
        let oldest = entries_from(page.as_deref().unwrap_or(&manifest.tail), self.remote.start);
        // The options or the holds may have changed during the download.
        let Some(mut now) = Self::find(&self.tier, self.id).filter(|now| now.remote == self.remote)
        else {
            return Ok(());
        };
        now.pending_bytes = self.pending_bytes;
        let start = now.situation().retained_from(oldest.iter().map(|entry| entry.span));
        now.delete_before(start).await
    }

    /// Commits the next version without new objects, which needs no access to the bucket.
    pub(super) async fn commit_state(&self, log: RemoteLog) -> Result<()> {
        let claim = self.tier.metadata.image().remote.claim;
        let claim = claim.ok_or_else(|| unavailable("the bucket is not claimed"))?;
        self.commit(claim, RemoteLog { version: self.remote.version + 1, ..log }).await
    }

    pub(super) async fn commit(&self, claim: BucketClaim, log: RemoteLog) -> Result<()> {
        let (id, epoch) = (self.id, self.status.leader_epoch);
        self.tier.command(RemoteCommand::Commit { id, epoch, claim, log }).await
    }
}
