//! Consume, process, produce, commit: all or nothing.

use super::ProcessingError;
use super::open::Open;
use crate::backoff::Backoff;
use crate::{ClientError, ConsumedBatch, Consumer, ConsumerError, Producer, TransactionError};
use ottla_proto::v1::ErrorReason as R;
use std::fmt::Display;
use tokio::time::sleep;

/// Processes each record exactly once, until the consumer is closed.
///
/// Each batch runs in a transaction, which atomically commits the batch's offsets and the records
/// that the handler sends with `producer`. The handler runs again if the transaction aborts, so
/// side effects outside it can repeat. Consumers of the results must use
/// [`IsolationLevel::ReadCommitted`](crate::IsolationLevel::ReadCommitted).
///
/// The producer needs a unique transactional ID that is stable across restarts. The consumer needs
/// a group and [`manual_commit`](crate::ConsumerBuilder::manual_commit).
///
/// # Errors
///
/// See [`ProcessingError`]. The next run starts with the batch that failed. A `Producer` error with
/// `PRODUCER_FENCED` means that another instance with the same transactional ID has taken over.
pub async fn exactly_once<E, F>(
    consumer: &Consumer,
    producer: &Producer,
    mut handle: impl FnMut(ConsumedBatch) -> F,
) -> Result<(), ProcessingError>
where
    E: Display,
    F: Future<Output = Result<(), E>>,
{
    while let Some(batch) = consumer.next_batch().await? {
        let (partition, offset) = (batch.partition.clone(), batch.records[0].offset);
        // Dropped, it has the batch handed out again.
        let open = Open::new(consumer, partition.clone(), offset);
        let mut transaction = match producer.begin().await {
            Ok(transaction) => transaction,
            Err(error) => {
                again(error)?;
                continue;
            }
        };
        if let Err(cause) = handle(batch).await {
            let _aborted = transaction.abort().await;
            return Err(ProcessingError::Handler { partition, offset, cause: cause.to_string() });
        }
        let mut committed = transaction.send_offsets(consumer).await;
        if committed.is_ok() {
            let mut pauses = Backoff::default();
            committed = transaction.commit().await;
            // Whatever keeps the coordinator from telling, only it knows where to go on.
            while let Err(TransactionError::Unknown(error)) = &committed {
                tracing::warn!(%error, "transaction outcome is unknown; retrying the commit");
                sleep(pauses.next()).await;
                committed = transaction.commit().await;
            }
        } else {
            let _aborted = transaction.abort().await;
        }
        match committed {
            Ok(()) => open.done(),
            Err(error) => again(error)?,
        }
    }
    Ok(())
}

/// Whether the transaction may be repeated.
fn again(error: TransactionError) -> Result<(), ProcessingError> {
    let may_pass = |error: &ClientError| {
        let of_before = [R::TransactionTimedOut, R::InvalidTransactionState, R::UnknownProducerId];
        error.is_retriable()
            || error.is_indefinite()
            || error.reason().is_some_and(|reason| of_before.contains(&reason))
    };
    match error {
        TransactionError::Aborted(error) | TransactionError::Unknown(error) if may_pass(&error) => {
            tracing::debug!(%error, "retrying the transaction");
            Ok(())
        }
        // Whoever has the partitions now does it.
        TransactionError::Offsets(ConsumerError::NotAssigned(_)) => Ok(()),
        TransactionError::Offsets(ConsumerError::Commit(error)) if may_pass(&error) => Ok(()),
        TransactionError::Offsets(error) => Err(error.into()),
        TransactionError::Aborted(error)
        | TransactionError::Unknown(error)
        | TransactionError::Fenced(error)
        | TransactionError::Refused(error) => Err(error.into()),
    }
}
