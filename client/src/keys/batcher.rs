//! Sends the appends to a partition that start at the same time in one call.

use crate::HostPort;
use crate::channel::Connection;
use crate::client::with_timeout;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, append_result::Outcome};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::Status;

/// Several calls let the leader check some appends while it replicates others.
const MAX_APPENDS: usize = 16;

/// A larger append gains little, and is sent by itself.
const MAX_APPEND_BYTES: usize = 4 * 1024;

type Reply = oneshot::Sender<Result<v1::AppendResponse, Status>>;

#[derive(Debug)]
struct Batch {
    timeout: Duration,
    appends: Vec<v1::AppendRequest>,
    replies: Vec<Reply>,
}

/// The newest batch of each partition, and its node.
#[derive(Debug, Default)]
pub(super) struct Batcher(Mutex<BTreeMap<u32, (HostPort, Weak<OpenBatch>)>>);

type OpenBatch = Mutex<Option<Batch>>;

impl Batcher {
    /// One attempt of an append.
    pub(super) async fn send(
        &self,
        connection: Connection,
        partition: u32,
        request: v1::AppendRequest,
        timeout: Duration,
    ) -> Result<v1::AppendResponse, Status> {
        if request.encoded_len() > MAX_APPEND_BYTES {
            return Ok(Box::pin(connection.keys().append(with_timeout(request, timeout)))
                .await?
                .into_inner());
        }
        let (reply, result) = oneshot::channel();
        self.join(connection, partition, request, timeout, reply);
        result.await.unwrap_or_else(|_| Err(Status::unknown("the append has no result")))
    }

    fn join(
        &self,
        connection: Connection,
        partition: u32,
        request: v1::AppendRequest,
        timeout: Duration,
        reply: Reply,
    ) {
        let mut batches = self.0.lock();
        if let Some((_, newest)) =
            batches.get(&partition).filter(|(node, _)| node == connection.endpoint())
            && let Some(newest) = newest.upgrade()
            && let Some(batch) = newest.lock().as_mut().filter(|it| it.appends.len() < MAX_APPENDS)
        {
            batch.timeout = batch.timeout.min(timeout);
            batch.appends.push(request);
            return batch.replies.push(reply);
        }
        let batch = Arc::new(Mutex::new(Some(Batch {
            timeout,
            appends: vec![request],
            replies: vec![reply],
        })));
        batches.insert(partition, (connection.endpoint().clone(), Arc::downgrade(&batch)));
        tokio::spawn(flush(connection, batch));
    }
}

async fn flush(connection: Connection, batch: Arc<OpenBatch>) {
    // Lets the other tasks that are ready join the batch.
    tokio::task::yield_now().await;
    let Some(Batch { timeout, appends, mut replies }) = batch.lock().take() else { return };
    let (mut keys, request) =
        (connection.keys(), with_timeout(v1::AppendManyRequest { appends }, timeout));
    let mut results = tokio::select! {
        biased;
        response = keys.append_many(request) => response.map(|it| it.into_inner().results.into_iter()),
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
