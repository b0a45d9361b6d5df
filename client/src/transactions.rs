//! Administration of transactions. Any node passes a question on to the coordinator.

use crate::channel::Connection;
use crate::client::Asked;
use crate::fencing::fenced_call;
use crate::groups::whole;
use crate::{Admin, ClientError};
use ottla_proto::v1;
use std::time::Duration;

impl Admin {
    /// Lists all known transactional IDs in sorted order.
    ///
    /// # Errors
    ///
    /// Fails if the list would be incomplete, because a coordinator is unavailable.
    pub async fn list_transactions(&self) -> Result<Vec<v1::ListedTransaction>, ClientError> {
        let call =
            async |to: Connection, request| to.transactions().list_transactions(request).await;
        let list = || self.ask_every_node(v1::ListTransactionsRequest {}, call);
        let answers = self.list_completely(list, |it| it.coverage.as_ref()).await?;
        let mut all: Vec<_> = answers.into_iter().flat_map(|answer| answer.transactions).collect();
        all.sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
        all.dedup_by(|one, other| one.transactional_id == other.transactional_id);
        Ok(all)
    }

    /// Delays the completion of all transactions for `pause`, at most 5 seconds. A zero duration
    /// resumes them.
    ///
    /// Returns each node's response. See `TransactionService.PauseCommits` for what the responses
    /// guarantee.
    ///
    /// # Errors
    ///
    /// Fails if any unfenced node is unreachable or rejects the request. The other nodes still
    /// pause.
    pub async fn pause_commits(
        &self,
        pause: Duration,
    ) -> Result<Vec<v1::PauseCommitsResponse>, ClientError> {
        let pause_ms = u32::try_from(pause.as_millis()).unwrap_or(u32::MAX);
        let call = async |to: Connection, request| to.transactions().pause_commits(request).await;
        whole(self.ask_every_node(v1::PauseCommitsRequest { pause_ms }, call).await?)
    }

    /// Returns the producer and the latest transaction of a transactional ID.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TRANSACTIONAL_ID`.
    pub async fn describe_transaction(
        &self,
        transactional_id: &str,
    ) -> Result<v1::DescribeTransactionResponse, ClientError> {
        let transactional_id = transactional_id.to_owned();
        let request = v1::DescribeTransactionRequest { transactional_id };
        let call =
            async |to: Connection, request| to.transactions().describe_transaction(request).await;
        self.ask("describing the transaction", Asked::ToTell, request, call).await
    }

    /// Aborts the open transaction of a transactional ID, if any, and fences its producer.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TRANSACTIONAL_ID`.
    pub async fn abort_transaction(&self, transactional_id: &str) -> Result<(), ClientError> {
        let transactional_id = transactional_id.to_owned();
        let request = v1::AbortTransactionRequest { transactional_id, fencing_token: None };
        let call = fenced_call!(transactions.abort_transaction(v1::AbortTransactionRequest));
        self.ask("aborting the transaction", Asked::ToChange, request, call).await.map(drop)
    }
}
