//! All topics are restored from a backup, while the applications keep running.

use super::Year;
use super::model::live_keys;
use super::workload::{COMPACTED, INDEXED, TOPICS};
use crate::sim::application::retry;
use crate::sim::shared::HEALED_WITHIN;
use anyhow::ensure;
use futures::FutureExt as _;
use ottla_backup::{CreateOptions, RestoreOptions, RestorePlan, Selection, Silent, pattern};
use ottla_client::Client;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

const COPY: &str = "copy";

impl Year {
    pub(super) async fn restore_backup(&mut self) -> anyhow::Result<()> {
        self.workload.round().await?;
        let (client, dir) = (self.workload.client.clone(), PathBuf::from("backup"));
        let create =
            CreateOptions { dir: dir.clone(), timeout: HEALED_WITHIN, ..Default::default() };
        self.machines
            .interrupting(retry("creating a backup", async || {
                if dir.exists() {
                    std::fs::remove_dir_all(&dir)?;
                }
                ottla_backup::create(&client, &create, &Silent).await
            }))
            .await?;
        self.until_healthy().await?;

        let options = RestoreOptions { dir, allow_expiry: true, ..Default::default() };
        let selection =
            Selection { topics: Vec::from_iter(pattern(COMPACTED)), ..Default::default() };
        restore(
            &client,
            RestoreOptions { selection, new_name: Some(COPY.to_owned()), ..options.clone() },
        )
        .boxed_local()
        .await?;
        ensure!(
            live_keys(&self.read(COPY).await?.1)
                == live_keys(&self.workload.topics[COMPACTED].records),
            "the copy differs"
        );

        for topic in TOPICS.into_iter().chain([COPY]) {
            self.purge(topic).await?;
        }
        let restoring = self.machines.interrupting(restore(&client, options).boxed_local());
        let working = async {
            retry("waiting for the topics", async || {
                Ok(self.admin.describe_topic(INDEXED).await?)
            })
            .await?;
            self.workload.round().await
        };
        tokio::try_join!(restoring, working).map(drop)
    }
}

/// Interrupts the first attempt at a random time.
async fn restore(client: &Client, options: RestoreOptions) -> anyhow::Result<()> {
    let plan = RestorePlan::load(options, &Silent)?;
    let attempt = || ottla_backup::restore(client, &plan, &Silent).boxed_local();
    drop(timeout(Duration::from_millis(rand::random_range(0..2_000)), attempt()).await);
    retry("restoring a backup", async || {
        let topics = client.admin().list_topics().await?;
        match topics.iter().any(|it| it.name == plan.topics[0].name && it.restore.is_none()) {
            true => Ok(()),
            false => attempt().await,
        }
    })
    .await
}
