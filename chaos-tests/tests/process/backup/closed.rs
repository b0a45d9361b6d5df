//! A topic is closed to clients while it is restored, and its restore leaves space for others.

use super::{RESTS, begun, client, end};
use crate::autopilot::{MIB, run, until_prints};
use crate::network::in_a_world;
use crate::plain::{ottla, succeeded};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Consumer, OffsetReset, ProducerRecord};

#[test]
fn a_restore_waits_for_space_and_applications_wait_for_it() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let (mut cluster, dir) = (Cluster::start_in(&world, 3, RESTS).await?, tempfile::tempdir()?);
        let (client, dir) = (client(&cluster).await?, dir.path().display());
        run(&cluster, "topic create t")?;
        let lines = format!("{}\n", "x".repeat(100_000)).repeat(200);
        succeeded(ottla(&cluster, &["produce", "t", "--compression", "none"], lines.as_bytes())?)?;
        for command in [
            "group seek g t --to 199",
            "queue set q --topic t",
            "queue purge q --topic t",
            &format!("backup create {dir}"),
            "queue delete q",
            "topic delete t --now",
        ] {
            run(&cluster, command)?;
        }

        // Restores leave a tenth of the disk free, which is about 100 MiB.
        let restore = format!("backup restore {dir}");
        wait_until("the restore does not fit", async || {
            cluster.node(1).disk()?.leave(110 * MIB)?;
            let result = run(&cluster, &format!("{restore} --dry-run"));
            anyhow::ensure!(result.is_err_and(|it| it.to_string().contains("does not fit")));
            Ok(())
        })
        .await?;
        run(&cluster, &format!("{restore} --dry-run --replication-factor 2"))?;
        cluster.node(1).disk()?.free()?;
        until_prints(&cluster, &format!("{restore} --dry-run"), "would restore").await?;

        run(&cluster, "cluster config --set client_quotas=slow:producer_byte_rate=100000")?;
        let mut cancelled = begun(&cluster, &Vec::from_iter(restore.split(' ')))?;
        until_prints(&cluster, "topic list", "restoring").await?;
        run(&cluster, "topic delete t --now")?;
        wait_until("the restore ends", async || {
            cancelled.try_wait()?.map(drop).context("it is running")
        })
        .await?;
        assert!(!cancelled.wait()?.success());
        let mut first = begun(&cluster, &Vec::from_iter(restore.split(' ')))?;
        until_prints(&cluster, "topic list", "restoring").await?;
        end(&mut first)?;
        until_prints(&cluster, "cluster health", "closed until they are restored").await?;
        until_prints(
            &cluster,
            &format!("{restore} --config retention.ms=-1"),
            "Resume that restore",
        )
        .await?;
        until_prints(&cluster, "consume t --until end --timeout 1s", "is being restored").await?;
        until_prints(&cluster, "get t key --timeout 1s", "is being restored").await?;
        cluster.node(1).disk()?.leave(80 * MIB)?;
        until_prints(&cluster, "cluster health", "paused until node 1").await?;

        let consumer = Consumer::builder(&client)
            .group("g")
            .subscribe(["t"])
            .reset(OffsetReset::Earliest)
            .build()
            .await?;
        let mut jobs = client.work_queue("t").group("q").open();
        let producer = client.producer();
        let write = producer.topic("t").await?.send(ProducerRecord::value("new")).await?;
        run(&cluster, "cluster config --unset client_quotas")?;
        let mut second = begun(&cluster, &Vec::from_iter(restore.split(' ')))?;
        cluster.node(1).disk()?.free()?;
        let (written, record, job) =
            tokio::join!(write, Box::pin(consumer.next_record()), jobs.next());
        assert_eq!(written?.offset, Some(200));
        assert_eq!(record?.expect("a record").record.offset, 199);
        assert_eq!(job?.expect("a job").offset, 200);
        assert!(second.wait()?.success());
        assert!(cluster.describe("t").await?.partitions[0].leader_epoch > 1_000_000);
        Ok(())
    })
}
