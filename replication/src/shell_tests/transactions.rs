//! What readers see of transactions.

use super::cluster::{Node, PATIENCE, Three, reads, values_of};
use crate::{Acks, FetchOptions, Fetched, Isolation, Limits};
use bytes::Bytes;
use ottla_commitlog::format::{
    BatchOptions, EndTxnMarker, NewRecord, ProducerSequence, TxnOutcome, ValidBatch, encode_batch,
    encode_marker,
};
use ottla_proto::{MAX_BATCH_BYTES, NodeId, Offset};
use std::time::Duration;

/// A producer writes `value` in its transaction.
async fn write(node: &Node, id: i64, base_sequence: i32, value: &'static str) -> Offset {
    let value = Some(Bytes::from_static(value.as_bytes()));
    let record = NewRecord { value, timestamp_ms: 1_000, ..NewRecord::default() };
    let producer = Some(ProducerSequence { id, epoch: 0, base_sequence });
    let options = BatchOptions { producer, transactional: true, ..BatchOptions::default() };
    let bytes = encode_batch(&[record], &options).expect("encoded");
    let batch = ValidBatch::new(bytes, MAX_BATCH_BYTES).expect("valid");
    node.send("t", batch, Acks::All, PATIENCE).await.expect("acknowledged").base_offset
}

/// Its transaction ends.
pub(super) async fn end(node: &Node, id: i64, kind: TxnOutcome) {
    let marker = encode_marker(&EndTxnMarker { kind, coordinator_epoch: 0 }, id, 1, 2_000);
    let marker = ValidBatch::marker(marker).expect("valid");
    node.send("t", marker, Acks::All, PATIENCE).await.expect("acknowledged");
}

async fn committed(node: &Node, offset: Offset, wait: Duration) -> Fetched {
    let isolation = Isolation::ReadCommitted;
    // A follower may answer, if the node is one.
    let options = FetchOptions { isolation, allow_follower: true, ..reads("t", 0, offset, wait) };
    node.replicas.fetch(options, std::future::ready(Ok(()))).await.expect("fetched")
}

/// The producers whose transactions a reader leaves out, with their first offsets.
fn aborted(fetched: &Fetched) -> Vec<(i64, Offset)> {
    fetched.aborted.iter().map(|one| (one.producer_id, one.first_offset)).collect()
}

/// A reader of committed transactions waits for those that are open, on every replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_waits_for_the_outcome() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    three.until_isr(id, &[1, 2, 3].map(NodeId)).await;
    let leader = three.node(three.quorum.leader(id));
    leader.produce("t", "plain").await.expect("acknowledged");
    assert_eq!(write(leader, 7, 0, "aborted").await, 1);
    assert_eq!(write(leader, 8, 0, "committed").await, 2);
    for node in [1, 2, 3].map(|node| three.node(NodeId(node))) {
        node.until(id, "the watermark arrives", |status| status.high_watermark == 3).await;
        let fetched = committed(node, 0, Duration::ZERO).await;
        assert_eq!(values_of(&fetched.batches), ["plain"]);
        assert_eq!((fetched.last_stable_offset, fetched.high_watermark), (1, 3));
        let none = committed(node, 1, Duration::ZERO).await;
        assert!(none.batches.is_empty(), "{none:?}");
    }

    // The second ends first, and is still behind the first.
    end(leader, 8, TxnOutcome::Commit).await;
    assert_eq!(committed(leader, 1, Duration::ZERO).await.last_stable_offset, 1);
    let waits = async |node| {
        let fetched = committed(three.node(NodeId(node)), 1, PATIENCE).await;
        // Markers are control records, which their readers skip.
        assert!(fetched.last_stable_offset == 5 && !fetched.batches.is_empty(), "{fetched:?}");
        assert_eq!(aborted(&fetched), [(7, 1)]);
    };
    tokio::join!(waits(1), waits(2), waits(3), end(leader, 7, TxnOutcome::Abort));

    // Nothing of it is in what follows.
    let rest = committed(leader, 3, Duration::ZERO).await;
    assert!(!rest.batches.is_empty());
    three.end().await;
}
