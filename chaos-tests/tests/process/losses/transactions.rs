//! A loss hits transactions. None hangs, and no record that was not committed becomes visible.

use super::holes::{
    SEGMENT, accept_loss, accept_losses, cluster_with_records, crash, damage, flip,
};
use super::*;
use ottla_client::{Consumer, Transaction};
use ottla_commitlog::format::batch_headers;
use ottla_proto::TRANSACTIONS_TOPIC;
use std::path::Path;

async fn begin(producer: &Producer, numbers: Range<u64>) -> anyhow::Result<Transaction> {
    let transaction = producer.begin().await?;
    for value in values(numbers) {
        producer.send_and_wait(TOPIC, ProducerRecord::value(value)).await?;
    }
    Ok(transaction)
}

async fn until_visible(
    cluster: &Cluster,
    numbers: impl IntoIterator<Item = u64>,
) -> anyhow::Result<()> {
    let expected = values(numbers);
    wait_until("exactly the committed records are visible", async || {
        let found = read(cluster)?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await
}

/// Overwrites a batch, counting from the end of the segment.
fn garble(segment: &Path, from_end: usize) -> anyhow::Result<()> {
    let mut bytes = std::fs::read(segment)?;
    let batches = batch_headers(&bytes).collect::<Result<Vec<_>, _>>()?;
    bytes[batches[batches.len() - from_end].1.clone()].fill(0xAA);
    Ok(std::fs::write(segment, bytes)?)
}

#[tokio::test]
async fn an_abort_marker_in_a_lost_tail_is_written_again() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let producer = transactional(&client(&cluster).await?, "writer");
    let mut aborted = begin(&producer, 99..100).await?;
    write(&cluster, 10..11).await?;
    aborted.abort().await?;
    until_visible(&cluster, 0..11).await?;

    damage(&crash(&mut cluster, &[1]).await?[0], 10, Vec::truncate)?;
    start(&mut cluster, &[1])?;
    accept_loss(&cluster, 11..13).await?;
    begin(&producer, 10..11).await?.commit().await?;
    until_visible(&cluster, 0..11).await
}

#[tokio::test]
async fn a_hole_that_may_hide_a_marker_aborts_every_open_transaction() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let client = client(&cluster).await?;
    let producers = ["first", "second"].map(|id| transactional(&client, id));
    for mut aborted in [begin(&producers[0], 98..99).await?, begin(&producers[1], 99..100).await?] {
        aborted.abort().await?;
    }
    for (producer, number) in producers.iter().rev().zip(10..) {
        begin(producer, number..number + 1).await?.commit().await?;
    }
    until_visible(&cluster, 0..12).await?;

    garble(&crash(&mut cluster, &[1]).await?[0], 6)?;
    start(&mut cluster, &[1])?;
    // The second offset is needed for the second marker.
    accept_loss(&cluster, 12..14).await?;
    until_visible(&cluster, 0..12).await
}

#[tokio::test]
async fn a_flipped_bit_within_a_committed_transaction_costs_only_its_batch() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let producer = transactional(&client(&cluster).await?, "writer");
    begin(&producer, 10..13).await?.commit().await?;
    until_visible(&cluster, 0..13).await?;
    flip(&crash(&mut cluster, &[1]).await?[0], 11)?;
    start(&mut cluster, &[1])?;
    accept_loss(&cluster, 11..12).await?;
    until_visible(&cluster, (0..11).chain([12])).await
}

#[tokio::test]
async fn a_transaction_that_has_lost_records_cannot_commit() -> anyhow::Result<()> {
    for first_lost in [90, 92] {
        let mut cluster = cluster_with_records(1).await?;
        let producer = transactional(&client(&cluster).await?, "writer");
        let mut open = begin(&producer, 90..94).await?;
        damage(&crash(&mut cluster, &[1]).await?[0], first_lost, Vec::truncate)?;
        start(&mut cluster, &[1])?;
        accept_losses(&cluster, 1).await?;
        open.commit().await.expect_err("it is incomplete");
        write(&cluster, 10..11).await?;
        until_visible(&cluster, 0..11).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_transaction_that_its_coordinator_has_lost_is_aborted() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let (client, state) = (client(&cluster).await?, log_dirs(&cluster, TRANSACTIONS_TOPIC).await?);
    let [old, new] = ["writer"; 2].map(|id| transactional(&client, id));
    let _open = begin(&old, 99..100).await?;
    crash(&mut cluster, &[1]).await?;
    garble(&state[0].join(SEGMENT), 1)?;
    start(&mut cluster, &[1])?;
    accept_losses(&cluster, 1).await?;
    begin(&new, 10..11).await?.commit().await?;
    until_visible(&cluster, 0..11).await
}

#[tokio::test]
async fn offsets_of_a_transaction_that_its_coordinator_has_lost_do_not_block_the_group()
-> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let (client, state) = (client(&cluster).await?, log_dirs(&cluster, TRANSACTIONS_TOPIC).await?);
    let consumer = Consumer::builder(&client)
        .group("audit")
        .subscribe([TOPIC])
        .manual_commit()
        .build()
        .await?;
    consumer.next_record().await?.context("a record")?;
    let producer = transactional(&client, "writer");
    let open = producer.begin().await?;
    open.send_offsets(&consumer).await?;
    consumer.close().await?;
    crash(&mut cluster, &[1]).await?;
    garble(&state[0].join(SEGMENT), 1)?;
    start(&mut cluster, &[1])?;
    accept_losses(&cluster, 1).await?;
    assert_eq!(consume(&cluster, &["--group=audit", "--max=10"])?, values(0..10));
    ensure!(cluster.nodes()[0].log()?.contains("aborting a transaction that no coordinator knows"));
    Ok(())
}
