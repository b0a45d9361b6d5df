//! What a repair may take from another copy, and when it may do without records.

use ottla_proto::Offset;
use std::ops::Range;

/// How far a log is compacted, and how far it has purged tombstones and markers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Compaction {
    pub(crate) compacted_to: Offset,
    pub(crate) purge_horizon: Offset,
}

/// Whether a log can take some batches from a source without reviving deleted or aborted records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    Safe,
    /// The batches may have records whose tombstones the log has purged.
    SourceIsStale,
    /// The batches may lack tombstones for earlier records of the log, which must be replaced too.
    LogIsStale,
    /// The batches may lack tombstones for records that this repair has copied from another source.
    CopyIsStale,
}

/// What a repair has written so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// All earlier records of the log come from other copies.
    pub(crate) is_replacing: bool,
    /// How far the least compacted source was compacted. `None` before the first source.
    pub(crate) compacted_to: Option<Offset>,
}

pub(crate) fn fit(
    offsets: &Range<Offset>,
    own: Compaction,
    source: Compaction,
    Progress { is_replacing, compacted_to: copied }: Progress,
) -> Fit {
    let purged_to = source.purge_horizon.min(offsets.end);
    if own.purge_horizon > offsets.start.max(source.compacted_to) {
        Fit::SourceIsStale
    } else if purged_to > offsets.start.max(own.compacted_to) && !is_replacing {
        Fit::LogIsStale
    } else if copied.is_some_and(|copied| purged_to > offsets.start.max(copied)) {
        Fit::CopyIsStale
    } else {
        Fit::Safe
    }
}

/// The response of a replica that could not supply the batches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Response {
    /// Both replicas are in the ISR, and the segment is committed.
    pub(crate) is_in_sync: bool,
    pub(crate) log_start: Offset,
    pub(crate) next_offset: Option<Offset>,
}

/// What is known after no source has supplied the first of the `missing` offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    /// Up to the end of the segment.
    pub(crate) missing: Range<Offset>,
    /// The next offset that the log itself has.
    pub(crate) next_local: Offset,
    pub(crate) responses: Vec<Response>,
    /// A replica that may be complete has not responded.
    pub(crate) has_silent_witness: bool,
    /// A replica has the batches, but is compacted differently.
    pub(crate) has_unfit_copy: bool,
    pub(crate) uploaded_to: Offset,
    /// The bucket returned the batches, but the log has no leader epochs to check them against.
    pub(crate) is_in_bucket: bool,
    /// The segment is readable, but may be from before a compaction or a truncation.
    pub(crate) is_outdated: bool,
    /// Another replica has the offset in another leader epoch.
    pub(crate) is_contradicted: bool,
    /// The offsets whose loss an operator has accepted.
    pub(crate) accepted: Vec<Range<Offset>>,
    /// A hole must reach this offset, to abort the transactions whose markers it may hide.
    pub(crate) min_hole_end: Offset,
    /// Followers copy the leader's replacement of a hole, so that all are equal.
    pub(crate) is_follower: bool,
}

