//! Fetches without decoding, for tools that copy batches.

use crate::backoff::Deadline;
use crate::channel::Connection;
use crate::client::with_timeout;
use crate::{Client, ClientError};
use ottla_proto::v1;
use std::time::Duration;

impl Client {
    /// Sends a fetch request to the partition's leader and returns the response without decoding
    /// its records.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `OFFSET_OUT_OF_RANGE`, or if no leader responds within the
    /// request timeout.
    pub async fn fetch_raw(
        &self,
        request: &v1::FetchRequest,
    ) -> Result<v1::FetchResponse, ClientError> {
        self.fetch_until(request, self.deadline()).await
    }

    pub(crate) async fn fetch_until(
        &self,
        request: &v1::FetchRequest,
        deadline: Deadline,
    ) -> Result<v1::FetchResponse, ClientError> {
        let (topic, partition) = (&request.topic, request.partition);
        let what = format!("fetching from {topic}-{partition}");
        let call = |connection: Connection, timeout: Duration| {
            let request = with_timeout(request.clone(), timeout);
            async move { connection.log().fetch(request).await }
        };
        Ok(self.ask_leader(&what, topic, partition, deadline, call).await?.into_inner())
    }
}
