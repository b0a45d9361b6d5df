//! Runs a workload on tiered topics with almost no local retention.

use ottla_client::{Client, ConfigChange};
use std::time::Duration;

/// Makes every later topic tiered.
pub(crate) async fn enable(client: &Client) -> anyhow::Result<()> {
    // By size too, because a clock that jumps ahead delays eviction by time.
    let set = [
        ("remote.storage.enable", "true"),
        ("local.retention.ms", "1"),
        ("local.retention.bytes", "0"),
        ("segment.bytes", "4096"),
    ];
    let set = set.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Ok(client
        .admin()
        .alter_config(ConfigChange { set, ..ConfigChange::default() })
        .await
        .map(drop)?)
}

/// Waits until some records of each partition exist only in the bucket. The final reads then need it.
pub(crate) async fn until_evicted(client: &Client, topic: &str, partitions: u32) {
    let is_evicted = |log: &ottla_client::v1::PartitionLog| {
        log.tiering.as_ref().is_some_and(|it| it.local_start_offset > log.log_start_offset)
    };
    loop {
        let logs =
            client.admin().describe_logs(&[topic.to_owned()], None).await.unwrap_or_default();
        if logs.found.len() == partitions as usize && logs.found.iter().all(is_evicted) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
