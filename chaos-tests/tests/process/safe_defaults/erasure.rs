//! Deleted bytes leave every file of every node. Only the intervals are shorter than by default.

use super::text;
use crate::plain::{ottla, succeeded};
use crate::tiering::{self, TIERED, until_offloaded};
use ottla_chaos::process::{Cluster, wait_until};
use std::path::{Path, PathBuf};

const INTERVALS: &str = "erasure_interval_ms = 500\n";

fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|it| files_with(&it.path(), text)).collect(),
        Err(_) => {
            // A node may have removed it meanwhile.
            let bytes = std::fs::read(path).unwrap_or_default();
            Vec::from_iter(String::from_utf8_lossy(&bytes).contains(text).then(|| path.to_owned()))
        }
    }
}

async fn until_erased(dir: &Path, text: &str) -> anyhow::Result<()> {
    wait_until("no file has the deleted bytes", async || {
        let files = files_with(dir, text);
        anyhow::ensure!(files.is_empty(), "{text} is in {files:?}");
        Ok(())
    })
    .await
}

fn produce(cluster: &Cluster, topic: &str, lines: &str) -> anyhow::Result<()> {
    let args = ["produce", topic, "--compression=none", "--key-separator=:", "--null=NULL"];
    succeeded(ottla(cluster, &args, lines.as_bytes())?).map(drop)
}

#[tokio::test]
async fn deleted_records_and_purged_topics_leave_the_disks() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, INTERVALS).await?;
    for topic in ["events", "purged"] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    produce(&cluster, "events", "k:alice@example.net\nk:bob@example.net\n")?;
    produce(&cluster, "purged", "k:carol@example.net\n")?;
    assert!(files_with(cluster.dir(), "alice@example.net").len() >= 2);
    // It learns of both deletions only when it returns.
    cluster.node(3).kill()?;
    cluster.ottla(&["topic", "delete-records", "events", "--partition=0", "--before=1"])?;
    cluster.ottla(&["topic", "delete", "purged", "--now"])?;
    cluster.node(3).start()?;
    until_erased(cluster.dir(), "alice@example.net").await?;
    until_erased(cluster.dir(), "carol@example.net").await?;

    for id in 1..=3 {
        cluster.node(id).kill()?;
    }
    (1..=3).try_for_each(|id| cluster.node(id).start())?;
    cluster.wait_healthy().await?;
    let rest = ottla(&cluster, &["consume", "events", "--until=end"], b"")?;
    assert_eq!(text(rest)?, "bob@example.net\n");
    Ok(())
}

#[tokio::test]
async fn a_tombstone_erases_its_key_and_health_names_what_delays_it() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(3, INTERVALS).await?;
    let options = [("cleanup.policy", "compact"), ("delete.retention.ms", "1")];
    cluster.create_topic("customers", 1, &options).await?;
    cluster.ottla(&["queue", "set", "forgotten", "--topic=customers"])?;
    produce(
        &cluster,
        "customers",
        "alice@example.net:Main Street\nbob:kept\nalice@example.net:NULL\n",
    )?;
    cluster.ottla(&["topic", "alter", "customers", "--config=max.compaction.lag.ms=1"])?;
    wait_until("health names the queue", async || {
        let health = cluster.ottla(&["cluster", "health"])?.to_string();
        anyhow::ensure!(health.contains("customers-0 (a queue has unfinished jobs"), "{health}");
        Ok(())
    })
    .await?;

    cluster.ottla(&["queue", "delete", "forgotten"])?;
    until_erased(cluster.dir(), "Main Street").await?;
    until_erased(cluster.dir(), "alice@example.net").await?;
    assert_eq!(text(ottla(&cluster, &["consume", "customers", "--until=end"], b"")?)?, "kept\n");
    wait_until("the warning ends", async || {
        let health = cluster.ottla(&["cluster", "health"])?.to_string();
        anyhow::ensure!(!health.contains("keep deleted data"), "{health}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn deleted_records_and_values_leave_the_bucket() -> anyhow::Result<()> {
    let bucket = tempfile::tempdir()?;
    let options = tiering::options(bucket.path()) + INTERVALS;
    let cluster = Cluster::start_patient_with(3, &options).await?;
    let client = crate::queues::client(&cluster).await?;
    let compacted = [TIERED[0], ("cleanup.policy", "compact"), ("delete.retention.ms", "1")];
    cluster.create_topic("customers", 1, &compacted).await?;
    cluster.create_topic("events", 1, &TIERED).await?;
    produce(&cluster, "customers", "carol@example.net:Main Street\ndave:kept\n")?;
    produce(&cluster, "events", "k:alice@example.net\nk:bob@example.net\n")?;
    until_offloaded(&client, "events").await?;
    cluster.ottla(&["bucket", "flush"])?;
    for text in ["alice@example.net", "Main Street"] {
        assert_eq!(files_with(bucket.path(), text).len(), 1, "{text}");
    }

    cluster.ottla(&["topic", "delete-records", "events", "--partition=0", "--before=1"])?;
    produce(&cluster, "customers", "carol@example.net:NULL\n")?;
    cluster.ottla(&["topic", "alter", "customers", "--config=max.compaction.lag.ms=1"])?;
    for text in ["alice@example.net", "Main Street", "carol@example.net"] {
        until_erased(bucket.path(), text).await?;
    }
    assert!(!files_with(bucket.path(), "kept").is_empty());
    let rest = ottla(&cluster, &["consume", "events", "--until=end"], b"")?;
    assert_eq!(text(rest)?, "bob@example.net\n");
    cluster.ottla(&["bucket", "verify"]).map(drop)
}
