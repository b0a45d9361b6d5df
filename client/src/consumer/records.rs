//! The records of a consumer as a stream that owns it.

use super::{ConsumedRecord, Consumer, ConsumerError};
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// A stream of records that owns its consumer, so it can be moved to another task. Created by
/// [`Consumer::into_records`].
pub struct Records {
    consumer: Arc<Consumer>,
    stream: BoxStream<'static, Result<ConsumedRecord, ConsumerError>>,
}

impl Consumer {
    /// Converts the consumer into a stream of records.
    ///
    /// Unlike [`records`](Self::records), the stream owns the consumer:
    ///
    /// ```no_run
    /// use futures::StreamExt as _;
    ///
    /// # async fn bill(consumer: ottla_client::Consumer) {
    /// let mut orders = consumer.into_records();
    /// tokio::spawn(async move {
    ///     while let Some(Ok(order)) = orders.next().await {
    ///         println!("{}", order.value_str());
    ///     }
    /// });
    /// # }
    /// ```
    #[must_use]
    pub fn into_records(self) -> Records {
        let consumer = Arc::new(self);
        let stream = stream::unfold(Arc::clone(&consumer), |consumer| async move {
            Some((consumer.next_record().await.transpose()?, consumer))
        });
        Records { consumer, stream: stream.boxed() }
    }
}

impl Records {
    /// Returns the consumer, for example to commit, pause or seek.
    #[must_use]
    pub fn consumer(&self) -> &Consumer {
        &self.consumer
    }

    /// Closes the consumer.
    ///
    /// # Errors
    ///
    /// Fails like [`Consumer::close`].
    pub async fn close(self) -> Result<(), ConsumerError> {
        let Self { consumer, stream } = self;
        drop(stream);
        // Only the stream had it, too.
        Arc::into_inner(consumer).ok_or(ConsumerError::Closed)?.close().await
    }
}

impl Stream for Records {
    type Item = Result<ConsumedRecord, ConsumerError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.as_mut().poll_next(cx)
    }
}
