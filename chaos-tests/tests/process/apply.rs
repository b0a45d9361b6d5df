//! `ottla apply` and `ottla export`.

mod round_trip;

use crate::plain::ottla;
use crate::tiering::start;
use ottla_apply::{Documents, Mode, Plan, Scope};
use ottla_client::{Admin, ProducerRecord};
use std::path::Path;
use std::time::Duration;

pub(crate) const PUSH_ALLOW: &str = "push_allow = [\"http://127.0.0.1:*\"]\n";

/// Plans a file as if it were in `dir`.
pub(crate) async fn plan(
    admin: &Admin,
    dir: &Path,
    text: &str,
    mode: Mode,
) -> anyhow::Result<Plan> {
    let mut documents = Documents::default();
    documents.add(&dir.join("file.toml"), text)?;
    Box::pin(ottla_apply::prepare(admin, &documents, &Scope::default(), mode)).await
}

/// Returns the names of the changed fields.
pub(crate) async fn apply(admin: &Admin, dir: &Path, text: &str) -> anyhow::Result<Vec<String>> {
    let plan = plan(admin, dir, text, Mode::Apply).await?;
    ottla_apply::execute(admin, &plan, Duration::from_secs(60)).await?;
    Ok(plan.changes.into_iter().flat_map(|it| it.fields).map(|it| it.name).collect())
}

pub(crate) async fn export(admin: &Admin) -> anyhow::Result<String> {
    Ok(Box::pin(ottla_apply::export(admin, &Scope::default())).await?.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_changes_without_validation_and_consent() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(3).await?;
    let run = |line: &str, text: &str, status, expected: &str| {
        // As PowerShell redirects an export.
        let input = Vec::from_iter(
            format!("\u{feff}{text}")
                .replace('\n', "\r\n")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        let output = ottla(&cluster, &Vec::from_iter(line.split(' ')), &input).unwrap();
        let shown = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(status) && shown.contains(expected),
            "{line}: {}: {shown}",
            output.status
        );
    };
    run("apply -", "topics.t.replication_factor = 1", 0, "create topic t");
    for age_ms in [7_200_000, 7_200_000, 0] {
        let timestamp_ms = Some(ottla_host::wall_clock_ms() - age_ms);
        client
            .producer()
            .send_and_wait("t", ProducerRecord { timestamp_ms, ..ProducerRecord::value("x") })
            .await?;
    }
    let (before, shorter) =
        (export(&client.admin()).await?, "topics.a = {}\ntopics.t.config.retention.ms = '1h'");
    let impact = "- retention.ms = 7d (default)\n  + retention.ms = 1h\n  ! records expire earlier; today that deletes up to 2 of 3 records";
    run("apply - --dry-run", shorter, 3, impact);
    run("topic alter t --config retention.ms=1h --dry-run", "", 0, impact);
    run("apply - --allow a", shorter, 1, "--allow t");
    run("apply -", "[topics.a]\n[topics.z]\nreplication_factor = 4", 1, "stdin:3:");
    assert_eq!(export(&client.admin()).await?, before);

    // Each of these options limits the other.
    for replicas in [3, 1] {
        let text = format!(
            "[topics.t]\nreplication_factor = {replicas}\nconfig.min.insync.replicas = {replicas}"
        );
        run("apply - --allow t --timeout 2m", &text, 0, "made 1 change");
        run("apply - --dry-run", &text, 0, "no changes");
    }
    run("apply - --allow t", "topics.t.absent = true", 0, "and 3 records");
    run("apply -", "[topics.t]", 1, "ottla topic restore t");
    run("topic restore t", "", 0, "restored");

    let schema = |name| format!("[schemas.s]\ntype = 'avro'\ntext = '\"{name}\"'\n");
    run("apply - --allow t", &(schema("int") + "[queues.t]"), 0, "made 2 changes");
    run(
        "apply -",
        &(schema("long") + "metadata = { properties.a = 'b', sensitive = ['a'] }"),
        0,
        "+ metadata = (sensitive)",
    );
    run("export", "", 0, "subject s is not exported");
    run("apply - --dry-run", &schema("int"), 3, "has a later one");
    run("apply - --dry-run", "queues.t.topics = []", 3, "also has the topic t");
    Ok(())
}

#[tokio::test]
async fn the_examples_of_the_guide_apply() -> anyhow::Result<()> {
    let (dir, _cluster, client) = start(1).await?;
    std::fs::write(dir.path().join("money.proto"), "syntax = 'proto3'; message Money {}")?;
    std::fs::write(
        dir.path().join("order.proto"),
        "syntax = 'proto3'; import 'money.proto'; message Order { Money total = 1; }",
    )?;
    let blocks = include_str!("../../../docs/operate/apply.md")
        .split("```")
        .filter_map(|it| it.strip_prefix("toml"));
    let text = String::from_iter(blocks) + "[topics.refunds]\nreplication_factor = 3";
    for changes in [11, 0] {
        let plan = plan(&client.admin(), dir.path(), &text, Mode::Development { nodes: 1 }).await?;
        assert_eq!((plan.changes.len(), plan.warnings.len()), (changes, 2));
        ottla_apply::execute(&client.admin(), &plan, Duration::ZERO).await?;
    }
    Ok(())
}
