//! Work queues whose state is larger than a batch.

use crate::queue_edges::{JOBS, next, one_node, send};
use ottla_chaos::process::{ottla as operate, wait_until};
use ottla_client::ProducerRecord;
use std::time::Duration;

/// The purge rewrites every block, and the ids in them take 10 MB.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_change_larger_than_a_batch_is_written() -> anyhow::Result<()> {
    const COUNT: u64 = 320_000;
    let (mut cluster, client) = one_node().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--repeat-window", "1h"])?;
    let mut jobs = client.work_queue(JOBS).open();
    let producer = client.producer();
    let until_later = async |count| {
        wait_until("the delayed jobs are counted", async || {
            let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
            anyhow::ensure!((group.later, group.unread) == (count, 0), "{group:?}");
            Ok(())
        })
        .await
    };
    for id in 0..COUNT {
        let job = ProducerRecord::value("").job_id(id.to_string());
        drop(producer.send(JOBS, job.deliver_after(Duration::from_secs(3_600))).await?);
    }
    producer.flush().await;
    until_later(COUNT).await?;
    client.admin().cancel_jobs(JOBS, JOBS, None).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    until_later(0).await?;
    send(&client, ProducerRecord::value("after")).await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "after");
    Ok(())
}
