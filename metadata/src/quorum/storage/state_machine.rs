//! openraft's state machine. Replays committed records on the image, publishes it, stores it
//! in sled, and writes and installs snapshots.
//!
//! Replay is deterministic or the node stops: a record that does not fit is an error that ends
//! Raft on this node. If only another release can read a record, that is published through
//! `incompatible`, so that the node can report it and stop.

use crate::image::{Image, Position};
use crate::quorum::incompatible::Incompatible;
use crate::quorum::storage::applied::{Applied, AppliedStore};
use crate::quorum::storage::disk_room::{self, Hurry};
use crate::quorum::storage::log_files::Stopped;
use crate::quorum::storage::snapshot::{self, SnapshotBytes, SnapshotStore};
use crate::quorum::types::{Entry, LogId, Membership, Outcome, Proposal, SnapshotMeta, TypeConfig};
use crate::records::FeatureLevels;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend};
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// Entries replayed before the image is published and the callers are answered. An apply is
/// usually a single entry; a node that catches up takes this many at a time.
const APPLY_BATCH_ENTRIES: usize = 256;

type Current =
    Snapshot<crate::quorum::types::LeaderId, u64, crate::quorum::types::Peer, SnapshotBytes>;

/// The applied image of a node, with its database and snapshots.
pub(crate) struct StateMachine {
    applied: Applied,
    /// `None` only while a blocking task uses it.
    store: Option<AppliedStore>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    images: watch::Sender<Arc<Image>>,
    /// Feature levels that this release supports.
    levels: FeatureLevels,
    /// Why this release cannot apply the next entry or snapshot.
    incompatible: watch::Sender<Option<Incompatible>>,
    hurry: Hurry,
    /// Dropped last, after sled. See `stopped`.
    open: watch::Sender<()>,
}

impl StateMachine {
    /// `applied` is the content of `store`. Snapshots wait for disk space until `hurry` is set.
    pub(crate) fn new(
        store: AppliedStore,
        applied: Applied,
        snapshots: SnapshotStore,
        levels: FeatureLevels,
        hurry: Hurry,
    ) -> Self {
        let snapshots = Arc::new(snapshots);
        let (images, _) = watch::channel(Arc::new(applied.image.clone()));
        let incompatible = watch::Sender::new(None);
        let (store, open) = (Some(store), watch::Sender::new(()));
        Self { applied, store, snapshots, images, levels, incompatible, hurry, open }
    }

    /// Completes when this is dropped and sled is closed.
    pub(crate) fn stopped(&self) -> Stopped {
        Stopped(self.open.subscribe())
    }

    /// Set once there is something that only another release can apply.
    pub(crate) fn incompatible(&self) -> watch::Receiver<Option<Incompatible>> {
        self.incompatible.subscribe()
    }

    /// Every image after it is applied.
    pub(crate) fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.images.subscribe()
    }

    /// Whether there is neither an applied entry nor a snapshot.
    pub(crate) fn is_blank(&self) -> bool {
        self.applied.last.is_none() && self.snapshots.meta().is_none()
    }

    fn covers_snapshot(&self) -> bool {
        self.snapshots.meta().is_none_or(|meta| meta.last_log_id <= self.applied.last)
    }

    /// Replays one entry on the image. An error must stop Raft on this node.
    pub(crate) fn replay(&mut self, entry: Entry) -> io::Result<Outcome> {
        replay(&mut self.applied, entry, self.levels).inspect_err(|error| self.tell(error))
    }

    fn tell(&self, error: &io::Error) {
        if let Some(incompatible) = Incompatible::within(error) {
            self.incompatible.send_replace(Some(incompatible));
        }
    }

    fn publish(&self) {
        self.images.send_replace(Arc::new(self.applied.image.clone()));
    }

    /// Stores what changed since `before`.
    async fn store(&mut self, before: Image) -> io::Result<()> {
        let mut store = self.store.take().expect("one operation at a time has the store");
        let after = self.applied.clone();
        let write = move || {
            store.write(&before, &after);
            store
        };
        self.store = Some(ottla_host::blocking(write).await.map_err(io::Error::other)?);
        Ok(())
    }
}

