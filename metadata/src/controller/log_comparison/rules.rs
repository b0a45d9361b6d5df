//! The election rules of "Elections after a restart" in `docs/damage.md`, one function each.
//!
//! Elapsed time says nothing about a log. It ends the wait for other replicas only if the new leader
//! shows no sign of a loss, or if the topic's options accept one.

use super::{Evidence, LogCondition, LogSummary, Report, Winner};
use crate::image::{Image, Partition};
use crate::records::{Durability, FeatureLevel, LossKind, TopicConfig};
use ottla_proto::{NodeId, Offset, PartitionId};

/// Returns the next leader, or `None` to wait for more reports. With `is_forced`, an operator
/// accepts a loss.
pub(in crate::controller) fn compare(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    evidence: &Evidence<'_>,
    is_forced: bool,
) -> Option<Winner> {
    let config = &image.topics.get(&id.topic)?.config;
    let rules = Comparison { image, id, partition, config, evidence, is_forced };
    rules
        .never_restarted()
        .or_else(|| rules.eligible_quorum())
        .or_else(|| rules.all_reported())
        .or_else(|| rules.wait_expired())
        .or_else(|| rules.repairable())
        .or_else(|| rules.accepted_loss())
}

struct Comparison<'a> {
    image: &'a Image,
    id: PartitionId,
    partition: &'a Partition,
    config: &'a TopicConfig,
    evidence: &'a Evidence<'a>,
    is_forced: bool,
}

/// The rules, in order of precedence.
impl Comparison<'_> {
    /// Rule 1: an eligible replica that has run since it was in sync has lost nothing.
    fn never_restarted(&self) -> Option<Winner> {
        let (node, _) = self.eligible().find(|(_, log)| log.condition == LogCondition::Verified)?;
        Some(Winner::new(node, true))
    }

    /// Rule 2: if more eligible replicas have reported than can be damaged, one of them is complete.
    fn eligible_quorum(&self) -> Option<Winner> {
        let tolerated = (self.partition.replication_factor().saturating_sub(1) / 2).max(1);
        let (node, _) = self.candidate()?;
        (self.eligible().count() > tolerated).then_some(Winner::new(node, true))
    }

    /// Rule 3: no further report can arrive.
    fn all_reported(&self) -> Option<Winner> {
        let (node, _) = self.longest_copy(self.candidate()?);
        self.has_all_reports().then_some(Winner::new(node, true))
    }

    /// Rule 4: absent replicas do not block a candidate that shows no sign of a loss.
    fn wait_expired(&self) -> Option<Winner> {
        // A forced election does not know which fenced replicas are running.
        let candidate = self.candidate().filter(|_| !self.is_forced)?;
        let (node, log) = self.longest_copy(candidate);
        let is_due = self.has_waited(candidate)
            && self.has_enough_reports()
            && !self.awaits_fenced_replica(candidate.1, log);
        is_due.then_some(Winner::new(node, true))
    }

    /// Rule 5: a suspect replica whose tail is whole can repair the rest from the others. The election
    /// is unclean because its leader epochs may be wrong.
    fn repairable(&self) -> Option<Winner> {
        let ends = self.reports().map(|(_, log)| log.end);
        let longest = ends.fold(self.evidence.committed, Offset::max);
        let (node, _) =
            self.eligible().find(|(_, log)| !log.has_lost_tail && log.end >= longest)?;
        let is_due = self.tracks_losses() && self.has_all_reports();
        is_due.then_some(Winner { node, is_complete: false, is_loss: false })
    }

    /// Gives up records, which requires the consent of an operator or of the topic's options.
    fn accepted_loss(&self) -> Option<Winner> {
        let is_unclean = self.config.unclean_leader_election_enable;
        let ((node, _), is_due) = match self.candidate() {
            Some(it) => (self.longest_copy(it), is_unclean && self.has_waited(it)),
            None => {
                let is_due = (is_unclean && self.is_unclean_election_due())
                    || (self.is_loss_accepted() && self.has_best_remaining_logs());
                (self.least_incomplete()?, is_due)
            }
        };
        (self.is_forced || is_due).then_some(Winner::new(node, false))
    }
}

