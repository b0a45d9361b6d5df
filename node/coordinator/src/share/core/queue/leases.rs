//! Grants, renews and ends the leases of a queue.

use super::{Queue, State};
use crate::share::core::dense::DenseSet;
use crate::share::core::kept::block_of;
use crate::share::core::timing::Time;
use crate::share::core::{Death, LeaseId, Millis, Worker};
use ottla_proto::Offset;
use std::collections::BTreeSet;

/// A lease of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leased {
    /// Where the job is in the log.
    pub offset: Offset,
    /// How often it was delivered, this time included.
    pub deliveries: u16,
    /// 0 matches any lease with this delivery count.
    pub id: LeaseId,
}

/// What a worker says of its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is done.
    Accept,
    /// Somebody is to try it again, after this pause if there is one.
    Release(Option<Millis>),
    /// Nobody can do it.
    Reject,
    /// Restarts the lease, which belongs to this worker from now on.
    Extend,
    /// The same from a worker that had the lease before. If its client has moved the lease to a new
    /// stream since, this request was delayed, and the lease stays with the new one.
    Renew,
    /// The delivery does not count, and the job is ready again after this pause.
    Return(Millis),
    /// Its record is no longer in the log.
    Lost,
}

/// The lease is over, or never was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("delivery {} of the job at offset {} has ended: its lease expired, or another worker \
         acquired the job", .0.deliveries, .0.offset)]
pub struct NotLeased(pub Leased);

/// The terms on which a job is leased.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lease {
    pub worker: Worker,
    pub id: LeaseId,
    /// `None`: that of the queue.
    pub duration_ms: Option<u32>,
}

/// Which of the ready jobs a worker gets. The default is those that are first in line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Limits the jobs that have been delivered before.
    pub max_retries: Option<usize>,
    /// Passes over this many jobs, wrapping around at the end.
    pub skip: usize,
    /// Takes the last job that was never delivered instead, if there is one.
    pub newest: bool,
}

impl Queue {
    /// Whether a worker has any job.
    #[must_use]
    pub fn has_leased_to(&self, worker: Worker) -> bool {
        self.leased.range((worker, 0)..=(worker, Offset::MAX)).next().is_some()
    }

    #[must_use]
    pub fn is_leased_to(&self, worker: Worker, offset: Offset) -> bool {
        self.leased.contains(&(worker, offset))
    }

    /// The rank and offset of the job that [`acquire`](Self::acquire) would lease next. For
    /// the newest job, the rank is its time.
    #[must_use]
    pub fn select(&self, selection: Selection) -> Option<(Millis, Offset)> {
        if selection.newest
            && self.leased.len() < self.options.max_leased
            && let Some(newest) = self.newest()
        {
            return Some(newest);
        }
        let pick =
            |jobs: &DenseSet<_>| Some(jobs.iter().nth(selection.skip.checked_rem(jobs.len())?)?.0);
        let retry = pick(&self.retries).filter(|_| selection.max_retries != Some(0));
        pick(&self.fresh)
            .into_iter()
            .chain(retry)
            .min()
            .filter(|_| self.leased.len() < self.options.max_leased)
    }

    /// Passes over the keys whose jobs fail or hang, because a key often stands for a tenant.
    fn newest(&self) -> Option<(Millis, Offset)> {
        const SAMPLE: usize = 256;
        const MAX_PASSED: usize = 4_000;
        let (_, last) = self.fresh.keys().next_back()?;
        let started = self.times.keys().take(SAMPLE).chain(self.retries.keys().take(SAMPLE));
        let ends = self.leases.keys().filter_map(|offset| match self.open.get(*offset)?.state {
            State::Leased(until) => Some(until.get()),
            _ => None,
        });
        // A job hangs if it was leased long before the latest one.
        let overdue = ends.max().unwrap_or(0).saturating_sub((self.options.lease_ms / 8).into());
        let failed =
            started.filter_map(|(_, offset)| self.open.get(offset)).filter(|job| match job.state {
                State::Leased(until) => job.deliveries > 1 || until.get() < overdue,
                _ => job.deliveries > 0,
            });
        let failed = BTreeSet::from_iter(failed.filter_map(|job| job.key));
        let healthy = self.fresh.keys().rev().take(MAX_PASSED).find_map(|(_, offset)| {
            let job = self.open.get(offset)?;
            job.key
                .is_none_or(|key| !failed.contains(&key))
                .then_some((job.timing.since.get(), offset))
        });
        // It still ranks above retries, and below the healthy jobs of other partitions.
        healthy.or(Some((self.open.get(last)?.timing.since.get() / 2, last)))
    }

    /// Leases up to `most` jobs, except suspects. Deducts the retries among them from `selection`.
    pub fn acquire(
        &mut self,
        lease: Lease,
        most: usize,
        selection: &mut Selection,
        now: Millis,
    ) -> Vec<Leased> {
        let next = || {
            let leased = self.grant(self.select(*selection)?.1, lease, now)?;
            selection.max_retries =
                selection.max_retries.map(|left| left - usize::from(leased.deliveries > 1));
            Some(leased)
        };
        std::iter::from_fn(next).take(most).collect()
    }

