//! Two teams apply growing files during the faults, and their runs are interrupted at random.

use crate::sim::application::retry;
use anyhow::ensure;
use futures::FutureExt as _;
use ottla_apply::{Documents, Mode, Scope};
use ottla_client::Admin;
use ottla_metadata::records::FeatureLevel;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// No revision undoes an earlier one, because an abandoned request can still take effect later.
fn revision(team: &str, number: usize) -> String {
    format!(
        r#"
        topics.{team}{number}.config.retention.ms = "{number}d"
        queues.{team}{number}.bindings = {{ topic = "{team}{number}", routing_key = "k" }}
        schemas.{team}{number} = {{ type = "avro", text = '"int"', compatibility = "full" }}
        users.{team}{number}.allow = {{ operations = "read", topic = "{team}{number}" }}
        quotas.{team}{number}.request_rate = {number}
        "#
    )
}

pub(super) async fn run(admin: Admin) -> anyhow::Result<()> {
    if retry("reading the feature level", async || Ok(admin.cluster_info().await?.feature_level))
        .await?
        < FeatureLevel::SCHEMAS.0.into()
    {
        return Ok(());
    }
    futures::future::try_join_all(["shop", "bank"].map(|it| run_team(&admin, it).boxed_local()))
        .await
        .map(drop)
}

async fn run_team(admin: &Admin, team: &str) -> anyhow::Result<()> {
    let (mut documents, scope) = (Documents::default(), Scope::default());
    for number in 1..=2 {
        sleep(Duration::from_millis(rand::random_range(0..8_000))).await;
        documents.add(team.as_ref(), &revision(team, number))?;
        let plan = async || ottla_apply::prepare(admin, &documents, &scope, Mode::Apply).await;
        let first = retry("planning", plan).await?;
        drop(
            timeout(
                Duration::from_millis(1 << rand::random_range(3..12)),
                ottla_apply::execute(admin, &first, Duration::ZERO),
            )
            .await,
        );
        retry("applying", async || {
            ottla_apply::execute(admin, &plan().await?, Duration::ZERO).await
        })
        .await?;
        let left = retry("planning again", plan).await?.changes;
        ensure!(left.is_empty(), "a finished run left {}", serde_json::json!(left));
    }
    Ok(())
}
