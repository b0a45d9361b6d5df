//! "Elections after a restart" in `docs/damage.md`, restated for whole logs and compared with the
//! controller. Change this file only together with that section.

use super::cases::{self, Case, Consent, Files, Membership, Outcome, Replica, Status};
use std::collections::BTreeSet;

/// A running replica and its position in the assignment.
type Running<'a> = (usize, &'a Replica);

#[test]
fn elections_follow_the_documented_conditions() {
    let mut reached = BTreeSet::new();
    cases::for_each(|case, decision| {
        let expected = expected(case);
        let documented = expected.map(|(_, leader, outcome)| (leader, outcome));
        assert_eq!(decision, documented, "{expected:?} in {case:#?}");
        reached.insert(expected.map(|(condition, ..)| condition));
    });
    assert_eq!(
        reached.len(),
        10,
        "five conditions, four kinds of consent, or no leader: {reached:?}"
    );
}

/// Returns the condition that holds, the leader, and the kind of the election.
fn expected(case: &Case<'_>) -> Option<(&'static str, usize, Outcome)> {
    let running = Vec::from_iter(case.replicas.iter().enumerate().filter(|it| it.1.is_running()));
    let eligible = Vec::from_iter(running.iter().copied().filter(|it| it.1.is_eligible()));
    let is_suspect = |it: &Replica| it.files != Files::Clean || it.log.len() < case.committed;
    let all_running =
        case.replicas.iter().all(|it| it.is_running() || it.status == Status::Retired);
    let is_opening = case.replicas.iter().any(|it| it.status == Status::Opening);
    let has_waited = |it: &Replica| it.status != Status::Restarted && !is_opening;
    let factor = case.replicas.iter().filter(|it| it.membership != Membership::Adding).count();
    let by_command = case.consent == Consent::AcceptLossCommand;
    let is_unclean = case.consent == Consent::UncleanElection;

    if let Some((leader, _)) = eligible.iter().find(|it| it.1.status == Status::Continuous) {
        return Some(("1", *leader, Outcome::Clean));
    }
    if let Some((position, candidate)) = most_advanced(&eligible, |it| !is_suspect(it)) {
        let (needed_eligible, majority) = match factor {
            1 => (2, 1),
            2 | 3 => (2, 2),
            4 => (2, 3),
            5 => (3, 3),
            6 => (3, 4),
            7 => (4, 4),
            _ => panic!("{factor} replicas"),
        };
        if eligible.len() >= needed_eligible {
            return Some(("2", position, Outcome::Clean));
        }
        let (position, leader) = most_advanced(&running, |it| {
            !is_suspect(it) && it.log.starts_with(candidate.log) && it.log != candidate.log
        })
        .unwrap_or((position, candidate));
        if all_running {
            return Some(("3", position, Outcome::Clean));
        }
        if by_command {
            return Some(("command", position, Outcome::Loss));
        }
        let is_enough = [case.min_isr, majority, factor - 1].iter().any(|it| running.len() >= *it);
        let awaits_fenced = case.replicas.iter().any(|it| {
            (it.status == Status::Fenced && it.is_eligible() && !is_suspect(it))
                && rank(it) > rank(candidate)
                && !leader.log.starts_with(it.log)
        });
        if has_waited(candidate) && is_enough && !awaits_fenced {
            return Some(("4", position, Outcome::Clean));
        }
        return (is_unclean && has_waited(candidate)).then_some((
            "unclean",
            position,
            Outcome::Loss,
        ));
    }
    let has_whole_tail = |it: &Replica| {
        it.files != Files::LostTail
            && it.log.len() >= case.committed
            && running.iter().all(|other| other.1.log.len() <= it.log.len())
    };
    if let Some((leader, _)) = eligible.iter().find(|it| has_whole_tail(it.1))
        && all_running
        && case.consent != Consent::FeatureLevel6
    {
        return Some(("5", *leader, Outcome::Repair));
    }

    let none_eligible = !case.replicas.iter().any(Replica::is_eligible);
    let once_eligible =
        Vec::from_iter(case.replicas.iter().filter(|it| {
            matches!(it.membership, Membership::Eligible | Membership::FormerlyEligible)
        }));
    let is_accepted = none_eligible
        || matches!(
            case.consent,
            Consent::Recovery | Consent::RecoveryWithMemoryDurability | Consent::FeatureLevel6
        );
    let is_memory =
        matches!(case.consent, Consent::MemoryDurability | Consent::RecoveryWithMemoryDurability);
    let ends_wait =
        |it: &Replica| it.membership != Membership::Adding && (all_running || has_waited(it));
    let condition = if by_command {
        "command"
    } else if is_unclean && running.iter().any(|it| ends_wait(it.1)) {
        "unclean"
    } else if is_accepted && all_running && once_eligible.iter().any(|it| it.is_running()) {
        "accepted"
    } else if (is_memory && none_eligible && !once_eligible.is_empty())
        && once_eligible.iter().all(|it| it.is_running())
        && running.iter().any(|it| has_waited(it.1))
    {
        "memory"
    } else {
        return None;
    };
    Some((condition, last_resort(&running, case.committed)?, Outcome::Loss))
}

/// The most advanced undamaged log leads, unless a damaged one is longer.
fn last_resort(running: &[Running<'_>], committed: usize) -> Option<usize> {
    let reaches_committed = running.iter().any(|it| it.1.log.len() >= committed);
    let counts = |it: &Replica| !reaches_committed || it.log.len() >= committed;
    let mut leader = most_advanced(running, |it| counts(it) && it.files == Files::Clean);
    for &(position, it) in running.iter().filter(|it| counts(it.1) && it.1.files != Files::Clean) {
        if leader.is_none_or(|leader| it.log.len() > leader.1.log.len()) {
            leader = Some((position, it));
        }
    }
    leader.map(|(position, _)| position)
}

fn rank(replica: &Replica) -> (Option<u32>, usize) {
    (replica.log.last().copied(), replica.log.len())
}

/// Among equals, the first in the assignment.
fn most_advanced<'a>(
    among: &[Running<'a>],
    counts: impl Fn(&Replica) -> bool,
) -> Option<Running<'a>> {
    among.iter().rev().filter(|it| counts(it.1)).max_by_key(|it| rank(it.1)).copied()
}
