//! One node as a process of its own.

use super::layout::{Layout, NodePlan};
use anyhow::Context;
use nix::sys::signal::{SIGCONT, SIGSTOP, kill};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

/// Options that must come from a node's file and not from the environment of `ottla dev`, as
/// one value cannot be right for all nodes.
const NODE_OPTIONS: [&str; 9] = [
    "OTTLA_NODE_ID",
    "OTTLA_CLUSTER_ID",
    "OTTLA_DATA_DIR",
    "OTTLA_LISTEN",
    "OTTLA_ADVERTISE",
    "OTTLA_HTTP_LISTEN",
    "OTTLA_RACK",
    "OTTLA_VOTERS",
    "OTTLA_DEV",
];

/// Bytes of a log's end that are shown if its node did not start.
const LOG_TAIL_BYTES: u64 = 1000;

/// A running node. It stops when this is dropped, and when this process ends in any way: it
/// watches the pipe whose other end is `stdin`.
pub struct Process {
    /// The node that it runs.
    pub node: NodePlan,
    /// Its process id, for signals.
    pub pid: u32,
    child: Child,
    /// Not among `child`'s: its `wait` would close it, which means "stop".
    stdin: Option<ChildStdin>,
    log: PathBuf,
    /// Where the output of this run begins in the log.
    log_start: u64,
}

impl Process {
    /// Starts `program`, which is an `ottla`, as this node.
    ///
    /// # Errors
    /// There is no such program, or the node's log cannot be written.
    pub(super) fn start(program: &Path, layout: &Layout, node: &NodePlan) -> anyhow::Result<Self> {
        let log_path = layout.log_path(node);
        let log = File::options()
            .create(true)
            .append(true)
            .open(&log_path)
            .with_context(|| format!("cannot write {}", log_path.display()))?;
        let log_start = log.metadata()?.len();
        let mut command = Command::new(program);
        command.arg("node").arg("--exit-with-parent").arg("--config").arg(layout.config_path(node));
        for option in NODE_OPTIONS {
            command.env_remove(option);
        }
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C is for this process, which then stops its nodes gracefully.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start node {}", node.node_id))?;
        let stdin = child.stdin.take();
        let pid = child.id().context("a process that was just started has an id")?;
        // For whoever wants to kill this node and no other.
        let pid_path = layout.pid_path(node);
        fs::write(&pid_path, format!("{pid}\n"))
            .with_context(|| format!("cannot write {}", pid_path.display()))?;
        Ok(Self { node: node.clone(), pid, child, stdin, log: log_path, log_start })
    }

    /// Waits until the process exits, and describes how.
    pub(super) async fn exit_status(&mut self) -> String {
        match self.child.wait().await {
            Ok(status) if status.success() => "it shut down cleanly".to_owned(),
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        }
    }

    /// Stops the process gracefully. Returns false if it had to be killed after `within`.
    pub async fn stop(&mut self, within: Duration) -> bool {
        self.stdin = None;
        if timeout(within, self.child.wait()).await.is_ok() {
            return true;
        }
        // Fails only if the process has just ended.
        let _ = self.child.kill().await;
        false
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub async fn kill(&mut self) -> std::io::Result<()> {
        self.child.kill().await
    }

    /// Pauses it (SIGSTOP), with its connections open, or resumes it (SIGCONT).
    pub fn freeze(&self, frozen: bool) -> std::io::Result<()> {
        Ok(kill(Pid::from_raw(self.pid.cast_signed()), if frozen { SIGSTOP } else { SIGCONT })?)
    }

    /// The end of its output in this run.
    pub fn log_tail(&self) -> String {
        let tail = || -> std::io::Result<String> {
            let length = fs::metadata(&self.log)?.len();
            let mut file = File::open(&self.log)?;
            let from = self.log_start.max(length.saturating_sub(LOG_TAIL_BYTES));
            file.seek(SeekFrom::Start(from))?;
            let mut bytes = Vec::new();
            file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
            Ok(String::from_utf8_lossy(&bytes).trim_end().to_owned())
        };
        tail().unwrap_or_else(|error| format!("{}: {error}", self.log.display()))
    }
}
