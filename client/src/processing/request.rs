//! Request and reply over two topics. Headers of a request name the topic for the reply, and
//! its id.
//!
//! Replies of one requester may be on any partition, so each requester reads the whole topic
//! and takes its own.

use super::ProcessingError;
use super::open::Open;
use crate::{
    Client, ClientError, ConsumedRecord, Consumer, ConsumerEvent, Next, Producer, ProducerRecord,
    Record, RecordHeader, StartPosition, TopicPartition, TopicProducer,
};
use bytes::Bytes;
use ottla_proto::RequestId;
use ottla_proto::v1::ErrorReason as R;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

/// Header that matches a reply with its request.
pub const CORRELATION_ID: &str = "correlation-id";

/// Header that names the topic to send the reply to.
pub const REPLY_TO: &str = "reply-to";

type Waiting = Arc<Mutex<HashMap<Bytes, oneshot::Sender<Record>>>>;

/// Sends requests, and waits for their replies.
pub struct Requester {
    requests: TopicProducer,
    reply_to: String,
    waiting: Waiting,
    listener: JoinHandle<()>,
}

impl Requester {
    /// Starts a requester that sends to the topic `requests` and reads replies from the topic
    /// `replies`. Multiple requesters can share both topics.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC`.
    pub async fn start(
        client: &Client,
        producer: &Producer,
        requests: &str,
        replies: &str,
    ) -> Result<Self, ProcessingError> {
        let requests = producer.topic(requests).await?;
        let mut builder = Consumer::builder(client);
        let partitions = client.partitions(replies).await?;
        for partition in 0..partitions {
            // Begins before the first request is sent.
            let end = client.offset_of(replies, partition, StartPosition::End).await?;
            let partition = TopicPartition::new(replies, partition);
            builder = builder.assign_at(partition, StartPosition::Offset(end));
        }
        let consumer = builder.build().await?;
        let waiting = Waiting::default();
        let listener = Listener {
            client: client.clone(),
            topic: replies.to_owned(),
            partitions,
            waiting: Arc::clone(&waiting),
            readers: JoinSet::new(),
        };
        let listener = tokio::spawn(listener.run(consumer));
        Ok(Self { requests, reply_to: replies.to_owned(), waiting, listener })
    }

    /// Sends a request and waits up to `within` for the reply.
    ///
    /// # Errors
    ///
    /// Returns `NoReply` on timeout. The request may have been processed, or may be processed
    /// later. Returns `Producer` if writing the request fails.
    pub async fn request(
        &self,
        mut record: ProducerRecord,
        within: Duration,
    ) -> Result<Record, ProcessingError> {
        let id = Bytes::from(RequestId::random().0.to_string());
        record.headers.push(header(CORRELATION_ID, id.clone()));
        record.headers.push(header(REPLY_TO, self.reply_to.clone().into()));
        let (reply, replied) = oneshot::channel();
        self.waiting.lock().insert(id.clone(), reply);
        let _forgets = Forgets(&self.waiting, &id);
        let exchange = async {
            self.requests.send(record).await?.await?;
            Ok(replied.await.map_err(|_| ClientError::Closed)?)
        };
        timeout(within, exchange).await.unwrap_or(Err(ProcessingError::NoReply(within)))
    }
}

impl Drop for Requester {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

/// Removes a request when its caller stops waiting.
struct Forgets<'a>(&'a Waiting, &'a Bytes);

impl Drop for Forgets<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(self.1);
    }
}

/// Reads all replies, also when their topic grows, or is deleted and created again.
struct Listener {
    client: Client,
    topic: String,
    /// Number of partitions that are read.
    partitions: u32,
    waiting: Waiting,
    readers: JoinSet<()>,
}

impl Listener {
    async fn run(mut self, first: Consumer) {
        self.readers.spawn(read(first, Arc::clone(&self.waiting)));
        loop {
            tokio::select! {
                now = self.client.more_partitions(&self.topic, self.partitions) => {
                    self.read_up_to(now).await;
                }
                Some(_) = self.readers.join_next() => {
                    // The topic was deleted. One that is created under its name is read from
                    // its start.
                    (self.readers, self.partitions) = (JoinSet::new(), 0);
                }
            }
        }
    }

    /// Reads new partitions from their start, as all of their records are newer than this
    /// requester.
    async fn read_up_to(&mut self, now: u32) {
        let mut builder = Consumer::builder(&self.client);
        for partition in std::mem::replace(&mut self.partitions, now)..now {
            let partition = TopicPartition::new(&*self.topic, partition);
            builder = builder.assign_at(partition, StartPosition::Start);
        }
        match builder.build().await {
            Ok(consumer) => {
                self.readers.spawn(read(consumer, Arc::clone(&self.waiting)));
            }
            Err(error) => tracing::warn!(%error, "replies"),
        }
    }
}

/// Hands replies to their callers, until there is no partition left to read.
async fn read(consumer: Consumer, waiting: Waiting) {
    loop {
        match consumer.next().await {
            Ok(Some(Next::Batch(batch))) => {
                for record in batch.records {
                    let id = value_of(&record, CORRELATION_ID);
                    if let Some(reply) = id.and_then(|id| waiting.lock().remove(&id)) {
                        // Fails when the caller has stopped waiting.
                        let _ = reply.send(record);
                    }
                }
            }
            Ok(Some(Next::Event(ConsumerEvent::Gone(_)))) if consumer.assignment().is_empty() => {
                return;
            }
            Ok(Some(Next::Event(_))) => {}
            Ok(None) => return,
            Err(error) => tracing::warn!(%error, "replies"),
        }
    }
}

