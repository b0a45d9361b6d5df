//! Requests that arrive late, twice or all at once. Each test sends its requests itself, where a
//! client would wait for the response.

pub(crate) mod administration;
mod kafka;
pub(crate) mod tokens;

use anyhow::Context as _;
use futures::future::{join_all, try_join_all};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla, wait_until};
use ottla_chaos::transfers;
use ottla_client::{Client, ClientOptions, HostPort, IsolationLevel};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::v1::produce_request::Payload;
use ottla_proto::{ApiError, v1};
use std::time::Duration;
use tokio::time::timeout;

const TOPIC: &str = "accounts";

/// How long readers may wait until no transaction is open. One that hangs takes a minute.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// One node, and a producer with a transactional id.
struct Story {
    cluster: Cluster,
    client: Client,
}

impl Story {
    async fn begin(configs: &[(&str, &str)]) -> anyhow::Result<Self> {
        let options = format!("log_cleaner_backoff_ms = 20\n{KAFKA_LISTEN}");
        let cluster = Cluster::start_with(1, &options).await?;
        cluster.create_topic(TOPIC, 1, configs).await?;
        let nodes = HostPort::parse_list(&cluster.bootstrap().join(","))?;
        let client = Client::connect(&nodes, ClientOptions::default()).await?;
        Ok(Self { cluster, client })
    }

    async fn init(&self) -> anyhow::Result<v1::ProducerIdentity> {
        let request = v1::InitTransactionsRequest {
            transactional_id: "ann".to_owned(),
            ..Default::default()
        };
        let answer = self.cluster.transaction_client(1)?.init_transactions(request).await?;
        answer.into_inner().producer.context("a producer")
    }

    /// Writes a value with a key. Returns its offset.
    async fn send(
        &self,
        producer: v1::ProducerIdentity,
        base_sequence: i32,
        (key, value): (&str, &str),
    ) -> Result<u64, ApiError> {
        let v1::ProducerIdentity { producer_id, producer_epoch } = producer;
        let text = |text: &str| Some(text.to_owned().into());
        let record = v1::Record { key: text(key), value: text(value), ..Default::default() };
        let request = v1::ProduceRequest {
            topic: TOPIC.to_owned(),
            payload: Some(Payload::Records(v1::RecordSet { records: vec![record] })),
            transactional_id: "ann".to_owned(),
            producer: Some(v1::ProducerPlace { producer_id, producer_epoch, base_sequence }),
            ..Default::default()
        };
        let answer = self.cluster.log_client(1).expect("a channel").produce(request).await;
        let answer = answer.map_err(|status| ApiError::from_status(&status))?;
        Ok(answer.into_inner().base_offset.expect("acks=all tells the offset"))
    }

    async fn end(
        &self,
        producer: v1::ProducerIdentity,
        commit: bool,
    ) -> Result<v1::ProducerIdentity, ApiError> {
        let (transactional_id, producer) = ("ann".to_owned(), Some(producer));
        let request = v1::EndTransactionRequest { transactional_id, producer, commit };
        let mut calls = self.cluster.transaction_client(1).expect("a channel");
        let answer = calls.end_transaction(request).await;
        let answer = answer.map_err(|status| ApiError::from_status(&status))?;
        Ok(answer.into_inner().producer.expect("a producer"))
    }

    /// What readers of committed records see, once no transaction is open.
    async fn committed(&self) -> anyhow::Result<Vec<String>> {
        let values = transfers::values(&self.client, TOPIC, 0, IsolationLevel::ReadCommitted);
        let values = timeout(ENDS_WITHIN, values).await.context("a transaction hangs")?;
        Ok(values?.into_values().collect())
    }
}

fn reason<T>(refused: Result<T, ApiError>) -> Option<R> {
    refused.err().map(|error| error.reason)
}

/// It must not begin a transaction that nobody ends.
#[tokio::test]
async fn delayed_produce_after_abort() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let first = story.init().await?;
    story.send(first, 0, ("a", "1")).await?;
    let second = story.end(first, false).await?;
    // The marker may still be on its way: what comes before it is aborted with the others.
    let early = reason(story.send(first, 1, ("a", "2")).await);
    let allowed = [None, Some(R::ProducerFenced), Some(R::InvalidProducerEpoch)];
    assert!(allowed.contains(&early), "{early:?}");
    assert_eq!(story.committed().await?, [""; 0]);
    assert_eq!(reason(story.send(first, 1, ("a", "2")).await), Some(R::ProducerFenced));
    assert_eq!(story.committed().await?, [""; 0]);
    story.send(second, 0, ("a", "3")).await?;
    assert_eq!(reason(story.send(first, 1, ("a", "2")).await), Some(R::ProducerFenced));
    story.end(second, true).await?;
    assert_eq!(story.committed().await?, ["3"]);
    Ok(())
}

