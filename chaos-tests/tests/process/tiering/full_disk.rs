//! A nearly full disk evicts uploaded segments, whatever their local retention.

use super::{TOPIC, options, read, tiering, write};
use crate::autopilot::{MIB, run};
use crate::network::in_a_world;
use crate::queues::client;
use anyhow::ensure;
use ottla_chaos::process::{Cluster, wait_until};
use std::fs;

#[test]
fn a_nearly_full_disk_evicts_only_uploaded_segments() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let dir = tempfile::tempdir()?;
        let mut cluster = Cluster::start_in(&world, 1, &options(dir.path())).await?;
        let client = client(&cluster).await?;
        let config = [("remote.storage.enable", "true"), ("segment.bytes", "4096")];
        cluster.create_topic(TOPIC, 1, &config).await?;
        run(&cluster, "topic create local --config segment.bytes=4096")?;
        write(&client, "local", 0..20).await?;
        write(&client, TOPIC, 0..20).await?;
        let until = async |uploaded, local_start: std::ops::RangeInclusive<u64>| {
            wait_until("uploads and eviction", async || {
                let (_, it) = tiering(&client, TOPIC).await?;
                ensure!(
                    it.remote_end_offset == uploaded
                        && local_start.contains(&it.local_start_offset),
                    "{it:?}"
                );
                Ok(())
            })
            .await
        };
        until(20, 0..=0).await?;

        // Uploads fail while a file replaces the directory.
        let (bucket, moved) = (dir.path().join("bucket"), dir.path().join("moved"));
        cluster.node(1).pause()?;
        fs::rename(&bucket, &moved)?;
        fs::write(&bucket, "")?;
        cluster.node(1).resume()?;
        write(&client, TOPIC, 20..40).await?;
        cluster.node(1).disk()?.leave(80 * MIB)?;
        until(20, 16..=20).await?;

        cluster.node(1).pause()?;
        fs::remove_file(&bucket)?;
        fs::rename(&moved, &bucket)?;
        cluster.node(1).resume()?;
        until(40, 36..=40).await?;
        assert!(read(&cluster, TOPIC)?.into_iter().eq(0..40));
        assert!(read(&cluster, "local")?.into_iter().eq(0..20));
        Ok(())
    })
}
