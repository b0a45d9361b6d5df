//! Idempotent producers: batches that are sent again.

use super::cluster::{Node, PATIENCE, Three, values_of};
use crate::{Acks, Limits, RoleKind};
use bytes::Bytes;
use ottla_commitlog::format::{
    BatchOptions, NewRecord, ProducerSequence, ValidBatch, encode_batch,
};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{MAX_BATCH_BYTES, NodeId, Offset};
use std::sync::atomic::Ordering::Relaxed;

const RECORDS: i32 = 2;

/// The batch with this number from producer 7, with the same bytes every time.
fn numbered(number: i32) -> ValidBatch {
    let record = |index: i32| NewRecord {
        value: Some(Bytes::from(format!("{number}.{index}"))),
        timestamp_ms: 1_000,
        ..NewRecord::default()
    };
    let records: Vec<NewRecord> = (0..RECORDS).map(record).collect();
    let producer = ProducerSequence { id: 7, epoch: 3, base_sequence: number * RECORDS };
    let options = BatchOptions { producer: Some(producer), ..BatchOptions::default() };
    let bytes = encode_batch(&records, &options).expect("encoded");
    ValidBatch::new(bytes, MAX_BATCH_BYTES).expect("valid")
}

/// The offset at which the node acknowledges the batch, or the reason for its refusal.
async fn send(node: &Node, number: i32) -> Result<Offset, R> {
    match node.send("t", numbered(number), Acks::All, PATIENCE).await {
        Ok(produced) => Ok(produced.base_offset),
        Err(error) => {
            // The first batch is no longer remembered, so the node cannot know whether it was
            // written.
            assert_eq!(error.is_indefinite(), number == 0, "{error:?}");
            Err(error.reason)
        }
    }
}

/// A producer sends its last five batches again: to the same leader, to the next one after the
/// first was killed, and to the first after its restart. Each is acknowledged at its original
/// offset, and is in every log once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_sent_again_is_one_record_on_every_node() {
    let mut three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let first = three.quorum.leader(id);
    for number in 0..6 {
        assert_eq!(send(three.node(first), number).await, Ok(number as Offset * 2));
    }
    let assert_all_known = async |node: &Node, when: &str| {
        for number in 1..6 {
            assert_eq!(send(node, number).await, Ok(number as Offset * 2), "{number}, {when}");
        }
        // A batch that is no longer remembered, and one that leaves a gap.
        for refused in [0, 8] {
            assert_eq!(send(node, refused).await, Err(R::OutOfOrderSequence), "{refused}, {when}");
        }
    };
    assert_all_known(three.node(first), "the same leader").await;

    three.take(first).die().await;
    let next = three.quorum.leader(id);
    assert_ne!(next, first);
    assert_all_known(three.node(next), "the next leader").await;
    assert_eq!(send(three.node(next), 6).await, Ok(12));
    assert_eq!(send(three.node(next), 6).await, Ok(12));

    // The restarted node knows it from its own log and from the next leader.
    three.restart(first).await;
    three.until_isr(id, &[1, 2, 3].map(NodeId)).await;
    three.take(next).die().await;
    let third = three.quorum.leader(id);
    assert_eq!(send(three.node(third), 6).await, Ok(12));
    assert_eq!(send(three.node(third), 2).await, Ok(4));
    assert_eq!(send(three.node(third), 7).await, Ok(14));

    three.restart(next).await;
    three.until_isr(id, &[1, 2, 3].map(NodeId)).await;
    let once: Vec<String> = (0..8)
        .flat_map(|number| (0..RECORDS).map(move |index| format!("{number}.{index}")))
        .collect();
    for node in [1, 2, 3].map(NodeId) {
        let node = three.node(node);
        node.until(id, "the watermark arrives", |status| status.high_watermark == 16).await;
        assert_eq!(values_of(&node.log_bytes(id)), once);
    }
    three.end().await;
}

/// Stale metadata can lead a producer back to a deposed leader, which lacks the batches that its
/// successor acknowledged. Reporting that as a gap would end a librdkafka producer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_leader_does_not_report_a_sequence_gap() {
    let three = Three::with_ears().await;
    let id = three.quorum.create_topic("t", &[]);
    three.until_isr(id, &[1, 2, 3].map(NodeId)).await;
    let old = three.quorum.leader(id);
    assert_eq!(send(three.node(old), 0).await, Ok(0));
    three.node(old).deafen();
    three
        .quorum
        .until("another leads", |image| image.partitions[&id].leader.is_some_and(|now| now != old))
        .await;
    let new = three.quorum.leader(id);
    three.node(new).until(id, "it leads", |status| status.role == RoleKind::Leader).await;
    assert_eq!(send(three.node(new), 1).await, Ok(2));

    assert_eq!(send(three.node(old), 2).await, Err(R::NotLeader));
    three.quorum.has_majority.store(false, Relaxed);
    assert_eq!(send(three.node(old), 2).await, Err(R::LeaderNotAvailable));

    // The current leader accepts the batch without the quorum, and reports a real gap with it.
    assert_eq!(send(three.node(new), 2).await, Ok(4));
    three.quorum.has_majority.store(true, Relaxed);
    assert_eq!(send(three.node(new), 4).await, Err(R::OutOfOrderSequence));
    three.end().await;
}
