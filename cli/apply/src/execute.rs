//! Sends the requests of a plan.

use crate::core::plan::{Change, Phase, Plan, Step};
use crate::read::{REQUESTS_IN_FLIGHT, call_registry};
use anyhow::{Context as _, Result, ensure};
use futures::{TryStreamExt as _, stream};
use ottla_client::v1::start_moves_request::{Goal, ReplicationFactor};
use ottla_client::{Admin, TopicChange, v1};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `timeout` limits the wait for new replicas.
///
/// # Errors
/// A request fails. A new plan has the remaining changes.
pub async fn execute(admin: &Admin, plan: &Plan, timeout: Duration) -> Result<()> {
    for phase in BTreeSet::from_iter(plan.changes.iter().flat_map(|it| &it.steps).map(|it| it.0)) {
        // Schemas depend on each other, and all quotas share one option.
        let in_flight =
            if matches!(phase, Phase::Schemas | Phase::Quotas) { 1 } else { REQUESTS_IN_FLIGHT };
        let run = async |Change { at, resource, name, steps, impacts, .. }: &Change| {
            // The caller has consented to the impacts that the plan shows.
            let admin = &if impacts.is_empty() { admin.clone() } else { admin.with_consent() };
            for (_, step) in steps.iter().filter(|it| it.0 == phase) {
                let result = Box::pin(send(admin, name, step.clone(), timeout)).await;
                result.with_context(|| format!("{at}: the run stopped at {resource}; repeat it to make the remaining changes"))?;
            }
            anyhow::Ok(())
        };
        stream::iter(plan.changes.iter().map(Ok)).try_for_each_concurrent(in_flight, &run).await?;
    }
    Ok(())
}

async fn send(admin: &Admin, name: &str, step: Step, timeout: Duration) -> Result<()> {
    match step {
        Step::CreateTopic(topic) => drop(admin.create_topic(topic).await?),
        Step::AlterTopic(change) => drop(admin.alter_topic(name, change).await?),
        Step::AddPartitions(count) => drop(admin.create_partitions(name, count, false).await?),
        Step::Replicate { factor, .. } => drop(
            admin
                .start_moves(
                    Goal::ReplicationFactor(ReplicationFactor { topic: name.to_owned(), factor }),
                    false,
                )
                .await?,
        ),
        Step::RaiseMinIsr(count) => {
            let deadline = Instant::now() + timeout;
            while admin
                .list_topics()
                .await?
                .iter()
                .any(|it| it.name == name && it.replication_factor < count)
            {
                ensure!(
                    Instant::now() < deadline,
                    "min.insync.replicas needs {count} replicas, which are still being copied"
                );
                sleep(POLL_INTERVAL).await;
            }
            let set = [("min.insync.replicas".to_owned(), count.to_string())].into();
            admin.alter_topic(name, TopicChange { set, ..TopicChange::default() }).await?;
        }
        Step::DeleteTopic => admin.delete_topic(name).await?,
        Step::RenameQueue(from) => {
            let queue = admin.describe_share_group(&from).await?;
            for request in admin.export_share_group(&from, &queue).await?.0.restore_sequence() {
                let group = name.to_owned();
                admin
                    .restore_share_group(v1::RestoreShareGroupRequest { group, ..request })
                    .await?;
            }
            admin.delete_share_group(&from).await?;
        }
        Step::SetQueue(options) => admin.alter_share_group(name, options, true).await?,
        Step::Subscribe(topic) => admin.subscribe_share_group(name, [topic]).await?,
        Step::Bind(topic, add) => drop(
            admin
                .bind_share_group(v1::BindShareGroupRequest {
                    group: name.to_owned(),
                    topic,
                    add,
                    replace: true,
                    ..Default::default()
                })
                .await?,
        ),
        Step::Unsubscribe(topic) => admin.unsubscribe_share_group(name, [topic]).await?,
        Step::SetPush(push) => admin.alter_push(name, push).await?,
        Step::DeleteQueue => admin.delete_share_group(name).await?,
        Step::CallRegistry(method, path, body) => {
            drop(call_registry(admin, method, &path, &body).await?)
        }
        Step::AlterAcls { add, remove } => _ = admin.alter_acls(add, remove).await?,
        Step::AlterUser(change) => drop(admin.alter_user(name, change).await?),
        // The plan has its own steps for the ACLs.
        Step::DeleteUser => _ = admin.delete_user_with(name, true).await?,
        Step::SetQuota(rates) => {
            admin
                .set_quota(v1::ClientQuota {
                    id: name.to_owned(),
                    rates: rates.into_iter().collect(),
                })
                .await?
        }
    }
    Ok(())
}
