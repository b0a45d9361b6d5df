//! With default settings, nothing gives a wrong result, loses data or exposes it.

mod consent;
mod erasure;

use crate::plain::{fetch, ottla, succeeded};
use crate::queue_edges::{JOBS, PATIENCE, next, one_node, send, until_dead_letters};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, binary, wait_until};
use ottla_client::{
    Consumer, Producer, ProducerOptions, ProducerRecord, StartPosition, Transaction,
};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};
use tokio::time::timeout;

fn consume(cluster: &Cluster, flags: &[&str]) -> anyhow::Result<Output> {
    ottla(cluster, &[&["consume", JOBS, "--until=end"], flags].concat(), b"")
}

fn text(output: Output) -> anyhow::Result<String> {
    Ok(String::from_utf8(succeeded(output)?)?)
}

fn error(output: Output) -> anyhow::Result<String> {
    anyhow::ensure!(!output.status.success(), "the command succeeded");
    let words = String::from_utf8(output.stderr)?;
    Ok(Vec::from_iter(words.split_whitespace()).join(" "))
}

async fn write_in(producer: &Producer, value: &'static str) -> anyhow::Result<Transaction> {
    let transaction = producer.begin().await?;
    producer.send_and_wait(JOBS, ProducerRecord::value(value)).await?;
    Ok(transaction)
}

#[tokio::test]
async fn a_node_does_not_open_its_ports_to_other_hosts() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let node = |more: &[&str]| {
        let mut command = Command::new(binary()?);
        command.args(["node", "--node-id=1", "--cluster-id=c", "--voters=1=127.0.0.1:1"]);
        // As in the image.
        command.env("OTTLA_LISTEN", "0.0.0.0:1").env("OTTLA_DATA_DIR", dir.path().join("data"));
        anyhow::Ok(command.arg("--advertise=127.0.0.1:1").args(more).output()?)
    };
    for flags in [&[][..], &["--check"]] {
        assert!(error(node(flags)?)?.contains("Set `allow_unauthenticated = true`"), "{flags:?}");
    }
    let allowed = text(node(&["--check", "--set=allow_unauthenticated=true"])?)?;
    assert!(allowed.contains("open to other hosts without authentication"), "{allowed}");
    Ok(())
}

#[tokio::test]
async fn operators_see_which_clients_do_not_wait_for_all_replicas() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let weak = Producer::new(
        &client,
        ProducerOptions { acks: ottla_client::Acks::Leader, ..Default::default() },
    );
    for (producer, expected) in [(client.producer(), "all"), (weak, "1"), (client.producer(), "1")]
    {
        producer.send_and_wait(JOBS, ProducerRecord::value("x")).await?;
        let listed = cluster.ottla(&["cluster", "clients"])?;
        let all = listed["clients"].as_array().into_iter().flatten();
        assert_eq!(all.filter_map(|it| it["acks"].as_str()).min(), Some(expected), "{listed}");
    }
    Ok(())
}

#[tokio::test]
async fn readers_see_only_committed_records() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let transactional_id = Some("writer".to_owned());
    let producer =
        Producer::new(&client, ProducerOptions { transactional_id, ..Default::default() });
    write_in(&producer, "aborted").await?.abort().await?;
    write_in(&producer, "committed").await?.commit().await?;
    let consumer = Consumer::builder(&client).group("rust").subscribe([JOBS]).build().await?;
    let first = timeout(PATIENCE, consumer.next_record()).await??.context("a record")?;
    assert_eq!(first.value_str(), "committed");

    let _open = write_in(&producer, "open").await?;
    for flags in [&[][..], &["--group=g"]] {
        assert_eq!(text(consume(&cluster, flags)?)?, "committed\n", "{flags:?}");
    }
    assert_eq!(Vec::from_iter(fetch(&cluster, 1, JOBS, 0).await?.iter().map(|it| it.offset)), [2]);
    let all = consume(&cluster, &["--isolation=read-uncommitted"])?;
    assert_eq!(text(all)?, "aborted\ncommitted\nopen\n");
    Ok(())
}

#[tokio::test]
async fn a_group_skips_deleted_records_only_on_request() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    succeeded(ottla(&cluster, &["produce", JOBS], b"0\n1\n2\n3\n")?)?;
    assert_eq!(text(consume(&cluster, &["--group=g", "--max=1"])?)?, "0\n");
    client.admin().delete_records(JOBS, 0, Some(2)).await?;
    for from in ["--from=start", "--from=end"] {
        assert!(error(consume(&cluster, &["--group=g", from])?)?.contains("--skip-deleted"));
    }
    let skipping = consume(&cluster, &["--group=g", "--from=end", "--skip-deleted"])?;
    assert_eq!(text(skipping)?, "2\n3\n");
    Ok(())
}

#[tokio::test]
async fn an_automatic_commit_does_not_pass_a_failed_output() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    // The node, not the producer, rejects a record without a key.
    cluster.create_topic("output", 1, &[("cleanup.policy", "compact")]).await?;
    succeeded(ottla(&cluster, &["produce", JOBS], b"0\n1\n")?)?;
    let consumer = Consumer::builder(&client).group("g").subscribe([JOBS]).build().await?;
    let producer = client.producer();
    let copy = async {
        while let Some(record) = consumer.next_record().await? {
            let output = ProducerRecord::value(record.value_str().into_owned());
            drop(producer.send("output", output).await?);
        }
        anyhow::Ok(())
    };
    let error = timeout(PATIENCE, copy).await?.expect_err("the consumer reports the failure");
    assert!(error.to_string().contains("key"), "{error}");
    consumer.close().await.expect_err("its last commit is skipped");
    assert_eq!(text(consume(&cluster, &["--group=g"])?)?, "0\n1\n");
    Ok(())
}

