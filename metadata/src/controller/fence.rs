//! Rejects an operator's request that arrives after a later one about the same subject.
//!
//! A request id covers only duplicates. It cannot stop an abandoned `DeleteTopic` from deleting the
//! topic that its client has created since. So each attempt first fetches a token. Tokens increase,
//! and a subject accepts none below the highest that it has seen. A node may therefore use one token
//! for all steps of a request.
//!
//! Nothing is stored: a new controller rejects the tokens of its predecessors.

use ottla_proto::ApiError;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

/// Subjects share this many slots. A collision costs at most a retry.
const SLOTS: u64 = 1024;

/// The state that a request changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// Every topic that has or had this name.
    Topic(String),
    /// Users and ACLs.
    Access,
    /// All mirrors.
    Mirrors,
    /// Nodes, options and everything else.
    Cluster,
}

/// What the fence needs to know about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceCheck {
    /// What the request changes.
    pub subjects: Vec<Subject>,
    /// A request without a token is always admitted, but still fences earlier ones.
    pub token: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Fence {
    /// The lowest token that each slot accepts.
    lowest: Vec<u64>,
    last_issued: u64,
}

impl Fence {
    /// `random` keeps this controller's tokens apart from those of others.
    pub(super) fn new(random: u64) -> Self {
        let last_issued = random / 2;
        Self { lowest: vec![last_issued + 1; SLOTS as usize], last_issued }
    }

    /// Admits a request, or returns a new token in the error.
    pub(super) fn admit(&mut self, check: &FenceCheck) -> Result<(), ApiError> {
        let token = check.token.unwrap_or_else(|| self.issue());
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let slots = check.subjects.iter().map(|it| (hasher.hash_one(it) % SLOTS) as usize);
        if slots.clone().any(|slot| !(self.lowest[slot]..=self.last_issued).contains(&token)) {
            return Err(ApiError::fenced(self.issue()));
        }
        slots.for_each(|slot| self.lowest[slot] = token);
        Ok(())
    }

    fn issue(&mut self) -> u64 {
        self.last_issued += 1;
        self.last_issued
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the new token if the request is rejected.
    fn send(fence: &mut Fence, topics: &[&str], token: Option<u64>) -> Option<u64> {
        let subjects = topics.iter().map(|&name| Subject::Topic(name.to_owned())).collect();
        let error = fence.admit(&FenceCheck { subjects, token }).err()?;
        Some(error.fencing_token().expect("a token"))
    }

    fn token(fence: &mut Fence) -> Option<u64> {
        Some(send(fence, &["a"], Some(0)).expect("0 is never valid"))
    }

    #[test]
    fn requests_take_effect_in_the_order_of_their_tokens_however_they_arrive() {
        // Every sequence of five deliveries of three requests, with duplicates.
        for schedule in 0..3_usize.pow(5) {
            let fence = &mut Fence::new(0);
            let tokens = [token(fence), token(fence), token(fence)];
            let mut latest = 0;
            for request in (0..5).map(|step| schedule / 3_usize.pow(step) % 3) {
                assert_eq!(send(fence, &["a"], tokens[request]).is_none(), request >= latest);
                latest = latest.max(request);
            }
        }
    }

    #[test]
    fn a_request_without_a_token_fences_only_its_subjects() {
        let fence = &mut Fence::new(0);
        let earlier = token(fence);
        assert_eq!(send(fence, &["a"], None), None);
        assert_eq!(send(fence, &["b"], earlier), None);
        let current = send(fence, &["b", "a"], earlier).expect("rejected");
        assert_eq!(send(fence, &["b", "a"], Some(current)), None);
    }

    #[test]
    fn tokens_of_other_controllers_are_rejected() {
        let issued = token(&mut Fence::new(100));
        for random in [0, 200, u64::MAX] {
            assert!(send(&mut Fence::new(random), &["a"], issued).is_some());
        }
    }
}
