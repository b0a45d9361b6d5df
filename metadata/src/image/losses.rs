//! What an image knows about accepted losses.

use super::Image;
use crate::records::{AcceptedLoss, LossKind, LossesChanged, MAX_HOLES};
use imbl::OrdMap;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use std::ops::Range;

/// Older tails are merged, which makes a position from before them rewind further than it has to.
const MAX_TAILS: usize = 8;

/// How long health and the metrics show a loss.
const RECENT_MS: i64 = 30 * 24 * 3_600_000;

/// The losses of each partition, for as long as its topic exists or can be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses(pub OrdMap<PartitionId, Vec<AcceptedLoss>>);

impl Losses {
    /// The losses of one kind, oldest first.
    pub fn of(&self, id: PartitionId, kind: LossKind) -> impl Iterator<Item = &AcceptedLoss> {
        self.0.get(&id).into_iter().flatten().filter(move |loss| loss.kind == kind)
    }

    /// The last leader epoch that has reused offsets, or 0.
    #[must_use]
    pub fn tail_epoch(&self, id: PartitionId) -> LeaderEpoch {
        self.of(id, LossKind::Tail).last().map_or(LeaderEpoch(0), |loss| loss.epoch)
    }

    /// The lowest offset that was reused after a [`tail_epoch`](Self::tail_epoch). A position from that
    /// time must be rewound to it.
    #[must_use]
    pub fn reused_after(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<Offset> {
        self.of(id, LossKind::Tail).filter(|loss| loss.epoch > epoch).map(|loss| loss.start).min()
    }

    /// The highest offset of the current log at which records are missing.
    #[must_use]
    pub fn last_start(&self, id: PartitionId) -> Option<Offset> {
        let tail = self.of(id, LossKind::Tail).last().map(|loss| loss.start);
        self.holes(id, self.tail_epoch(id)).iter().map(|hole| hole.start).chain(tail).max()
    }

    /// When the last loss was accepted, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn last_ms(&self, id: PartitionId) -> Option<u64> {
        self.0.get(&id)?.iter().map(|loss| loss.at_ms.unsigned_abs()).max()
    }

    /// The holes that were accepted in this leader epoch or later.
    #[must_use]
    pub fn holes(&self, id: PartitionId, since: LeaderEpoch) -> Vec<Range<Offset>> {
        self.of(id, LossKind::Hole)
            .filter(|it| it.epoch >= since)
            .map(|it| it.start..it.end)
            .collect()
    }

    /// Returns the record that adds a loss.
    pub(crate) fn with(&self, partition: PartitionId, loss: AcceptedLoss) -> LossesChanged {
        let mut losses = self.0.get(&partition).cloned().unwrap_or_default();
        losses.retain(|it| it.kind != LossKind::Unmeasured);
        losses.push(loss);
        let same = Vec::from_iter((0..losses.len()).filter(|at| losses[*at].kind == loss.kind));
        if loss.kind == LossKind::Tail && same.len() > MAX_TAILS {
            losses[same[1]].start = losses[same[1]].start.min(losses[same[0]].start);
            losses.remove(same[0]);
        } else if same.len() > MAX_HOLES {
            losses.remove(same[0]);
        }
        LossesChanged { partition, losses }
    }
}

impl Image {
    /// The losses of the last 30 days, each with its topic and partition.
    pub fn recent_losses(&self, now_ms: i64) -> impl Iterator<Item = (&str, u32, &AcceptedLoss)> {
        let all = self.losses.0.iter().flat_map(|(id, losses)| std::iter::repeat(id).zip(losses));
        all.filter(move |(_, loss)| now_ms.saturating_sub(loss.at_ms) < RECENT_MS)
            .filter_map(|(id, loss)| Some((&*self.topics.get(&id.topic)?.name, id.index, loss)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_bounded_and_never_rewinds_too_little() {
        let id =
            PartitionId { topic: ottla_proto::TopicId::from_wire(&[1; 16]).unwrap(), index: 0 };
        let mut losses = Losses::default();
        for epoch in 1..=20 {
            let loss = AcceptedLoss {
                kind: LossKind::Tail,
                epoch: LeaderEpoch(epoch),
                start: (10 * epoch).into(),
                ..Default::default()
            };
            losses.0.insert(id, losses.with(id, loss).losses);
        }
        assert_eq!(losses.0[&id].len(), MAX_TAILS);
        let rewinds = [0, 18, 20].map(|epoch| losses.reused_after(id, LeaderEpoch(epoch)));
        assert_eq!(rewinds, [Some(10), Some(190), None]);
    }
}