#[tokio::test]
async fn a_job_id_is_delivered_once_and_its_dead_letter_lasts() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    for id in ["first", "first", "second"] {
        send(&client, ProducerRecord::value(id).job_id(id)).await?;
    }
    let mut jobs = client.queue(JOBS).at_once(1).open();
    next(&mut jobs).await?.reject("invalid").await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "second");
    until_dead_letters(&client, 1).await?;
    let letters = client.admin().describe_topic(&format!("{JOBS}-dead")).await?;
    assert_eq!(letters.retention_ms(), Some(366 * 86_400_000));
    Ok(())
}

#[tokio::test]
async fn dead_letters_outlast_the_default_retention_of_an_existing_topic() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(1, "log_retention_check_ms = 100\n").await?;
    let (client, dead) = (crate::queues::client(&cluster).await?, format!("{JOBS}-dead"));
    for topic in [JOBS, &dead] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    send(&client, ProducerRecord::value("letter")).await?;
    next(&mut client.work_queue(JOBS).open()).await?.reject("failed").await?;
    until_dead_letters(&client, 1).await?;
    cluster.ottla(&["cluster", "config", "--set=retention.ms=1"])?;
    // Retention starts with the coordinator's report. The second round has checked both topics.
    for round in 0..2 {
        let topic = format!("expiring-{round}");
        cluster.create_topic(&topic, 1, &[]).await?;
        succeeded(ottla(&cluster, &["produce", &topic], b"x\n")?)?;
        wait_until("a record has expired", async || {
            anyhow::ensure!(client.offset_of(&topic, 0, StartPosition::Start).await? == 1);
            Ok(())
        })
        .await?;
    }
    assert_eq!(text(ottla(&cluster, &["consume", &dead, "--until=end"], b"")?)?, "letter\n");
    Ok(())
}

#[tokio::test]
async fn records_cannot_control_a_terminal() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("\x1b[2Jtext")).await?;
    assert_eq!(text(consume(&cluster, &[])?)?, "\x1b[2Jtext\n");
    let terminal = nix::pty::openpty(None, None)?;
    let mut command = Command::new(binary()?);
    command
        .args(["consume", JOBS, "--until=end"])
        .env("OTTLA_BOOTSTRAP", cluster.bootstrap().join(","));
    assert!(command.stdout(terminal.slave).status()?.success());
    let mut line = String::new();
    std::io::BufRead::read_line(
        &mut std::io::BufReader::new(std::fs::File::from(terminal.master)),
        &mut line,
    )?;
    assert_eq!(line.trim_end(), r"\u{1b}[2Jtext");
    Ok(())
}

fn assert_private(path: &Path) -> anyhow::Result<()> {
    assert_eq!(path.metadata()?.permissions().mode() & 0o077, 0, "{}", path.display());
    std::fs::read_dir(path).into_iter().flatten().try_for_each(|it| assert_private(&it?.path()))
}

#[tokio::test]
async fn a_restore_returns_what_was_backed_up() -> anyhow::Result<()> {
    let (old, client) = one_node().await?;
    old.operate(&["config", "--set", "retention.ms=-1"])?;
    for value in ["r0", "r1"] {
        let timestamp_ms = Some(1_700_000_000_000);
        send(&client, ProducerRecord { timestamp_ms, ..ProducerRecord::value(value) }).await?;
    }
    client.admin().delete_records(JOBS, 0, Some(1)).await?;
    let [forever, week] = ["forever", "week"].map(|it| old.dir().join(it).display().to_string());
    old.ottla(&["backup", "create", &forever])?;
    assert_private(Path::new(&forever))?;
    old.operate(&["config", "--unset", "retention.ms"])?;
    old.ottla(&["backup", "create", &week])?;

    let new = Cluster::start_patient(1).await?;
    new.operate(&["config", "--set", "retention.bytes=1"])?;
    new.ottla(&["backup", "restore", &forever])?;
    assert_eq!(text(consume(&new, &["--output=%o %v"])?)?, "1 r1");
    let options = &new.ottla(&["topic", "describe", JOBS])?["configs"];
    assert_eq!(*options, serde_json::json!({ "retention.ms": "-1", "retention.bytes": "-1" }));

    let restore = |flag| ottla(&new, &["backup", "restore", &week, "--as=copy", flag], b"");
    assert!(error(restore("--dry-run")?)?.contains("--allow-expiry"));
    succeeded(restore("--allow-expiry")?).map(drop)
}

#[tokio::test]
async fn scheduled_backups_keep_those_of_another_cluster() -> anyhow::Result<()> {
    let (dir, script) = (
        tempfile::tempdir()?,
        concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/systemd/scheduled-backup"),
    );
    let programs = binary()?.parent().context("a directory")?.display().to_string();
    let run = |cluster: &Cluster| {
        let mut command = Command::new(script);
        command.arg(dir.path()).arg("1").env("PATH", format!("{programs}:/usr/bin:/bin"));
        command.env("OTTLA_BOOTSTRAP", cluster.bootstrap().join(",")).output()
    };
    let latest = dir.path().join("latest");
    let (original, _) = one_node().await?;
    succeeded(run(&original)?)?;
    let good = latest.canonicalize()?;

    let replacement = Cluster::start_patient(1).await?;
    assert!(error(run(&replacement)?)?.contains("another cluster"));
    assert_eq!(latest.canonicalize()?, good);
    std::fs::remove_file(&latest)?;
    succeeded(run(&replacement)?)?;
    let superseded = latest.canonicalize()?;
    succeeded(run(&replacement)?)?;
    assert!(good.exists() && !superseded.exists());
    Ok(())
}