/// The choice of a log.
impl<'a> Comparison<'a> {
    fn reports(&self) -> impl Iterator<Item = Report<'a>> + Clone {
        self.evidence.candidates.iter().copied()
    }

    fn eligible(&self) -> impl Iterator<Item = Report<'a>> + Clone {
        self.reports().filter(|(node, _)| self.partition.elr.contains(node))
    }

    fn seems_intact(&self, log: &LogSummary) -> bool {
        !log.is_suspect() && log.end >= self.evidence.committed
    }

    /// Returns the most advanced eligible replica that shows no sign of a loss.
    fn candidate(&self) -> Option<Report<'a>> {
        most_advanced(self.eligible().filter(|(_, log)| self.seems_intact(log)))
    }

    /// Prefers a longer copy of the candidate's log, in case that was shortened without a trace. A newer
    /// epoch outside the ELR proves nothing (as in figure 8 of the Raft paper).
    fn longest_copy(&self, candidate: Report<'a>) -> Report<'a> {
        let extends = |log: &LogSummary| log.end > candidate.1.end && log.contains(candidate.1);
        let copies = self.reports().filter(|(_, log)| self.seems_intact(log) && extends(log));
        most_advanced(copies).unwrap_or(candidate)
    }

    fn least_incomplete(&self) -> Option<Report<'a>> {
        most_advanced(self.reports().filter(|(_, log)| log.end >= self.evidence.committed))
            .or_else(|| most_advanced(self.reports()))
    }
}

/// The conditions that end the wait.
impl Comparison<'_> {
    fn has_reported(&self, node: NodeId) -> bool {
        self.reports().any(|(reporter, _)| reporter == node)
    }

    fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.partition.replicas.iter().copied().filter(|node| !self.has_reported(*node))
    }

    /// A replica on a retired disk will never report.
    fn has_all_reports(&self) -> bool {
        self.missing().all(|node| {
            let broker = self.image.brokers.get(&node);
            broker.is_some_and(|it| self.image.retired_directories.contains_key(&it.directory))
        })
    }

    /// The wait continues while a running replica is still opening its log.
    fn has_waited(&self, (_, log): Report<'_>) -> bool {
        log.has_waited && !self.missing().any(|node| self.image.can_serve(node, self.id))
    }

    /// Below the minimum ISR nothing can be committed, but a minority of absent nodes, or a single one,
    /// must not stop reads.
    fn has_enough_reports(&self) -> bool {
        let factor = self.partition.replication_factor();
        let min_isr = self.config.effective_min_isr(factor);
        self.evidence.candidates.len() >= min_isr.min(factor / 2 + 1).min(factor.saturating_sub(1))
    }

    /// What a fenced, eligible replica has beyond the candidate may have been committed. A winner with a
    /// newer epoch can still lack it.
    fn awaits_fenced_replica(&self, candidate: &LogSummary, winner: &LogSummary) -> bool {
        self.evidence.fenced.iter().any(|(node, log)| {
            self.partition.elr.contains(node)
                && self.seems_intact(log)
                && log.is_ahead_of(candidate)
                && !winner.contains(log)
        })
    }

    fn tracks_losses(&self) -> bool {
        self.image.feature_level >= FeatureLevel::LOSS_TRACKING
    }

    /// A replica that a reassignment is still copying may be empty, so its report is not enough.
    fn is_unclean_election_due(&self) -> bool {
        let mut original =
            self.reports().filter(|(node, _)| self.partition.origin().contains(node));
        original.any(|report| self.has_all_reports() || self.has_waited(report))
    }

    /// Only `durability=memory` or an operator's command empties the ELR.
    fn is_loss_accepted(&self) -> bool {
        self.partition.elr.is_empty()
            || self.image.losses.of(self.id, LossKind::Unmeasured).next().is_some()
            || !self.tracks_losses()
    }

    /// Whether waiting cannot reduce an accepted loss. If the disks of all replicas that were once
    /// complete have been replaced, the decision is left to the operator.
    fn has_best_remaining_logs(&self) -> bool {
        let Partition { elr, last_known_elr, last_leader, .. } = self.partition;
        let once_complete = || elr.iter().chain(last_known_elr).chain(last_leader).copied();
        // A power loss must not leave such a topic waiting for a node that was dead before.
        let is_power_loss = self.config.durability == Durability::Memory
            && elr.is_empty()
            && once_complete().all(|node| self.has_reported(node))
            && self.reports().any(|report| self.has_waited(report));
        once_complete().any(|node| self.has_reported(node))
            && (self.has_all_reports() || is_power_loss)
    }
}

/// Returns the first of the most advanced logs. Suspect logs compare only by length, so they come last:
/// otherwise the result would depend on the order of the replicas.
fn most_advanced<'a>(reports: impl Iterator<Item = Report<'a>> + Clone) -> Option<Report<'a>> {
    let suspect = reports.clone().filter(|(_, log)| log.is_suspect());
    let ordered = reports.filter(|(_, log)| !log.is_suspect()).chain(suspect);
    ordered.reduce(|best, next| if next.1.is_ahead_of(best.1) { next } else { best })
}
