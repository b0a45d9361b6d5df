//! Tracing of writes through a partition: the leader's spans that are sent along with the
//! records, and a follower's spans, which last until the records are on stable storage.
//!
//! Not its job: sampling, which the sender of a write decides.

use ottla_proto::{LeaderEpoch, Offset};
use ottla_trace::{Side, Span, Tracer};
use parking_lot::Mutex;
use std::collections::VecDeque;

/// Traced writes that a partition remembers: on the leader for its followers, on a follower
/// until they are synced. Older ones are dropped, since traces are samples anyway.
const MAX_TRACED: usize = 64;

/// The most recent traced writes.
#[derive(Default)]
pub(crate) struct Traced(Mutex<VecDeque<Appended>>);

struct Appended {
    epoch: LeaderEpoch,
    base: Offset,
    trace_parent: String,
}

impl Traced {
    /// Remembers a traced write. Call before its records are sent to any follower.
    pub(crate) fn appended(&self, epoch: LeaderEpoch, base: Offset, trace_parent: String) {
        let mut all = self.0.lock();
        if all.len() == MAX_TRACED {
            all.pop_front();
        }
        all.push_back(Appended { epoch, base, trace_parent });
    }

    /// The spans of writes that this leadership appended from `from` on and below `to`.
    pub(crate) fn between(&self, epoch: LeaderEpoch, from: Offset, to: Offset) -> Vec<String> {
        let all = self.0.lock();
        let within = |one: &&Appended| one.epoch == epoch && (from..to).contains(&one.base);
        all.iter().filter(within).map(|one| one.trace_parent.clone()).collect()
    }
}

/// A follower's spans for records received but not yet synced.
#[derive(Default)]
pub(crate) struct Copying(VecDeque<(Offset, Span)>);

impl Copying {
    /// Begins a span below each of the leader's. They end when the log is synced up to `end`.
    pub(crate) fn begin(
        &mut self,
        tracer: &Tracer,
        name: impl Fn() -> String,
        parents: &[String],
        end: Offset,
    ) {
        for parent in parents {
            let mut span = tracer.below(parent, "replicate", Side::Consumer);
            if span.is_recorded() {
                span.set("messaging.destination.name", name());
                if self.0.len() == MAX_TRACED {
                    self.0.pop_front();
                }
                self.0.push_back((end, span));
            }
        }
    }

    pub(crate) fn synced(&mut self, up_to: Offset) {
        self.0.retain(|(end, _)| *end > up_to);
    }

    /// Ends all spans after a change of role or epoch: their records are sent again, or never.
    pub(crate) fn start_over(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_sent_is_told_of() {
        let traced = Traced::default();
        let (old, new) = (LeaderEpoch(3), LeaderEpoch(4));
        traced.appended(old, 10, "old".to_owned());
        traced.appended(new, 10, "a".to_owned());
        traced.appended(new, 12, "b".to_owned());
        assert_eq!(traced.between(new, 10, 13), ["a", "b"]);
        assert_eq!(traced.between(new, 10, 12), ["a"]);
        assert_eq!(traced.between(new, 13, 20), [""; 0]);
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let traced = Traced::default();
        for offset in 0..1000 {
            traced.appended(LeaderEpoch(1), offset, offset.to_string());
        }
        let all = traced.between(LeaderEpoch(1), 0, 1000);
        assert_eq!((all.len(), all[0].as_str()), (MAX_TRACED, "936"));
    }
}