/// It must neither commit nor abort the next transaction.
#[tokio::test]
async fn delayed_end_of_the_transaction_before() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let first = story.init().await?;
    story.send(first, 0, ("a", "1")).await?;
    let second = story.end(first, true).await?;
    story.send(second, 0, ("a", "2")).await?;
    for commit in [true, false] {
        assert_eq!(reason(story.end(first, commit).await), Some(R::ProducerFenced));
    }
    story.send(second, 1, ("a", "3")).await?;
    let third = story.end(second, false).await?;
    assert_eq!(story.committed().await?, ["1"]);
    story.send(third, 0, ("a", "4")).await?;
    assert_eq!(reason(story.end(second, true).await), Some(R::ProducerFenced));
    story.end(third, true).await?;
    assert_eq!(story.committed().await?, ["1", "4"]);
    Ok(())
}

/// Ends that arrive at once have one answer, and each partition one marker. Then an operator and
/// the producer end one at once: one of them has its way, for all records.
#[tokio::test]
async fn concurrent_completion() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let mut producer = story.init().await?;
    for round in 0_u64..10 {
        story.send(producer, 0, ("a", &round.to_string())).await?;
        let ends = try_join_all((0..20).map(|_| story.end(producer, true))).await?;
        assert!(ends.iter().all(|next| *next == ends[0]), "{ends:?}");
        assert_eq!(story.committed().await?.len() as u64, round + 1);
        let end = ottla_client::StartPosition::End;
        assert_eq!(story.client.offset_of(TOPIC, 0, end).await?, 2 * (round + 1));
        producer = ends[0];
    }
    let before = story.committed().await?.len();
    for sequence in 0..2 {
        story.send(producer, sequence, ("a", "both or none")).await?;
    }
    let admin = story.client.admin();
    let (ends, aborted) =
        tokio::join!(join_all((0..20).map(|_| story.end(producer, true))), async {
            admin.abort_transaction("ann").await
        });
    aborted?;
    let is_committed = ends.iter().any(Result::is_ok);
    assert!(ends.iter().all(|end| end.is_ok() == is_committed), "{ends:?}");
    let more = if is_committed { 2 } else { 0 };
    assert_eq!(story.committed().await?.len(), before + more);
    Ok(())
}

/// The latest record of a key is aborted, so that the one before it counts. Compaction must not
/// remove what tells that.
#[tokio::test]
async fn compaction_of_markers() -> anyhow::Result<()> {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "4096"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
    ];
    let story = Story::begin(&configs).await?;
    let mut producer = story.init().await?;
    for (value, commit) in [("counts", true), ("aborted", false)] {
        story.send(producer, 0, ("a", value)).await?;
        story.send(producer, 1, ("b", value)).await?;
        producer = story.end(producer, commit).await?;
    }
    // Others fill segments, until the first ones are compacted.
    let mut rounds = 0;
    wait_until("records are compacted away", async || {
        for sequence in 0..20 {
            story.send(producer, sequence, ("c", &"x".repeat(200))).await?;
        }
        producer = story.end(producer, true).await?;
        rounds += 1;
        let left = story.committed().await?.len();
        anyhow::ensure!(rounds > 5 && left < 10 * rounds, "{left} after {rounds} rounds");
        Ok(())
    })
    .await?;
    let left = story.committed().await?;
    assert_eq!(left[..2], ["counts", "counts"]);
    assert!(!left.contains(&"aborted".to_owned()), "{left:?}");
    Ok(())
}

/// The first batch of a producer after an abort has the sequence of the one that was aborted, and
/// must not pass for it.
#[tokio::test]
async fn abort_and_the_same_sequence_again() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let first = story.init().await?;
    let aborted = story.send(first, 0, ("a", "1")).await?;
    assert_eq!(story.send(first, 0, ("a", "1")).await?, aborted, "its answer was lost");
    let second = story.end(first, false).await?;
    let again = story.send(second, 0, ("a", "1")).await?;
    assert!(again > aborted, "{again}");
    story.end(second, true).await?;
    assert_eq!(story.committed().await?, ["1"]);
    // An operator sees no open one either.
    let listed = ottla(&story.cluster.bootstrap(), &["transaction", "list"])?;
    assert_eq!(listed["transactions"][0]["state"], "complete-commit");
    Ok(())
}