/// Applies all records of an entry or none.
pub(crate) fn replay(
    applied: &mut Applied,
    entry: Entry,
    levels: FeatureLevels,
) -> io::Result<Outcome> {
    let log_id = entry.log_id;
    match entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Membership(membership) => {
            applied.membership = Membership::new(Some(log_id), membership);
        }
        EntryPayload::Normal(proposal) if is_foreign(&applied.image, &proposal) => {
            return Err(Incompatible::History(format!("entry {log_id}")).into());
        }
        EntryPayload::Normal(proposal) if proposal.decided_on != applied.image.offset => {
            applied.last = Some(log_id);
            return Ok(Outcome::Conflict(applied.image.offset));
        }
        EntryPayload::Normal(proposal) => {
            let mut image = applied.image.clone();
            let place = format!("entry {log_id} of the metadata log");
            for fact in &proposal.records {
                image.replay(fact.read(&place)?).map_err(|error| {
                    let what =
                        format!("log entry {log_id} cannot be applied to the image: {error}");
                    io::Error::new(io::ErrorKind::InvalidData, what)
                })?;
            }
            Incompatible::check(&image, levels, &place)?;
            applied.image = image;
        }
    }
    applied.last = Some(log_id);
    Ok(Outcome::Applied(applied.image.offset))
}

/// Whether a proposal was decided on an image that this node never had.
fn is_foreign(image: &Image, proposal: &Proposal) -> bool {
    let position = Position { offset: proposal.decided_on, id: proposal.history_id };
    position.id.is_some()
        && (position.offset > image.offset
            || image.history.is_empty()
            || image.contradicts(position))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.applied.last, self.applied.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batches = entries.try_ready_chunks(APPLY_BATCH_ENTRIES);
        while let Some(batch) = batches.try_next().await.map_err(|error| error.1)? {
            let before = self.applied.image.clone();
            let mut answers = Vec::with_capacity(batch.len());
            for (entry, responder) in batch {
                let outcome = self.replay(entry)?;
                answers.extend(responder.map(|responder| (responder, outcome)));
            }
            // A caller that gets its answer must find the effect in the published image.
            self.publish();
            for (responder, outcome) in answers {
                responder.send(outcome);
            }
            self.store(before).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            meta: self.applied.meta(),
            image: self.applied.image.clone(),
            snapshots: Arc::clone(&self.snapshots),
            hurry: self.hurry.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBytes,
    ) -> io::Result<()> {
        let (meta, snapshots) = (meta.clone(), Arc::clone(&self.snapshots));
        let (levels, own) = (self.levels, self.applied.image.recent_history());
        let install = move || {
            let (held, image) = snapshot::decode(&snapshot)?;
            Incompatible::check(&image, levels, "the metadata snapshot")?;
            if image.diverges_from(&own) {
                return Err(Incompatible::History("the leader's snapshot".to_owned()).into());
            }
            if held != meta {
                let what = format!("a snapshot of {held} was announced as {meta}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            snapshots.write(&meta, &snapshot)?;
            Ok((meta.clone(), image))
        };
        let installed = disk_room::with_room(&self.hurry, install).await;
        let (meta, image) = installed.inspect_err(|error| self.tell(error))?;
        let before = std::mem::replace(&mut self.applied.image, image);
        self.applied.last = meta.last_log_id;
        self.applied.membership = meta.last_membership;
        self.publish();
        self.store(before).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Current>> {
        let snapshots = Arc::clone(&self.snapshots);
        let read = ottla_host::blocking(move || snapshots.read());
        match read.await.map_err(io::Error::other)? {
            // Raft would stop, either here or on the follower that receives the file.
            Err(error) if error.kind() == io::ErrorKind::InvalidData && self.covers_snapshot() => {
                tracing::error!(%error, "replacing the damaged metadata snapshot");
                let snapshots = Arc::clone(&self.snapshots);
                disk_room::with_room(&self.hurry, move || snapshots.set_aside()).await?;
                self.get_snapshot_builder().await.build_snapshot().await.map(Some)
            }
            current => Ok(current?.map(|(meta, snapshot)| Snapshot { meta, snapshot })),
        }
    }
}

/// Writes a snapshot of the image as it was when the builder was created.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    image: Image,
    snapshots: Arc<SnapshotStore>,
    hurry: Hurry,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> io::Result<Current> {
        let (meta, image) = (self.meta.clone(), self.image.clone());
        let snapshots = Arc::clone(&self.snapshots);
        let build = move || {
            let bytes = snapshot::encode(&meta, &image)?;
            snapshots.write(&meta, &bytes)?;
            Ok(Snapshot { meta: meta.clone(), snapshot: bytes })
        };
        disk_room::with_room(&self.hurry, build).await
    }
}
