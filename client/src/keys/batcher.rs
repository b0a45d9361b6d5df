//! Sends the appends to a partition that start at the same time in one call.

use crate::HostPort;
use crate::channel::Connection;
use crate::client::with_timeout;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, append_result::Outcome};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::Status;

const MAX_APPENDS: usize = 256;

/// A larger append gains little, and is sent by itself.
const MAX_APPEND_BYTES: usize = 4 * 1024;

type Reply = oneshot::Sender<Result<v1::AppendResponse, Status>>;

#[derive(Debug)]
struct Batch {
    endpoint: HostPort,
    timeout: Duration,
    appends: Vec<v1::AppendRequest>,
    replies: Vec<Reply>,
}

/// The batch that each partition is about to send.
#[derive(Debug, Default)]
pub(super) struct Batcher(Mutex<BTreeMap<u32, Batch>>);

impl Batcher {
    /// One attempt of an append.
    pub(super) async fn send(
        self: &Arc<Self>,
        connection: Connection,
        partition: u32,
        request: v1::AppendRequest,
        timeout: Duration,
    ) -> Result<v1::AppendResponse, Status> {
        let mut request = Some(request);
        let result = self.join(&connection, partition, &mut request, timeout);
        match request {
            Some(request) => Ok(Box::pin(connection.keys().append(with_timeout(request, timeout)))
                .await?
                .into_inner()),
            None => {
                result.await.unwrap_or_else(|_| Err(Status::unknown("the append has no result")))
            }
        }
    }

    /// Takes the request, unless it does not fit the partition's batch.
    fn join(
        self: &Arc<Self>,
        connection: &Connection,
        partition: u32,
        request: &mut Option<v1::AppendRequest>,
        timeout: Duration,
    ) -> oneshot::Receiver<Result<v1::AppendResponse, Status>> {
        let (reply, result) = oneshot::channel();
        if request.as_ref().is_some_and(|it| it.encoded_len() <= MAX_APPEND_BYTES) {
            let mut batches = self.0.lock();
            let batch = batches.entry(partition).or_insert_with(|| {
                tokio::spawn(Arc::clone(self).flush(connection.clone(), partition));
                Batch {
                    endpoint: connection.endpoint().clone(),
                    timeout,
                    appends: Vec::new(),
                    replies: Vec::new(),
                }
            });
            if batch.endpoint == *connection.endpoint() && batch.appends.len() < MAX_APPENDS {
                batch.timeout = batch.timeout.min(timeout);
                batch.appends.extend(request.take());
                batch.replies.push(reply);
            }
        }
        result
    }

    async fn flush(self: Arc<Self>, connection: Connection, partition: u32) {
        // Lets the other tasks that are ready join the batch.
        tokio::task::yield_now().await;
        let Some(Batch { timeout, appends, mut replies, .. }) = self.0.lock().remove(&partition)
        else {
            return;
        };
        let mut keys = connection.keys();
        let mut results = tokio::select! {
            biased;
            response = keys.append_many(with_timeout(v1::AppendManyRequest { appends }, timeout)) => {
                response.map(|it| it.into_inner().results.into_iter())
            }
            () = async { for reply in &mut replies { reply.closed().await } } => return,
        };
        for reply in replies {
            let result = match results.as_mut().map(|all| all.next()?.outcome) {
                Ok(Some(Outcome::Response(response))) => Ok(response),
                Ok(Some(Outcome::Error(error))) => Err(ApiError::from(error).into()),
                Ok(None) => continue,
                Err(status) => Err(status.clone()),
            };
            // Fails if the caller has stopped waiting.
            drop(reply.send(result));
        }
    }
}
