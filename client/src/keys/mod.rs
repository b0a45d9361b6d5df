//! Reads by key and conditional appends.

mod append;
mod batcher;
mod read;
mod update;

pub use append::{Append, Appended};
pub use read::{HistoryOptions, KeyPage};
pub use update::FoldOptions;

use crate::{Client, ClientError};
use bytes::Bytes;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Reads a topic by key, and appends to it conditionally. All operations are linearizable.
///
/// The version of a key is the offset of its last record. Except for [`Append::expect_end`], the topic
/// needs the option `key.index=true`.
///
/// Cloning is cheap, and the concurrent appends of clones share requests.
/// If the topic is deleted and created again, versions lose their meaning, so a
/// handle that has been used fails with `UNKNOWN_TOPIC`.
///
/// # Examples
///
/// ```no_run
/// use ottla_client::{Append, ProducerRecord};
///
/// # async fn register(client: ottla_client::Client) -> Result<(), ottla_client::ClientError> {
/// let names = client.keys("user-names");
/// let claim = Append::new([ProducerRecord::keyed("alice", "user 17")]).expect_version("alice", None);
/// match names.append(claim).await {
///     Err(error) if error.conflict().is_some() => println!("taken by {:?}", names.get("alice").await?),
///     result => println!("registered at version {}", result?.last_offset),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct KeyedTopic {
    client: Client,
    name: Arc<str>,
    /// From the first response.
    id: Arc<OnceLock<Bytes>>,
    batcher: Arc<batcher::Batcher>,
}

impl Client {
    /// Returns a handle for reads by key and conditional appends.
    #[must_use]
    pub fn keys(&self, topic: &str) -> KeyedTopic {
        KeyedTopic {
            client: self.clone(),
            name: topic.into(),
            id: Arc::default(),
            batcher: Arc::default(),
        }
    }
}

impl KeyedTopic {
    /// If the count is stale, a request reaches the wrong node, which forwards it.
    async fn partitions(&self) -> Result<(u32, ottla_proto::Partitioner), ClientError> {
        let shape = match self.client.metadata().topic(&self.name) {
            Some(shape) => shape,
            None => Box::pin(self.client.topic_shape(&self.name)).await?,
        };
        if self.id.get().is_none() {
            self.client.follow(&self.name);
        }
        Ok((shape.partitions, shape.partitioner))
    }

    fn topic_id(&self) -> Bytes {
        self.id.get().cloned().unwrap_or_default()
    }

    async fn on_response(&self, topic_id: &[u8], throttle_ms: u32) {
        self.id.get_or_init(|| Bytes::copy_from_slice(topic_id));
        if throttle_ms > 0 {
            tokio::time::sleep(Duration::from_millis(throttle_ms.into())).await;
        }
    }
}
