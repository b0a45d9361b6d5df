//! Applies changed options to the jobs that are already read.

use super::{Queue, State};
use crate::share::core::kept::block_of;
use crate::share::core::timing::Time;
use crate::share::core::{Death, Millis, QueueOptions};
use ottla_proto::Offset;

impl Queue {
    pub fn set_options(&mut self, options: QueueOptions, now: Millis) {
        let old = std::mem::replace(&mut self.options, options);
        if (old.ttl_ms, old.priority_step_ms) != (options.ttl_ms, options.priority_step_ms) {
            self.reindex();
        }
        if old.is_ordered != options.is_ordered {
            self.reorder();
        }
        if (old.keep_ms, old.priority_step_ms) != (options.keep_ms, options.priority_step_ms) {
            self.kill_invalid(
                if old.keep_ms == options.keep_ms { 0 } else { options.keep_ms },
                now,
            );
        }
        if old.repeats_ms < options.repeats_ms {
            self.deduplicate(now);
        }
        if [1, u16::MAX].into_iter().any(|it| options.pause_ms(it) < old.pause_ms(it)) {
            self.shorten_backoffs(&old, now);
        }
        self.retry_unwritable();
    }

    /// Postponed jobs keep their time, and so do those with a delay that the old backoff cannot explain.
    fn shorten_backoffs(&mut self, old: &QueueOptions, now: Millis) {
        let shortened = self.open.iter().filter_map(|(offset, job)| {
            let State::Later(due) = job.state else { return None };
            let [before, after] = [old, &self.options].map(|it| it.pause_ms(job.deliveries.max(1)));
            // A push adds jitter.
            let is_backoff =
                job.deliveries > 0 && due != job.timing.since && due.get() <= now + before * 5 / 4;
            (is_backoff && now + after < due.get()).then_some((offset, Time::new(now + after)))
        });
        for (offset, due) in Vec::from_iter(shortened) {
            self.becomes(offset, State::Later(due));
            self.changed.insert(block_of(offset));
        }
    }

    fn reindex(&mut self) {
        let open = std::mem::take(&mut self.open);
        (self.fresh, self.retries, self.expiries, self.behind) = Default::default();
        open.iter().for_each(|(offset, job)| self.index(offset, &job, true));
        self.open = open;
    }

    /// Recomputes which jobs wait for their key.
    pub(super) fn reorder(&mut self) {
        self.order = self.order_of_spares();
        for (offset, job) in self.open.clone().iter().filter(|(_, job)| !job.state.is_dead()) {
            match job.state.is_waiting() {
                true => self.enqueue(offset, job.key),
                false => _ = self.order.enter(self.ordering(job.key), offset),
            }
        }
    }

    fn kill_invalid(&mut self, keep_ms: u64, now: Millis) {
        let unstarted =
            self.open.iter().filter(|(_, job)| job.deliveries == 0 && job.state.can_expire());
        let invalid = unstarted.filter_map(|(offset, job)| match job.state {
            State::Later(due) if keep_ms > 0 && due.get() > now.saturating_add(keep_ms) => {
                Some((offset, Death::DueTooLate))
            }
            _ => job
                .timing
                .has_invalid_priority(&self.options)
                .then_some((offset, Death::InvalidPriority)),
        });
        for (offset, death) in Vec::from_iter(invalid) {
            self.kill(offset, death);
        }
    }

    fn deduplicate(&mut self, now: Millis) {
        for (offset, id, sent) in std::mem::take(&mut self.repeats).within(0..Offset::MAX) {
            if self.redriven.contains_key(&offset)
                || !self.open.get(offset).is_some_and(|job| job.state.can_expire())
            {
                self.repeats.remember(offset, id, sent, now);
            } else if self.is_repeated(offset, Some((id, sent)), now) {
                self.done(offset);
            }
        }
    }
}
