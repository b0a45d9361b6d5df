//! The state that every role of a replica needs: its configuration, the metadata, its log.

use super::types::{Durability, LogState, Millis, SessionRef, Stage, View};
use ottla_proto::{LeaderEpoch, NodeId, Offset};

/// The configuration of a replica, which does not change.
#[derive(Clone, Copy, Debug, Hash)]
pub struct ReplicaConfig {
    /// Id of this node.
    pub me: NodeId,
    /// Pause before a refused or failed request to another node is repeated.
    pub retry_backoff: Millis,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Local {
    pub(super) config: ReplicaConfig,
    pub(super) view: View,
    pub(super) log: LogState,
    /// High watermark: records below are committed. May be too low.
    pub(super) watermark: Offset,
    /// The last epoch whose leader confirmed that the records below the watermark are in its log.
    pub(super) watermark_epoch: Option<LeaderEpoch>,
    /// The replica has been in the ISR since it was opened.
    pub(super) was_in_sync: bool,
    /// The offset to which the leader wants committed records truncated.
    pub(super) rejected_truncation: Option<Offset>,
    pub(super) stage: Stage,
    last_session: u64,
}

impl Local {
    pub(super) fn new(config: ReplicaConfig, log: LogState, watermark: Offset, view: View) -> Self {
        let was_in_sync = view.isr.contains(&config.me);
        let mut local = Self {
            config,
            view,
            log,
            watermark,
            watermark_epoch: None,
            was_in_sync,
            rejected_truncation: None,
            stage: Stage(0),
            last_session: 0,
        };
        local.settle(log);
        local
    }

    pub(super) fn me(&self) -> NodeId {
        self.config.me
    }

    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.view.leader_epoch
    }

    pub(super) fn next_stage(&mut self) -> Stage {
        self.stage = Stage(self.stage.0 + 1);
        self.stage
    }

    pub(super) fn next_session(&mut self) -> SessionRef {
        self.last_session += 1;
        SessionRef { session: self.last_session, leader_epoch: self.epoch() }
    }

    /// The offset up to which this replica's log counts for the high watermark.
    pub(super) fn own_position(&self) -> Offset {
        match self.view.durability {
            Durability::Disk => self.log.synced.min(self.log.end),
            Durability::Memory => self.log.end,
        }
    }

    /// Whether appended records have to be synced before they are acknowledged.
    pub(super) fn owes_sync(&self) -> bool {
        self.view.durability == Durability::Disk && self.log.synced < self.log.end
    }

    pub(super) fn confirm_watermark(&mut self) {
        self.watermark_epoch = self.view.clean_since.map(|_| self.epoch());
        self.rejected_truncation = None;
    }

    /// Every leader must have the records below this offset, because no unclean election has
    /// happened since they were committed.
    pub(super) fn protected(&self) -> Offset {
        match self.watermark_epoch.zip(self.view.clean_since) {
            Some((epoch, clean_since)) if epoch >= clean_since => self.watermark,
            _ => 0,
        }
    }

    pub(super) fn appended_to(&mut self, end: Offset) {
        assert!(end >= self.log.end, "an append moved the log end back");
        self.log.end = end;
    }

    pub(super) fn synced_to(&mut self, up_to: Offset) {
        self.log.synced = self.log.synced.max(up_to);
    }

    /// Takes over the log's state, and clamps the watermark to it.
    pub(super) fn settle(&mut self, log: LogState) {
        assert!(log.start <= log.end, "a log ends before it starts");
        self.log = log;
        self.watermark = self.watermark.clamp(log.start, log.end);
    }
}
