//! Batches that are sent in parts, because the topic does not take them whole.

use super::{Outcome, Worker};
use crate::ClientError;
use crate::producer::parcel::answer_of;
use crate::producer::pipeline::{Answer, BatchId};

impl Worker<'_> {
    /// Handles the outcome of a part, if others follow it. Returns the outcome if it concerns
    /// the rest of the batch.
    pub(super) fn part_answered(&mut self, id: BatchId, outcome: Outcome) -> Option<Outcome> {
        let Some(parcel) = self.parcels.get_mut(&id).filter(|parcel| parcel.has_more()) else {
            return Some(outcome);
        };
        let sent = parcel.records().len();
        let written = match outcome {
            Ok(response) => {
                self.trouble = None;
                self.context.stats.lock().acknowledged(parcel.records());
                Ok(response.base_offset)
            }
            // The other records may fit.
            Err(error) if sent == 1 && parcel.is_too_large(&error) => {
                self.context.stats.lock().failed += 1;
                Err(error)
            }
            Err(error) => return Some(Err(error)),
        };
        self.pipeline.part_done(id, u32::try_from(sent).unwrap_or(u32::MAX), written.is_ok());
        parcel.next_part(written);
        None
    }

    /// What an error means for the pipeline. A batch that is too large may be sent in parts.
    pub(super) fn answer(&mut self, id: BatchId, error: &ClientError) -> Answer {
        if self.parcels.get_mut(&id).is_some_and(|parcel| parcel.cut(error)) {
            self.pipeline.divide(id);
            return Answer::NotNow;
        }
        answer_of(error)
    }
}