    /// Whether a job is ready that may crash its worker, and must not take other jobs with it.
    #[must_use]
    pub fn has_suspect(&self) -> bool {
        self.suspects.len() > 0 && self.leased.len() < self.options.max_leased
    }

    /// Leases one of those.
    pub fn take_suspect(&mut self, lease: Lease, now: Millis) -> Option<Leased> {
        self.grant(self.suspects.first()?, lease, now)
    }

    fn grant(&mut self, offset: Offset, lease: Lease, now: Millis) -> Option<Leased> {
        let deliveries = self.open.get(offset)?.deliveries.saturating_add(1);
        self.start_lease(offset, deliveries, lease, now);
        Some(Leased { offset, deliveries, id: lease.id })
    }

    fn start_lease(&mut self, offset: Offset, deliveries: u16, lease: Lease, now: Millis) {
        let until = Time::new(now + u64::from(lease.duration_ms.unwrap_or(self.options.lease_ms)));
        self.update(offset, |job| (job.deliveries, job.state) = (deliveries, State::Leased(until)));
        self.set_lease(offset, Some(lease));
        if lease.duration_ms.is_some() {
            self.changed.insert(block_of(offset));
        }
    }

    pub(super) fn set_lease(&mut self, offset: Offset, lease: Option<Lease>) {
        if let Some(old) = self.leases.remove(&offset) {
            self.leased.remove(&(old.worker, offset));
        }
        if let Some(lease) = lease {
            self.leases.insert(offset, lease);
            self.leased.insert((lease.worker, offset));
        }
    }

    /// The terms of a lease, if it is the job's current one.
    pub(in crate::share::core) fn terms_of(&self, lease: Leased) -> Option<Lease> {
        let (terms, job) = (self.leases.get(&lease.offset)?, self.open.get(lease.offset)?);
        (job.deliveries == lease.deliveries && [0, terms.id].contains(&lease.id)).then_some(*terms)
    }

    /// Restarts a lease with another duration.
    pub fn set_duration(&mut self, lease: Leased, duration_ms: u32, now: Millis) {
        if let Some(terms) = self.terms_of(lease) {
            self.start_lease(
                lease.offset,
                lease.deliveries,
                Lease { duration_ms: Some(duration_ms), ..terms },
                now,
            );
        }
    }

    /// Applies the verdict of the worker that has a job.
    ///
    /// # Errors
    /// The lease has ended.
    pub fn settle(
        &mut self,
        worker: Worker,
        lease: Leased,
        verdict: Verdict,
        now: Millis,
    ) -> Result<(), NotLeased> {
        let (offset, terms) = (lease.offset, self.terms_of(lease).ok_or(NotLeased(lease))?);
        match verdict {
            Verdict::Accept => self.done(offset),
            Verdict::Lost => self.lost(offset),
            Verdict::Reject => self.kill(offset, Death::Failed),
            // Clients release all their jobs like this when one of them panics or they close.
            Verdict::Release(Some(0)) => self.again(offset, Death::Failed, None, now),
            Verdict::Release(pause) => {
                let pause = pause.unwrap_or_else(|| self.options.pause_ms(lease.deliveries));
                self.again(offset, Death::Failed, Some(pause), now);
            }
            Verdict::Renew if terms.worker != 0 => {
                self.start_lease(offset, lease.deliveries, terms, now)
            }
            Verdict::Extend | Verdict::Renew => {
                self.start_lease(offset, lease.deliveries, Lease { worker, ..terms }, now)
            }
            Verdict::Return(pause) => self.undo_delivery(offset, pause, now),
        }
        Ok(())
    }

    fn undo_delivery(&mut self, offset: Offset, pause: Millis, now: Millis) {
        self.update(offset, |job| {
            job.deliveries = job.deliveries.saturating_sub(1);
            // A postponed job is like one that was scheduled: its TTL starts when it is due.
            if pause > 0 {
                job.timing.since = Time::new(now.saturating_add(pause));
            }
        });
        self.delay(offset, pause, now);
    }

    /// Returns the leases with this id without counting their delivery. False: there were none.
    pub fn return_unreceived(&mut self, id: LeaseId, now: Millis) -> bool {
        let leases = self.leases.iter().filter(|(_, lease)| lease.id == id);
        let offsets: Vec<Offset> = leases.map(|(offset, _)| *offset).collect();
        offsets.iter().for_each(|offset| self.undo_delivery(*offset, 0, now));
        !offsets.is_empty()
    }

    /// The workers whose leases have expired since the last call.
    pub fn take_stalled(&mut self) -> BTreeSet<Worker> {
        std::mem::take(&mut self.stalled)
    }

    /// A worker is gone: others get its jobs, without a pause. False: it had none.
    pub fn gone(&mut self, worker: Worker, now: Millis) -> bool {
        let had = self.leased.range((worker, 0)..=(worker, Offset::MAX));
        let had: Vec<Offset> = had.map(|(_, offset)| *offset).collect();
        had.iter().for_each(|offset| self.again(*offset, Death::Abandoned, None, now));
        !had.is_empty()
    }
}
