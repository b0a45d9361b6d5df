//! Producer ids. All partitions of a producer share one, until a partition needs another.
//!
//! At feature level 1 nodes refuse to give ids: an earlier release would skip the record that
//! reserves them, and give the same ids to other producers.

use crate::backoff::Deadline;
use crate::{Client, ClientError};
use tokio::sync::Mutex;

/// Gets producer ids from the cluster.
pub(super) struct Identities {
    client: Client,
    /// Locked while the cluster is asked, so that partitions share the answer.
    latest: Mutex<Option<i64>>,
}

impl Identities {
    pub(super) fn new(client: Client) -> Self {
        Self { client, latest: Mutex::default() }
    }

    /// An id other than `former`, which the partition can no longer use.
    pub(super) async fn get(
        &self,
        former: Option<i64>,
        deadline: Deadline,
    ) -> Result<i64, ClientError> {
        let mut latest = self.latest.lock().await;
        if let Some(id) = *latest
            && Some(id) != former
        {
            return Ok(id);
        }
        Ok(*latest.insert(self.client.new_producer_id(deadline).await?))
    }
}
