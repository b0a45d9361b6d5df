//! The guarantees that the election rules exist for, checked without reference to the rules.
//!
//! The controller sees only reports. Each case is therefore checked against every committed history
//! that could have led to those reports within the fault model of `docs/damage.md`.

use super::cases::{self, Case, Consent, Files, LOGS, Outcome, Records, Replica, Status};

#[test]
fn no_committed_record_is_given_up_without_consent() {
    let (mut despite_damage, mut within_limit) = (0, 0);
    cases::for_each(|case, decision| {
        let Some((leader, outcome)) = decision else { return };
        if outcome == Outcome::Loss {
            return assert!(has_consent(case), "{decision:?} in {case:#?}");
        }
        for committed in histories(case) {
            if case.replicas[leader].log.starts_with(committed) {
                despite_damage += usize::from(case.replicas.iter().any(|it| lacks(it, committed)));
            } else {
                let is_documented = is_documented_limit(case, committed, &case.replicas[leader]);
                assert!(is_documented, "{decision:?} loses {committed:?} in {case:#?}");
                within_limit += 1;
            }
        }
    });
    assert!(despite_damage > 1000 && within_limit > 0, "{despite_damage}, {within_limit}");
}

#[test]
fn running_replicas_with_an_intact_eligible_log_need_no_operator() {
    let mut checked = 0;
    cases::for_each(|case, decision| {
        let has_intact_log = |committed| case.replicas.iter().any(|it| is_intact(it, committed));
        if case.replicas.iter().all(Replica::is_running) && histories(case).any(has_intact_log) {
            assert!(matches!(decision, Some((_, Outcome::Clean))), "{decision:?} in {case:#?}");
            checked += 1;
        }
    });
    assert!(checked > 1000, "{checked}");
}

fn has_consent(case: &Case<'_>) -> bool {
    match case.consent {
        // Only a power loss with `durability=memory` or an operator's command empties the ELR.
        Consent::None | Consent::MemoryDurability => {
            !case.replicas.iter().any(Replica::is_eligible)
        }
        _ => true,
    }
}

/// Returns the records that may have been committed, if no more nodes are damaged than the partition
/// tolerates. Replicas that have not reported count as undamaged.
fn histories(case: &Case<'_>) -> impl Iterator<Item = Records> {
    let tolerated = [1, 1, 1, 1, 2, 2, 3][case.replicas.len() - 1];
    LOGS.into_iter().filter(move |committed| {
        let is_damaged = |it: &&Replica| it.files != Files::Clean || lacks(it, committed);
        // Damage without a trace only shortens a log, and only while its node is down. The files of a
        // suspect replica can hold anything.
        let is_possible = |it: &Replica| {
            it.files != Files::Clean
                || (it.status != Status::Continuous && committed.starts_with(it.log))
        };
        case.committed <= committed.len()
            && case.replicas.iter().filter(is_damaged).count() <= tolerated
            && case.replicas.iter().filter(is_damaged).all(is_possible)
    })
}

/// Whether an eligible replica has reported a log without all committed records.
fn lacks(replica: &Replica, committed: Records) -> bool {
    let has_reported = replica.is_running() || replica.status == Status::Fenced;
    replica.is_eligible() && has_reported && !replica.log.starts_with(committed)
}

fn is_intact(replica: &Replica, committed: Records) -> bool {
    replica.is_eligible()
        && replica.status != Status::Retired
        && replica.files == Files::Clean
        && !lacks(replica, committed)
}

/// "Damage that leaves no trace" loses records only if every intact eligible replica has been
/// unreachable for `election_wait_ms`, and no report reveals the loss.
fn is_documented_limit(case: &Case<'_>, committed: Records, leader: &Replica) -> bool {
    let mut intact = case.replicas.iter().filter(|it| is_intact(it, committed)).peekable();
    let mut lacking = case.replicas.iter().filter(|it| it.is_running() && lacks(it, committed));
    let is_limit = if intact.peek().is_some() {
        intact.all(|it| it.status == Status::Stopped)
            && lacking.any(|it| it.files == Files::Clean && it.status == Status::Waited)
    } else {
        lacking.any(|it| it.files != Files::LostTail)
    };
    is_limit && leader.log.len() >= case.committed
}
