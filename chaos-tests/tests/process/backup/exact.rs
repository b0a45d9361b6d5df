//! A restore with the original offsets, users and ACLs.

use super::{CLEANS, RESTS, all, client, fill_keyed, fill_mixed};
use ottla_chaos::process::Cluster;
use std::io::Read as _;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_users_and_acls_are_restored() -> anyhow::Result<()> {
    let (old, dir) = (Cluster::start_patient_with(1, CLEANS).await?, tempfile::tempdir()?);
    let source = client(&old).await?;
    old.create_topic("mixed", 3, &[("retention.ms", "-1")]).await?;
    old.create_topic("keyed", 1, &[("cleanup.policy", "compact"), ("segment.bytes", "4096")])
        .await?;
    fill_mixed(&source).await?;
    fill_keyed(&source).await?;
    source.admin().delete_records("mixed", 1, Some(17)).await?;
    source.admin().delete_records("mixed", 2, None).await?;
    old.ottla(&["group", "seek", "g", "keyed", "--to", "999"])?;
    let [password, backup] =
        ["password", "backup"].map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&password, "a long password")?;
    old.ottla(&["user", "create", "alice", "--new-password-file", &password])?;
    old.ottla(&["acl", "add", "alice", "read", "--topic", "keyed"])?;
    old.ottla(&["backup", "create", &backup, "--access"])?;

    let new = Cluster::start_patient_with(3, RESTS).await?;
    let target = client(&new).await?;
    new.ottla(&["backup", "restore", &backup, "--access"])?;
    for (topic, partition) in [("mixed", 0), ("mixed", 1), ("mixed", 2), ("keyed", 0)] {
        let (expected, found) =
            (all(&source, topic, partition).await?, all(&target, topic, partition).await?);
        // The source may have compacted more since the backup.
        assert!(
            found == expected || topic == "keyed" && expected.iter().all(|it| found.contains(it))
        );
        let end = ottla_client::StartPosition::End;
        assert_eq!(
            target.offset_of(topic, partition, end).await?,
            source.offset_of(topic, partition, end).await?
        );
    }
    assert_eq!(target.admin().describe_group("g").await?.offsets[0].offset, 999);
    assert_eq!(target.admin().export_access().await?, source.admin().export_access().await?);
    assert!(new.ottla(&["user", "list"])?.to_string().contains("alice"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_record_keeps_its_offset() -> anyhow::Result<()> {
    let (cluster, dir) = (Cluster::start_patient_with(1, RESTS).await?, tempfile::tempdir()?);
    let (client, backup) = (client(&cluster).await?, dir.path().join("b").display().to_string());
    cluster.create_topic("big", 1, &[("max.message.bytes", "65MiB")]).await?;
    let mut value = vec![0u8; 18 << 20];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut value)?;
    client.producer().send_and_wait("big", ottla_client::ProducerRecord::value(value)).await?;
    cluster.ottla(&["backup", "create", &backup])?;
    cluster.ottla(&[
        "backup",
        "restore",
        &backup,
        "--topic",
        "big",
        "--as",
        "copy",
        "--keep-offsets",
    ])?;
    assert!(all(&client, "copy", 0).await? == all(&client, "big", 0).await?);
    Ok(())
}
