//! An operator that does what a story asks for, and reports the result. Random requests are
//! made by `churn`.

use super::trace;
use crate::sim::shared::TOPIC;
use ottla_client::{Client, ClientError, NewTopic};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Pause before another attempt.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// How often it is tried.
const ATTEMPTS: usize = 100;

#[derive(Clone, Debug)]
pub(super) enum Request {
    Move(u32, Vec<u64>),
    Create(&'static str),
    Delete(&'static str),
    Whole(&'static str),
}

pub(super) type Asked = (Request, oneshot::Sender<Result<(), ClientError>>);

/// Sends requests to the operator.
pub(super) struct Desk(mpsc::Sender<Asked>);

impl Desk {
    pub(super) fn ask(&self, request: Request) -> oneshot::Receiver<Result<(), ClientError>> {
        let (answer, answered) = oneshot::channel();
        // If the channel is full, an earlier caller did not wait for its answer. The request
        // is dropped, and its answer never comes.
        let _ = self.0.try_send((request, answer));
        answered
    }
}

/// A channel for one request, as a story makes one at a time.
pub(super) fn desk() -> (Desk, mpsc::Receiver<Asked>) {
    let (desk, asked) = mpsc::channel(1);
    (Desk(desk), asked)
}

/// The operator, which never ends by itself.
pub(super) async fn operator(client: Client, mut asked: mpsc::Receiver<Asked>) {
    while let Some((request, answer)) = asked.recv().await {
        let outcome = carried_out(&client, &request).await;
        trace::told(&format!("operator: {request:?}: {outcome:?}"));
        // The caller may have stopped waiting.
        let _ = answer.send(outcome);
    }
    std::future::pending().await
}

async fn carried_out(client: &Client, request: &Request) -> Result<(), ClientError> {
    let mut attempts = 1;
    loop {
        match once(client, request).await {
            Ok(true) => return Ok(()),
            Err(error) if attempts >= ATTEMPTS => return Err(error),
            Ok(false) | Err(_) => {}
        }
        attempts += 1;
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// Tries once; true if it is done now.
async fn once(client: &Client, request: &Request) -> Result<bool, ClientError> {
    let admin = client.admin();
    match request {
        Request::Move(partition, nodes) => {
            let plan = [(*partition, nodes.clone())].into();
            admin.with_consent().reassign(TOPIC, plan, false).await.map(|_| true)
        }
        Request::Create(name) => {
            let (name, partitions, replication_factor) = ((*name).to_owned(), 2, 3);
            let topic = NewTopic { name, partitions, replication_factor, ..NewTopic::default() };
            admin.create_topic(topic).await.map(|_| true)
        }
        Request::Delete(name) => admin.delete_topic(name).await.map(|()| true),
        Request::Whole(name) => {
            let described = admin.describe_topic(name).await?;
            Ok(described.topic.partitions.iter().all(|p| p.isr.len() == p.replicas.len()))
        }
    }
}
