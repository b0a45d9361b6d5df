//! The node processes of a local cluster, for `ottla dev` and `ottla-bench`.

use super::{Layout, Plan, Process, ports};
use anyhow::{Context as _, bail};
use futures::future::{FutureExt as _, join_all, select_all};
use std::path::PathBuf;
use std::time::Duration;

/// A running local cluster. Dropping it kills the nodes.
pub struct Cluster {
    /// The `ottla` binary.
    program: PathBuf,
    /// The cluster's directory.
    pub layout: Layout,
    /// All nodes, running or not.
    pub plan: Plan,
    /// The running nodes.
    pub nodes: Vec<Process>,
    _reserved_ports: Vec<tokio::net::TcpSocket>,
}

impl Cluster {
    /// Replaces the ports that are unset or taken, saves the plan and starts its nodes. Does not
    /// wait until they serve.
    ///
    /// # Errors
    /// A file cannot be written, or `program` cannot be started.
    pub fn start(program: PathBuf, layout: Layout, mut plan: Plan) -> anyhow::Result<Self> {
        let _reserved_ports = ports::any(&mut plan)?;
        layout.save(&plan)?;
        let nodes = plan.nodes.iter().map(|node| Process::start(&program, &layout, node));
        let nodes = nodes.collect::<anyhow::Result<_>>()?;
        Ok(Self { program, layout, plan, nodes, _reserved_ports })
    }

    /// Waits for `ready`.
    ///
    /// # Errors
    /// `ready` fails, or a node exits first.
    pub async fn wait_for(
        &mut self,
        ready: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let (node, status) = tokio::select! {
            ready = ready => return ready,
            exited = self.next_exit() => exited,
        };
        let (id, log) = (node.node.node_id, node.log_tail());
        bail!("node {id} did not come up ({status}); its log ends with:\n{log}")
    }

    /// Waits until a node exits, and removes it. Returns it with its exit status as text.
    pub async fn next_exit(&mut self) -> (Process, String) {
        let exits = self.nodes.iter_mut().map(|node| node.exit_status().boxed());
        let (status, index, _) = select_all(exits).await;
        (self.nodes.remove(index), status)
    }

    /// Removes a running node, for the caller to stop or kill.
    ///
    /// # Errors
    /// The node is not running.
    pub fn remove(&mut self, node_id: u64) -> anyhow::Result<Process> {
        let index = self.nodes.iter().position(|process| process.node.node_id == node_id);
        Ok(self.nodes.remove(index.with_context(|| format!("node {node_id} is not running"))?))
    }

    /// Starts a removed node again, as the last of [`nodes`](Self::nodes).
    ///
    /// # Errors
    /// The plan has no such node, or it cannot be started.
    pub fn restart(&mut self, node_id: u64) -> anyhow::Result<()> {
        let node = self.plan.nodes.iter().find(|node| node.node_id == node_id);
        let node = node.with_context(|| format!("node {node_id} does not exist"))?;
        self.nodes.push(Process::start(&self.program, &self.layout, node)?);
        Ok(())
    }

    /// Stops all nodes concurrently. Returns those that had to be killed after `timeout`.
    pub async fn stop(&mut self, timeout: Duration) -> Vec<u64> {
        let stopping = self.nodes.iter_mut().map(|process| async {
            (!process.stop(timeout).await).then_some(process.node.node_id)
        });
        join_all(stopping).await.into_iter().flatten().collect()
    }
}
