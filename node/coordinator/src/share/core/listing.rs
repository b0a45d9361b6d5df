//! A queue's jobs as the public API lists and restores them.

use super::queue::MAX_GAPS;
use super::{Death, Kept, KeptState, KeyHash, LetterRef, Millis, Queue};
use ottla_proto::Offset;
use ottla_proto::redrive::SPARE_OFFSETS;
use ottla_proto::v1::{self, JobState};

/// Jobs, and ids, per page: about 1 MiB, without errors.
const PAGE_ENTRIES: usize = 20_000;

impl Queue {
    /// Lists the jobs from an offset on. Also returns the offset of the next page, if there is one.
    #[must_use]
    pub fn list(&self, start: Offset) -> (v1::PartitionJobs, Option<Offset>) {
        let end = self.page_end(start, PAGE_ENTRIES);
        let offsets = start..end.unwrap_or(Offset::MAX);
        let gaps = self.gaps_within(offsets.clone()).map(|gap| (&gap).into()).collect();
        let (jobs, ids) = self.export(offsets);
        let job = |kept: Kept| {
            let (state, due_ms) = match kept.state {
                KeptState::Waiting => (JobState::Waiting, 0),
                KeptState::Later(due) => (JobState::Scheduled, due),
                KeptState::Leased(_) => (JobState::Leased, 0),
                KeptState::Dead(_) => (JobState::Dead, 0),
                KeptState::Cancelled => (JobState::Cancelled, 0),
            };
            v1::ListedJob {
                offset: kept.offset,
                state: state.into(),
                deliveries: kept.deliveries.into(),
                due_ms,
                expires_ms: kept.expires,
                cause: self.letter(kept.offset).map(|letter| letter.cause).unwrap_or_default(),
                key_hash: kept.key.map_or(0, KeyHash::get),
                rank: kept.rank,
                letter: kept.letter.map(Into::into),
                timing: kept.timing.map(Into::into),
            }
        };
        let id = |(offset, hash, sent_ms): (Offset, u128, Millis)| v1::ListedJobId {
            offset,
            hash: hash.to_be_bytes().to_vec().into(),
            sent_ms,
        };
        let (jobs, ids) = (jobs.into_iter().map(job).collect(), ids.into_iter().map(id).collect());
        (v1::PartitionJobs { next: self.next(), jobs, ids, gaps }, end)
    }

    /// Checks a page before anything is changed.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check_page(page: &v1::PartitionJobs) -> Result<(), String> {
        if page.jobs.len().max(page.ids.len()) > 2 * PAGE_ENTRIES {
            return Err(format!("a request has at most {} jobs and ids", 2 * PAGE_ENTRIES));
        }
        if page.gaps.len() > 2 * MAX_GAPS
            || page.gaps.iter().any(|gap| gap.start >= gap.end || gap.end > page.next)
        {
            return Err(format!(
                "a request has at most {} gaps, which are not empty and below `next`",
                2 * MAX_GAPS
            ));
        }
        let is_misplaced = |job: &&v1::ListedJob| match job.state() {
            JobState::Unspecified => true,
            JobState::Cancelled => job.letter.is_some() || !page.is_unread(job.offset),
            _ if job.letter.is_some() => job.offset >= 2 * SPARE_OFFSETS,
            _ => page.is_unread(job.offset),
        };
        if let Some(job) = page.jobs.iter().find(is_misplaced) {
            return Err(format!(
                "the job at offset {} has a state that does not fit `next`",
                job.offset
            ));
        }
        match page
            .ids
            .iter()
            .find(|id| id.hash.len() != size_of::<u128>() || id.offset >= page.next)
        {
            Some(id) => Err(format!("the id at offset {} is not 16 bytes below `next`", id.offset)),
            None => Ok(()),
        }
    }

    /// Adds the jobs of a checked page.
    ///
    /// # Errors
    /// Its gaps conflict with earlier pages. Nothing is changed.
    pub fn restore(&mut self, page: v1::PartitionJobs, now: Millis) -> Result<(), String> {
        self.import_gaps(page.gaps.iter().map(|gap| gap.start..gap.end))?;
        let job = |job: v1::ListedJob| Kept {
            offset: job.offset,
            // No worker of this cluster holds the lease, so its delivery does not count.
            deliveries: u16::try_from(job.deliveries)
                .unwrap_or(u16::MAX)
                .saturating_sub((job.state() == JobState::Leased).into()),
            key: KeyHash::new(job.key_hash),
            rank: job.rank,
            timing: job.timing.map(Into::into),
            lease: None,
            letter: job.letter.as_ref().and_then(LetterRef::from_wire),
            expires: job.expires_ms,
            state: match job.state() {
                JobState::Unspecified | JobState::Waiting | JobState::Leased => KeptState::Waiting,
                JobState::Scheduled => KeptState::Later(job.due_ms),
                JobState::Dead => KeptState::Dead(Death::Failed),
                JobState::Cancelled => KeptState::Cancelled,
            },
            error: job.cause,
        };
        let id = |id: v1::ListedJobId| {
            Some((id.offset, u128::from_be_bytes(id.hash[..].try_into().ok()?), id.sent_ms))
        };
        let fits = |kept: &Kept| {
            kept.letter.is_some()
                || self.is_unread(kept.offset) == (kept.state == KeptState::Cancelled)
        };
        let jobs = page.jobs.into_iter().map(job).filter(fits).collect();
        self.import((jobs, page.ids.into_iter().filter_map(id).collect()), now);
        Ok(())
    }
}
