mod clients;
mod coordinator;
mod model;
mod rules;

use super::*;
use std::time::Duration;

fn subject(number: usize) -> [Subject; 1] {
    [Subject::of(number)]
}

#[test]
fn a_token_is_valid_until_its_subject_changes() {
    let (mut fence, now) = (Fence::new(None, 100), Instant::now());
    let token = Guard::Token(fence.token());
    assert_eq!(fence.check(&subject(0), Guard::Token(0)), Err(Stale::Token { current: 51 }));
    for other_coordinator in [0, 200] {
        assert!(Fence::new(None, other_coordinator).check(&subject(0), token).is_err());
    }
    assert_eq!(fence.admit(&subject(0), token, now), Ok(()));
    assert_eq!(fence.check(&subject(1), token), Ok(()));
    assert!(fence.check(&[subject(1), subject(0)].concat(), token).is_err());
    assert_eq!(fence.check(&subject(0), Guard::Token(fence.token())), Ok(()));
}

#[test]
fn a_request_without_a_guard_fences_both_kinds() {
    let start = Instant::now();
    let mut fence = Fence::new(None, 0);
    assert_eq!(fence.admit(&subject(0), Guard::Connection(start), start), Ok(()));
    let token = Guard::Token(fence.token());
    assert_eq!(fence.admit(&subject(0), Guard::None, start), Ok(()));
    assert_eq!(fence.check(&subject(0), Guard::Connection(start)), Err(Stale::Connection));
    assert!(fence.check(&subject(0), token).is_err());
}

#[test]
fn a_busy_connection_does_not_invalidate_a_successors_token() {
    let start = Instant::now();
    let mut fence = Fence::new(None, 0);
    fence.record(&subject(0), Guard::Connection(start), start);
    let token = Guard::Token(fence.token());
    fence.record(&subject(0), Guard::Connection(start), start + Duration::from_secs(1));
    assert_eq!(fence.check(&subject(0), token), Ok(()));
}

#[test]
fn forgotten_subjects_stay_fenced() {
    let start = Instant::now();
    let at = |second| start + Duration::from_secs(second);
    let mut fence = Fence::new(None, 0);
    let token = Guard::Token(fence.token());
    for number in 0..MAX_SUBJECTS + 2 {
        fence.record(&subject(number), Guard::Connection(at(1)), at(2));
    }
    assert_eq!(fence.changes.len(), 1);
    assert!(fence.check(&subject(0), token).is_err());
    assert_eq!(fence.check(&subject(0), Guard::Connection(at(0))), Err(Stale::Connection));
    assert_eq!(fence.check(&subject(0), Guard::Connection(at(3))), Ok(()));
    assert_eq!(fence.check(&subject(0), Guard::Token(fence.token())), Ok(()));
}
