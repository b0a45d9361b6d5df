//! What must hold for a queue between events.

use super::Queue;
use super::open::State;
use ottla_proto::Offset;

impl Queue {
    /// Takes time in proportion to the open jobs, so only tests and simulations call it.
    ///
    /// # Panics
    /// If an index differs from the jobs, or a job waits for nothing.
    pub(crate) fn check_invariants(&self) {
        let mut expected =
            Self { options: self.options, order: self.order_of_spares(), ..Self::default() };
        for (offset, job) in self.open.iter() {
            assert!(!self.is_unread(offset), "job {offset} is open but unread");
            expected.index(offset, &job, true);
            expected.set_lease(offset, job.state.is_leased().then(|| self.leases[&offset]));
            if !job.state.is_dead() {
                let is_first = expected.order.enter(self.ordering(job.key), offset);
                let wrong = if is_first { State::Behind } else { State::Ready };
                assert_ne!(job.state, wrong, "job {offset} is out of order");
            }
        }
        assert_eq!(self.fresh, expected.fresh);
        assert_eq!(self.retries, expected.retries);
        assert_eq!(self.suspects, expected.suspects);
        assert_eq!(self.times, expected.times);
        assert_eq!(self.expiries, expected.expiries);
        assert_eq!(self.dead, expected.dead);
        assert_eq!(self.unwritable, expected.unwritable);
        assert_eq!(self.leased, expected.leased);
        assert_eq!(self.behind, expected.behind);
        assert_eq!(self.order, expected.order);
        assert!(self.redriven.keys().all(|it| self.open.get(*it).is_some()), "a letter has no job");
        assert_eq!(self.gaps_within(self.end..Offset::MAX).next(), None);
        assert!(self.cancelled.iter().all(|it| self.is_unread(*it)), "a cancellation was not used");
    }
}
