//! Deletes records from the start of a partition, on disk and in the bucket.

use super::{Replicas, out_of_range};
use crate::local::state::partition::{DeleteRequest, Message};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset};
use tokio::sync::oneshot;
use tokio::time::Instant;

impl Replicas {
    /// Deletes the records of a partition below an offset; `None`: all committed ones. Returns
    /// once they are durably gone from the leader and every in-sync replica, with the lowest
    /// log start offset among these.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition; `OFFSET_NOT_AVAILABLE` if a
    /// new leader does not know the high watermark by the deadline; `OFFSET_OUT_OF_RANGE`
    /// above the high watermark; `REQUEST_TIMED_OUT` and `LEADERSHIP_LOST`: the outcome is
    /// unknown.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: u32,
        before: Option<Offset>,
        deadline: Instant,
    ) -> Result<Offset, ApiError> {
        let (target, mut status) = self.leading(topic, partition, deadline).await?;
        if !status.watermark_is_current {
            status = self.current_watermark(&target, &status, deadline).await?;
        }
        let (id, before) = (target.id, before.unwrap_or(status.high_watermark));
        if before > status.high_watermark {
            let name = self.context.name(id);
            return Err(out_of_range(&name, before, status.log_start, status.high_watermark));
        }
        // First, so that a failure leaves no hole between the bucket and the disk.
        self.raise_remote_start(id, &status, before, deadline).await?;
        let (reply, answer) = oneshot::channel();
        let request = DeleteRequest { before: Some(before), deadline, reply };
        target.send(Message::DeleteRecords(request));
        let lowest = answer.await.unwrap_or_else(|_| {
            let message = "the partition was stopped on this node before it responded";
            Err(ApiError::new(R::LeadershipLost, message))
        })?;
        // Again, in case tiering was turned on meanwhile and an upload has read these records.
        self.raise_remote_start(id, &status, before, deadline).await?;
        Ok(target.remote().map_or(lowest, |remote| remote.log_start(lowest)))
    }
}