impl Evidence {
    /// Whether a marker may get the checkpoint's epoch. A copy that was not accepted refutes that.
    pub(crate) fn may_correct_epoch(&self) -> bool {
        !self.is_contradicted && !self.is_in_bucket
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Wait,
    /// The replica missed a deletion or an eviction.
    DeleteBefore(Offset),
    KeepOutdated,
    /// Copy the offsets below the purge horizon too, so that the log has their tombstones again.
    Refetch,
    /// Replace the offsets below this one by a placeholder.
    GiveUp(Offset),
    /// Only an operator may give up the offsets below this one.
    Report(Offset),
}

pub(crate) fn without_copy(evidence: &Evidence) -> Action {
    let Evidence { missing, responses, .. } = evidence;
    let starts =
        responses.iter().filter(|it| it.is_in_sync).map(|it| it.log_start.min(missing.end));
    let uploaded = evidence.is_in_bucket.then_some(evidence.uploaded_to.min(missing.end));
    let deleted = starts.chain(uploaded).max();
    let deleted = deleted.filter(|below| *below > missing.start);
    // Once both replicas are in the ISR, the other one overrules this log's epochs.
    if deleted.is_none() && evidence.is_outdated && evidence.is_contradicted {
        return Action::Wait;
    }
    let accepted = evidence.accepted.iter().filter(|it| it.contains(&missing.start));
    let accepted = accepted.map(|it| it.end).max();
    if deleted.is_none() && evidence.has_unfit_copy && (accepted.is_none() || evidence.is_follower)
    {
        return Action::Refetch;
    }
    if deleted.is_some() || evidence.is_outdated {
        let action = deleted.map_or(Action::KeepOutdated, Action::DeleteBefore);
        return if evidence.has_silent_witness { Action::Wait } else { action };
    }
    let elsewhere = responses.iter().filter_map(|it| it.next_offset);
    let later = elsewhere.chain([evidence.next_local]).filter(|at| *at > missing.start);
    let end = later.fold(missing.end, Offset::min).max(evidence.min_hole_end);
    match accepted {
        Some(_) if evidence.is_follower => Action::Wait,
        Some(end) if end < evidence.min_hole_end => Action::Report(evidence.min_hole_end),
        Some(end) => Action::GiveUp(end.min(missing.end)),
        None => Action::Report(end),
    }
}

/// Whether a log may start at `offered`, to use another replica's producer state for that offset.
pub(crate) fn may_start_at(
    offered: Offset,
    start: Offset,
    uploaded_to: Offset,
    committed: Offset,
) -> bool {
    offered == start || offered <= uploaded_to.min(committed)
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;

    const FIRST: Progress = Progress { is_replacing: false, compacted_to: None };

    fn decide(change: impl FnOnce(&mut Evidence)) -> Action {
        let mut evidence = Evidence { missing: 10..20, next_local: 15, ..Default::default() };
        change(&mut evidence);
        without_copy(&evidence)
    }

    #[test]
    fn records_are_deleted_only_on_evidence() {
        let starts =
            |log_start, is_in_sync| vec![Response { is_in_sync, log_start, next_offset: None }];
        assert_eq!(decide(|_| {}), Report(15));
        assert_eq!(decide(|it| it.responses = starts(12, true)), DeleteBefore(12));
        assert_eq!(decide(|it| it.responses = starts(30, true)), DeleteBefore(20));
        assert_eq!(decide(|it| it.responses = starts(10, true)), Report(15));
        assert_eq!(decide(|it| it.responses = starts(12, false)), Report(15));
        assert_eq!(
            decide(|it| (it.responses, it.has_silent_witness) = (starts(12, true), true)),
            Wait
        );
        assert_eq!(decide(|it| (it.uploaded_to, it.is_in_bucket) = (20, true)), DeleteBefore(20));
        assert_eq!(decide(|it| (it.uploaded_to, it.is_in_bucket) = (19, true)), DeleteBefore(19));
        assert_eq!(decide(|it| (it.uploaded_to, it.is_in_bucket) = (25, true)), DeleteBefore(20));
        assert_eq!(decide(|it| it.uploaded_to = 20), Report(15));
        assert_eq!(decide(|it| it.is_outdated = true), KeepOutdated);
        assert_eq!(decide(|it| (it.is_outdated, it.has_silent_witness) = (true, true)), Wait);
        assert_eq!(decide(|it| (it.is_outdated, it.is_contradicted) = (true, true)), Wait);
        assert!(may_start_at(5, 5, 0, 0) && may_start_at(8, 5, 8, 8));
        assert!(!may_start_at(8, 5, 7, 8) && !may_start_at(8, 5, 8, 7));
    }

    #[test]
    fn only_accepted_offsets_without_any_copy_are_given_up() {
        assert_eq!(decide(|it| it.accepted = vec![0..10, 11..20]), Report(15));
        assert_eq!(decide(|it| it.accepted.push(10..12)), GiveUp(12));
        assert_eq!(decide(|it| it.accepted.push(0..30)), GiveUp(20));
        let accepted = || vec![10..11, 10..12];
        assert_eq!(decide(|it| (it.accepted, it.is_follower) = (accepted(), true)), Wait);
        assert_eq!(decide(|it| (it.accepted, it.min_hole_end) = (accepted(), 13)), Report(13));
        assert_eq!(decide(|it| it.min_hole_end = 17), Report(17));
        let partial = Response { next_offset: Some(11), ..Default::default() };
        assert_eq!(decide(|it| it.responses.push(partial)), Report(11));
    }

    #[test]
    fn a_copy_that_is_compacted_differently_is_not_a_loss() {
        let unfit = |change: fn(&mut Evidence)| {
            decide(|it| {
                it.has_unfit_copy = true;
                change(it);
            })
        };
        assert_eq!(unfit(|_| {}), Refetch);
        assert_eq!(unfit(|it| it.is_outdated = true), Refetch);
        assert_eq!(unfit(|it| (it.uploaded_to, it.is_in_bucket) = (20, true)), DeleteBefore(20));
        // A loss can be accepted while the other replica is down.
        assert_eq!(unfit(|it| it.accepted.push(10..12)), GiveUp(12));
        assert_eq!(unfit(|it| (it.accepted, it.is_follower) = (vec![0..5, 10..12], true)), Refetch);
    }

    #[test]
    fn an_epoch_is_corrected_only_without_another_copy() {
        assert!(Evidence::default().may_correct_epoch());
        assert!(!Evidence { is_contradicted: true, ..Default::default() }.may_correct_epoch());
        assert!(!Evidence { is_in_bucket: true, ..Default::default() }.may_correct_epoch());
    }

    #[test]
    fn batches_do_not_cross_a_purge() {
        let at = |compacted_to, purge_horizon| Compaction { compacted_to, purge_horizon };
        let replacing = |compacted_to| Progress { is_replacing: true, compacted_to };
        assert_eq!(fit(&(10..20), at(50, 40), at(40, 0), FIRST), Fit::Safe);
        assert_eq!(fit(&(10..20), at(50, 40), at(39, 0), FIRST), Fit::SourceIsStale);
        assert_eq!(fit(&(10..20), at(50, 10), at(0, 0), FIRST), Fit::Safe);
        assert_eq!(fit(&(10..20), at(20, 0), at(50, 40), FIRST), Fit::Safe);
        assert_eq!(fit(&(10..20), at(19, 0), at(50, 40), FIRST), Fit::LogIsStale);
        assert_eq!(fit(&(10..20), at(0, 0), at(50, 40), replacing(None)), Fit::Safe);
        assert_eq!(fit(&(10..20), at(0, 0), at(50, 10), FIRST), Fit::Safe);
        assert_eq!(fit(&(10..20), at(0, 0), at(50, 40), replacing(Some(20))), Fit::Safe);
        assert_eq!(fit(&(10..20), at(0, 0), at(50, 40), replacing(Some(19))), Fit::CopyIsStale);
        assert_eq!(fit(&(10..20), at(0, 0), at(50, 10), replacing(Some(0))), Fit::Safe);
    }
}
