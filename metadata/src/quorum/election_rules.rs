//! When a restarted node may vote, and when a leader's log contradicts a committed entry.
//!
//! Raft assumes that a voter keeps its vote and every entry that it acknowledged. A disk can break
//! that assumption without leaving a trace, so a restarted node first collects a [`Report`] from
//! the other voters. It then votes only for a log that is as up to date as the best of theirs,
//! which has every committed entry that any of them has. It campaigns once its own log is.

use crate::image::RecentHistory;
use crate::quorum::types::{LeaderId, LogId, Membership};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a node knows about the completeness of its own Raft state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Integrity {
    /// It may have lost entries or its vote.
    Damaged,
    /// It found no damage at startup, but has not caught up with the others yet.
    #[default]
    Unverified,
    /// It has caught up since its process started.
    Verified,
}

/// A node's Raft state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) integrity: Integrity,
    pub(crate) vote: Option<LeaderId>,
    pub(crate) last: Option<LogId>,
    /// The last entry that it knows to be committed, even if it has lost that entry.
    pub(crate) committed: Option<LogId>,
    /// Empty if unknown.
    pub(crate) membership: Membership,
    /// Whether it is a voter according to its own log. Nobody waits for a log that cannot lead.
    pub(crate) electable: bool,
    /// It reaches too few voters to campaign.
    #[serde(default)]
    pub(crate) is_isolated: bool,
    #[serde(default)]
    pub(crate) history: RecentHistory,
}

/// The reports of one round by node id, including that of the surveying node.
pub(crate) struct Survey {
    pub(crate) reports: BTreeMap<u64, Report>,
    /// The voters to assume if no report has a membership.
    pub(crate) configured: BTreeSet<u64>,
}

impl Survey {
    /// The voter sets of the best log: two during a membership change.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        let known = self.reports.values().filter(|report| report.membership.log_id().is_some());
        match known.max_by_key(|report| (report.electable, report.last)) {
            Some(best) => best.membership.membership().get_joint_config().clone(),
            None => vec![self.configured.clone()],
        }
    }

    /// The voters that did not respond.
    pub(crate) fn missing(&self) -> BTreeSet<u64> {
        let voters = self.voter_sets().into_iter().flatten();
        voters.filter(|id| !self.reports.contains_key(id)).collect()
    }

    fn reports_of<'a>(&'a self, voters: &'a BTreeSet<u64>) -> impl Iterator<Item = &'a Report> {
        voters.iter().filter_map(|id| self.reports.get(id))
    }

    /// Whether every possible majority includes an undamaged voter that responded. One of those
    /// then shares each vote and each committed entry that a damaged voter has forgotten.
    pub(crate) fn overlaps_every_majority(&self) -> bool {
        self.voter_sets().iter().all(|voters| {
            let intact = self.reports_of(voters).filter(|it| it.integrity != Integrity::Damaged);
            intact.count() >= voters.len().div_ceil(2)
        })
    }

    /// Whether the reports suffice to catch up from. `waited` means that the missing voters have
    /// had their time to start.
    pub(crate) fn is_conclusive(&self, waited: bool) -> bool {
        let voters = self.voter_sets().into_iter().flatten().collect();
        let stayed_up =
            self.reports_of(&voters).any(|it| it.electable && it.integrity == Integrity::Verified);
        self.missing().is_empty() || (self.overlaps_every_majority() && (stayed_up || waited))
    }

    /// Whether the nodes include a majority of the voters.
    pub(crate) fn is_majority(&self, nodes: &BTreeSet<u64>) -> bool {
        self.voter_sets().iter().all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
    }

    /// The survey as if the isolated nodes were switched off. Waiting for their logs would be futile.
    pub(crate) fn without_isolated(&self) -> Self {
        let mut reports = self.reports.clone();
        reports.retain(|_, report| !report.is_isolated);
        Self { reports, configured: self.configured.clone() }
    }

    /// The end of the best log that can be elected.
    pub(crate) fn best_log(&self) -> Option<LogId> {
        self.reports.values().filter(|it| it.electable).filter_map(|it| it.last).max()
    }

    pub(crate) fn committed(&self) -> Option<LogId> {
        self.reports.values().filter_map(|report| report.committed).max()
    }

    pub(crate) fn highest_vote(&self) -> Option<LeaderId> {
        self.reports.values().filter_map(|report| report.vote).max()
    }
}

/// Whether one log cannot contain both entries: within a log, ids increase with the index.
pub(crate) fn contradict(a: &LogId, b: &LogId) -> bool {
    a.cmp(b) != a.index.cmp(&b.index)
}

#[cfg(test)]
mod tests {
    use super::Integrity::{Damaged, Unverified, Verified};
    use super::*;

    #[test]
    fn a_survey_needs_all_voters_or_enough_undamaged_ones() {
        // Voters, responses, and the result before and after the wait.
        let cases: [(u64, &[Integrity], [bool; 2]); 11] = [
            (1, &[Damaged], [true, true]),
            (2, &[Damaged, Unverified], [true, true]),
            (3, &[Unverified], [false, false]),
            (3, &[Unverified, Unverified], [false, true]),
            (3, &[Unverified, Verified], [true, true]),
            (3, &[Damaged, Verified], [false, false]),
            (3, &[Damaged, Damaged, Damaged], [true, true]),
            (4, &[Damaged, Verified, Verified], [true, true]),
            (5, &[Damaged, Damaged, Verified, Verified], [false, false]),
            (5, &[Damaged, Unverified, Unverified, Unverified], [false, true]),
            (5, &[Damaged, Verified, Unverified, Unverified], [true, true]),
        ];
        for (voters, responses, expected) in cases {
            let report = |&integrity| Report { integrity, electable: true, ..Report::default() };
            let reports = (1..).zip(responses.iter().map(report)).collect();
            let survey = Survey { reports, configured: (1..=voters).collect() };
            let found = [false, true].map(|waited| survey.is_conclusive(waited));
            assert_eq!(found, expected, "{responses:?} of {voters}");
        }
    }

    #[test]
    fn entries_of_one_log_never_contradict_each_other() {
        let id = |(term, index)| LogId::new(LeaderId { term, node_id: 1 }, index);
        let contradicts = |other| contradict(&id((5, 10)), &id(other));
        assert!(![(5, 10), (5, 9), (4, 9), (5, 11), (6, 11)].into_iter().any(contradicts));
        assert!([(4, 10), (6, 10), (6, 9), (4, 11)].into_iter().all(contradicts));
    }
}