/// Handles requests sequentially and sends the replies, until the consumer is closed.
///
/// Records that do not request a reply are also passed to the handler. A reply that is permanently
/// rejected, for example because its topic does not exist, is dropped.
///
/// # Errors
///
/// Fails if the handler returns an error, or if a reply cannot be written for another reason. The
/// next call starts with the same request. To skip it, [seek](Consumer::seek) past it.
pub async fn respond<E, F>(
    consumer: &Consumer,
    producer: &Producer,
    mut handle: impl FnMut(ConsumedRecord) -> F,
) -> Result<(), ProcessingError>
where
    E: std::fmt::Display,
    F: Future<Output = Result<Bytes, E>>,
{
    while let Some(record) = consumer.next_record().await? {
        let (id, to) = (value_of(&record, CORRELATION_ID), value_of(&record, REPLY_TO));
        let (partition, offset) = (record.partition.clone(), record.offset);
        let open = Open::new(consumer, partition.clone(), offset);
        let answer = match handle(record).await {
            Ok(answer) => answer,
            Err(error) => {
                let cause = error.to_string();
                return Err(ProcessingError::Handler { partition, offset, cause });
            }
        };
        let to = to.and_then(|to| String::from_utf8(to.to_vec()).ok());
        if let (Some(id), Some(to)) = (id, to) {
            let mut reply = ProducerRecord::value(answer);
            reply.headers.push(header(CORRELATION_ID, id));
            match send(producer, &to, reply).await {
                Err(error) if is_refused(&error) => {
                    tracing::warn!(%partition, offset, to, %error, "cannot send the reply");
                }
                outcome => outcome?,
            }
        }
        open.done();
    }
    Ok(())
}

async fn send(producer: &Producer, to: &str, reply: ProducerRecord) -> Result<(), ClientError> {
    producer.topic(to).await?.send(reply).await?.await.map(drop)
}

/// Whether the reply or its topic is at fault, so that a later attempt would fail, but other
/// replies may not.
fn is_refused(error: &ClientError) -> bool {
    let is_its_own = |reason| {
        matches!(
            reason,
            R::UnknownTopic
                | R::UnknownPartition
                | R::InvalidTopicName
                | R::InvalidRecord
                | R::InvalidTimestamp
                | R::RecordTooLarge
        )
    };
    let is_wrong = matches!(error, ClientError::InvalidArgument(_));
    !error.is_indefinite() && (is_wrong || error.reason().is_some_and(is_its_own))
}

fn header(name: &'static str, value: Bytes) -> RecordHeader {
    RecordHeader { name: Bytes::from_static(name.as_bytes()), value: Some(value) }
}

/// The value of the last header of this name. Earlier ones are of the requests that this
/// record was copied from.
fn value_of(record: &Record, name: &str) -> Option<Bytes> {
    record.headers.iter().rev().find(|header| header.name == name)?.value.clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ProducerOptions;
    use crate::testing::{Cluster, TOPIC};

    /// Far longer than anything here takes when it works.
    const PATIENCE: Duration = Duration::from_secs(30);

    fn request(reply_to: &str) -> ProducerRecord {
        let mut record = ProducerRecord::value("how many?");
        record.headers.push(header(CORRELATION_ID, Bytes::from_static(b"1")));
        record.headers.push(header(REPLY_TO, Bytes::copy_from_slice(reply_to.as_bytes())));
        record
    }

    /// The request serves as its own reply, as there is only one topic.
    async fn is_answered(requester: &Requester, partition: u32) {
        let request = ProducerRecord { partition: Some(partition), ..request("elsewhere") };
        requester.request(request, PATIENCE).await.expect("a reply");
    }

    #[tokio::test]
    async fn replies_are_found_when_their_topic_has_grown_or_is_another() {
        let cluster = Cluster::start(1, 1).await;
        let client = cluster.client().await;
        let producer = Producer::new(&client, ProducerOptions::default());
        let requester = Requester::start(&client, &producer, TOPIC, TOPIC).await.expect("started");
        is_answered(&requester, 0).await;
        cluster.grow(2);
        is_answered(&requester, 1).await;
        cluster.state.lock().topic_id = [8; 16];
        // The streams end with the leadership.
        cluster.elect(Some(1), 2);
        is_answered(&requester, 0).await;
        is_answered(&requester, 1).await;
    }

    /// One reply goes to an unknown topic, another is too large.
    #[tokio::test]
    async fn a_reply_that_is_refused_stops_nobody() {
        let cluster = Cluster::start(1, 1).await;
        let client = cluster.client().await;
        let producer = Producer::new(&client, ProducerOptions::default());
        let requests = producer.topic(TOPIC).await.expect("known");
        for to in ["nowhere", TOPIC, TOPIC] {
            requests.send(request(to)).await.expect("queued").await.expect("written");
        }
        let place = TopicPartition::new(TOPIC, 0);
        let builder = Consumer::builder(&client).assign_at(place, StartPosition::Start);
        let consumer = builder.build().await.expect("built");
        let service = respond(&consumer, &producer, |record| {
            let size = if record.offset == 1 { 2 << 20 } else { 10 };
            std::future::ready(Ok::<_, String>(vec![b'1'; size].into()))
        });
        let answered = async {
            let mut again = tokio::time::interval(Duration::from_millis(5));
            while cluster.state.lock().logs[0].len() < 4 {
                again.tick().await;
            }
        };
        tokio::select! {
            ended = service => panic!("{ended:?}"),
            answered = timeout(PATIENCE, answered) => answered.expect("in time"),
        }
        assert_eq!(cluster.values(0)[3], "1111111111");
    }
}
