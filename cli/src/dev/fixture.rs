//! `ottla dev --fixture`: executes the commands of a test, and responds to each with one line.

use super::Dev;
use anyhow::{Context as _, bail};
use ottla_cli::local::{Cluster, healthy};
use ottla_client::{ClientOptions, Credentials, HostPort};
use ottla_node::config::spelling::misspelled;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Nobody reads the warning in a test cluster's log.
pub(super) fn check_options() -> anyhow::Result<()> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    match names.filter(|it| !it.starts_with("OTTLA_LISTENERS_")).find_map(|it| misspelled(&it)) {
        Some(message) => bail!(message.replace(" is ignored", "")),
        None => Ok(()),
    }
}

/// Returns when standard input closes, even during a command: the test runner may be dead.
pub(super) async fn serve(dev: &mut Dev) -> anyhow::Result<()> {
    let ((sender, mut commands), closed) = (mpsc::channel(16), CancellationToken::new());
    let guard = closed.clone().drop_guard();
    std::thread::spawn(move || {
        let _guard = guard;
        std::io::stdin()
            .lines()
            .map_while(Result::ok)
            .all(|line| sender.blocking_send(line).is_ok())
    });
    let serving = async {
        let credentials = dev.wait_until_ready().await?;
        let mut fixture = Fixture { cluster: &mut dev.cluster, credentials, down: BTreeSet::new() };
        while let Some(line) = commands.recv().await {
            let result = timeout(COMMAND_TIMEOUT, fixture.execute(&line)).await;
            let (text, json) = match result.context("the cluster did not recover").flatten() {
                Ok(node) => (format!("node {node}"), json!({ "event": "done", "node": node })),
                Err(error) => {
                    let message = format!("{line}: {error:#}");
                    (message.clone(), json!({ "event": "error", "message": message }))
                }
            };
            dev.args.format.print(|| text, || json)?;
        }
        Ok(())
    };
    closed.run_until_cancelled(serving).await.unwrap_or(Ok(()))
}

struct Fixture<'a> {
    cluster: &'a mut Cluster,
    credentials: Credentials,
    /// Killed or frozen.
    down: BTreeSet<u64>,
}

impl Fixture<'_> {
    /// Returns the node that the command concerned.
    async fn execute(&mut self, line: &str) -> anyhow::Result<u64> {
        let (verb, node) = match Vec::from_iter(line.split_whitespace())[..] {
            ["leader", topic, partition] => return self.leader(topic, partition.parse()?).await,
            [verb, node] => (verb, node.parse()?),
            _ => bail!("unknown command"),
        };
        match verb {
            "kill" => self.cluster.remove(node)?.kill().await?,
            "freeze" | "resume" => {
                let process = self.cluster.nodes.iter().find(|it| it.node.node_id == node);
                process.context("the node is not running")?.freeze(verb == "freeze")?;
            }
            "restart" => {
                if let Ok(mut process) = self.cluster.remove(node) {
                    process.kill().await?;
                }
                self.cluster.restart(node)?;
            }
            _ => bail!("unknown command"),
        }
        if matches!(verb, "kill" | "freeze") {
            self.down.insert(node);
            return Ok(node);
        }
        self.down.remove(&node);
        if self.down.is_empty() {
            // Every node, because the others may not have noticed that one was gone.
            for address in self.addresses() {
                self.cluster.wait_for(healthy(&address, &self.credentials, drop)).await?;
            }
        }
        Ok(node)
    }

    fn addresses(&self) -> Vec<String> {
        let up = self.cluster.plan.nodes.iter().filter(|it| !self.down.contains(&it.node_id));
        up.map(|node| node.grpc()).collect()
    }

    /// Waits for a leader that is up.
    async fn leader(&self, topic: &str, partition: usize) -> anyhow::Result<u64> {
        let bootstrap =
            HostPort::parse_list(&self.addresses().join(",")).context("no node is up")?;
        let admin = self.credentials.connect(&bootstrap, ClientOptions::default()).await?.admin();
        loop {
            let partitions = admin.describe_topic(topic).await?.topic.partitions;
            match partitions.get(partition).context("no such partition")?.leader_id {
                Some(node) if !self.down.contains(&node) => return Ok(node),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}
