//! `ottla queue work`, `peek` and `cancel`, and queues in a backup.

use super::client;
use super::failures::{letters, state};
use crate::plain::{ottla, succeeded};
use crate::queue_edges::{JOBS, PATIENCE, next, one_node, send, until_dead_letters};
use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ottla_chaos::process::{Cluster, binary, wait_until};
use ottla_client::{Producer, ProducerOptions, ProducerRecord};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;

#[tokio::test]
async fn the_exit_status_of_a_command_settles_its_job() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--first-pause", "1h"])?;
    for status in ["0", "65", "75", "1", "not started"] {
        send(&client, ProducerRecord::keyed("$(exit 9)", status)).await?;
    }
    let missing = ottla(&cluster, &["queue", "work", JOBS, "--", "/no/such/program"], b"")?;
    assert!(!missing.status.success());
    let script = r#"echo "$OTTLA_JOB_OFFSET $OTTLA_JOB_DELIVERIES $OTTLA_JOB_KEY"; exit "$(cat)""#;
    let work = ["queue", "work", JOBS, "--max", "4", "--postpone", "1h", "--", "sh", "-c", script];
    let output = String::from_utf8(succeeded(ottla(&cluster, &work, b"")?)?)?;
    assert_eq!(output, "0 1 $(exit 9)\n1 1 $(exit 9)\n2 1 $(exit 9)\n3 1 $(exit 9)\n");
    assert_eq!(letters(&client, 1).await?[0].0, "65");
    assert_eq!(state(&client).await?.later, 2);
    let last = next(&mut client.queue(JOBS).open()).await?;
    assert_eq!((&*last.value_str(), last.deliveries), ("not started", 1));
    Ok(())
}

#[tokio::test]
async fn cancelled_and_aborted_records_are_not_shown() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    let cancel =
        |offset| cluster.ottla(&["queue", "cancel", JOBS, "--partition", "0", "--offset", offset]);
    cancel("2").expect_err("no such job");
    super::send(&client, JOBS, 0..3).await?;
    cancel("1")?;
    assert_eq!(cluster.ottla(&["queue", "describe", JOBS])?["waiting"], 2);
    let options = ProducerOptions { transactional_id: Some("id".to_owned()), ..Default::default() };
    let producer = Producer::new(&client, options);
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(JOBS, ProducerRecord::value("aborted")).await?;
    transaction.abort().await?;
    assert_eq!(succeeded(ottla(&cluster, &["queue", "peek", JOBS], b"")?)?, b"0\n2\n");
    let error = cluster.ottla(&["queue", "set", JOBS, "--lease", "100d"]).expect_err("too long");
    assert!(error.to_string().contains("--lease must be between 1s and 1d"), "{error}");
    next(&mut client.work_queue("logs.*").open()).await.map(drop).expect_err("an impossible topic");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_queue_has_exactly_its_unfinished_jobs() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let job = |name: &'static str| ProducerRecord::value(name).job_id(name).routing_key("job");
    super::send(&client, JOBS, 0..5).await?;
    client.admin().delete_records(JOBS, 0, Some(5)).await?;
    cluster.ottla(&["queue", "bind", JOBS, JOBS, "--routing-key", "job"])?;
    cluster.ottla(&["queue", "set", JOBS, "--repeat-window", "1h", "--lease", "7m"])?;
    send(&client, job("delayed").deliver_after(Duration::from_secs(3_600))).await?;
    for name in ["done", "redriven", "dead", "done", "leased"] {
        send(&client, job(name)).await?;
    }
    let mut jobs = client.queue(JOBS).at_once(1).open();
    next(&mut jobs).await?.accept().await?;
    next(&mut jobs).await?.reject("early").await?;
    next(&mut jobs).await?.reject("late").await?;
    let _leased = next(&mut jobs).await?;
    until_dead_letters(&client, 2).await?;
    send(&client, job("cancelled")).await?;
    cluster.ottla(&["queue", "cancel", JOBS, "--partition", "0", "--offset", "11"])?;
    send(&client, job("unbound").routing_key("other")).await?;
    cluster.ottla(&["queue", "redrive", JOBS, "--cause", "early"])?;
    let dir = cluster.dir().join("backup").display().to_string();
    assert_eq!(cluster.ottla(&["backup", "create", &dir])?["queues"][0], JOBS);

    let restored = Cluster::start_patient(1).await?;
    restored.ottla(&["backup", "restore", &dir])?;
    assert_eq!(restored.ottla(&["queue", "describe", JOBS])?["options"]["lease"], "7m");
    assert_eq!(restored.ottla(&["queue", "redrive", JOBS])?["sent"], 1);
    let client = self::client(&restored).await?;
    for name in ["done", "new"] {
        send(&client, job(name)).await?;
    }
    let mut jobs = client.queue(JOBS).open();
    for expected in ["redriven", "dead", "leased", "new"] {
        let job = next(&mut jobs).await?;
        assert_eq!((&*job.value_str(), job.deliveries), (expected, 1));
        job.accept().await?;
    }
    let queue = state(&client).await?;
    assert_eq!((queue.later, queue.ready, queue.leased, queue.unread), (1, 0, 0, 0));
    Ok(())
}

/// Its child keeps standard output open for as long as it lives.
const HANGS: [&str; 4] = ["--", "sh", "-c", "echo; sleep 100 & wait"];

#[tokio::test]
async fn a_stopping_worker_keeps_no_new_job_and_leaves_no_process() -> anyhow::Result<()> {
    Box::pin(stop_worker(Signal::SIGTERM)).await?;
    Box::pin(stop_worker(Signal::SIGKILL)).await
}

async fn stop_worker(second_signal: Signal) -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("hangs")).await?;
    let mut worker = tokio::process::Command::new(binary()?)
        .args(["queue", "work", JOBS, "--concurrency", "8"])
        .args(HANGS)
        .env("OTTLA_BOOTSTRAP", cluster.bootstrap().join(","))
        .stdout(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let pid = Pid::from_raw(worker.id().context("it runs")?.try_into()?);
    let mut output = worker.stdout.take().context("a pipe")?;
    output.read_u8().await?;
    kill(pid, Signal::SIGTERM)?;
    super::send(&client, JOBS, 0..7).await?;
    wait_until("the new jobs are free", async || {
        let queue = state(&client).await?;
        anyhow::ensure!((queue.ready, queue.leased) == (7, 1), "{queue:?}");
        Ok(())
    })
    .await?;
    let mut jobs = client.queue(JOBS).open();
    for _ in 0..7 {
        let job = next(&mut jobs).await?;
        assert_eq!(job.deliveries, 1);
        job.accept().await?;
    }
    kill(pid, second_signal)?;
    tokio::time::timeout(PATIENCE, output.read_to_end(&mut Vec::new())).await??;
    Ok(())
}

#[tokio::test]
async fn a_command_that_exceeds_its_time_limit_fails_its_job() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--max-deliveries", "1"])?;
    send(&client, ProducerRecord::value("hangs")).await?;
    let work = ["queue", "work", JOBS, "--max", "1", "--job-timeout", "200ms"];
    succeeded(ottla(&cluster, &[&work[..], &HANGS].concat(), b"")?)?;
    assert_eq!(letters(&client, 1).await?[0].1, "the command exceeded its time limit");
    assert!(!ottla(&cluster, &["queue", "work", "jbos", "--", "true"], b"")?.status.success());
    Ok(())
}
