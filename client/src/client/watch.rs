//! Keeps the metadata cache up to date by watching nodes for changes, so that a new leader is
//! known as soon as it is elected.
//!
//! Not its job: reliability. Tasks that need a leader also request metadata themselves.

use crate::backoff::Backoff;
use crate::client::{Client, QUESTION_TIMEOUT, WeakClient};
use crate::error::lost;
use crate::{ClientError, HostPort};
use ottla_proto::v1;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Streaming;

/// Nodes watched at the same time. One of them may hang, and may be the very node whose
/// failure must be noticed.
const LISTENERS: usize = 2;

/// The watched topics, and the tasks that watch them, started with the first topic.
#[derive(Debug, Default)]
pub(crate) struct Watcher {
    topics: watch::Sender<BTreeSet<String>>,
    /// Aborted when the client is dropped.
    listeners: Mutex<JoinSet<()>>,
}

/// The node that each listener watches, so that no two watch the same.
type Sources = Arc<Mutex<[Option<HostPort>; LISTENERS]>>;

impl Watcher {
    /// Adds a topic. Starts the listeners with the first one.
    pub(crate) fn follow(&self, client: &Client, topic: &str) {
        self.topics.send_if_modified(|topics| topics.insert(topic.to_owned()));
        let mut listeners = self.listeners.lock();
        if !listeners.is_empty() {
            return;
        }
        let sources = Sources::default();
        for index in 0..LISTENERS {
            let (client, sources) = (client.downgrade(), sources.clone());
            let listener = Listener { client, sources, index, turn: index };
            listeners.spawn(listener.run(self.topics.subscribe()));
        }
    }
}

/// Watches one node after another.
struct Listener {
    client: WeakClient,
    sources: Sources,
    /// This listener's entry in `sources`.
    index: usize,
    turn: usize,
}

impl Listener {
    async fn run(mut self, mut topics: watch::Receiver<BTreeSet<String>>) {
        let mut backoff = Backoff::default();
        loop {
            let Some(client) = self.client.upgrade() else { return };
            let asked: Vec<String> = topics.borrow_and_update().iter().cloned().collect();
            let Some(endpoint) = self.choose(client.metadata().nodes()) else {
                // Waits until more nodes are known. An error means that the client was
                // dropped.
                let mut news = client.metadata().version();
                drop(client);
                let _ = news.changed().await;
                continue;
            };
            let opened = open(&client, &endpoint, asked.clone()).await;
            drop(client);
            let ended = match opened {
                Ok(stream) => receive(&self.client, &endpoint, stream, &asked, &mut topics).await,
                Err(error) => Ended { heard_something: false, error: Some(error) },
            };
            if ended.heard_something {
                backoff = Backoff::default();
            }
            let Some(error) = ended.error else { continue };
            tracing::debug!(%endpoint, %error, "metadata watch ended, listening to the next node");
            self.turn += 1;
            sleep(backoff.next()).await;
        }
    }

    /// The next node in turn that no other listener watches.
    fn choose(&self, nodes: Vec<HostPort>) -> Option<HostPort> {
        let mut sources = self.sources.lock();
        sources[self.index] = None;
        let free: Vec<HostPort> =
            nodes.into_iter().filter(|node| !sources.iter().flatten().any(|s| s == node)).collect();
        let chosen = free.get(self.turn % free.len().max(1)).cloned();
        sources[self.index].clone_from(&chosen);
        chosen
    }
}

async fn open(
    client: &Client,
    endpoint: &HostPort,
    topics: Vec<String>,
) -> Result<Streaming<v1::WatchMetadataResponse>, ClientError> {
    client
        .pool()
        .attempt(endpoint, QUESTION_TIMEOUT, |connection| async move {
            let request = v1::WatchMetadataRequest { topics };
            Ok(connection.metadata().watch_metadata(request).await?.into_inner())
        })
        .await
}

/// How a watch ended.
#[derive(Default)]
struct Ended {
    heard_something: bool,
    /// `None` if the same node should be watched again.
    error: Option<ClientError>,
}

/// Stores updates until the stream ends or the set of topics changes.
async fn receive(
    client: &WeakClient,
    endpoint: &HostPort,
    mut stream: Streaming<v1::WatchMetadataResponse>,
    asked: &[String],
    topics: &mut watch::Receiver<BTreeSet<String>>,
) -> Ended {
    let mut ended = Ended::default();
    loop {
        // A live node sends its current state at once, and later every change.
        let message = tokio::select! {
            message = stream.message() => message,
            _ = topics.changed() => return ended,
        };
        let learnt = match message {
            Ok(Some(answer)) if answer.metadata.as_ref().is_some_and(|it| it.is_stale) => {
                Err(lost(endpoint, "the node has lost touch with its cluster"))
            }
            Ok(Some(answer)) => {
                let Some(client) = client.upgrade() else { return ended };
                let header = answer.header.unwrap_or_default();
                let picture = answer.metadata.unwrap_or_default();
                client.metadata().learn(endpoint, &header, picture, asked)
            }
            Ok(None) => Err(lost(endpoint, "the node ended the watch")),
            Err(status) => Err(ClientError::from_status(&status, endpoint)),
        };
        match learnt {
            Ok(()) => ended.heard_something = true,
            // The node will catch up and then send an update.
            Err(ClientError::Stale { .. }) => {}
            Err(error) => return Ended { error: Some(error), ..ended },
        }
    }
}
