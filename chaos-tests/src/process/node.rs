//! One `ottla node` process.

use super::place::{Addresses, Place};
use super::world::Disk;
use super::{ITS_OWN, PATIENCE, channel};
use anyhow::{Context as _, bail};
use ottla_proto::v1;
use ottla_proto::v1::metadata_service_client::MetadataServiceClient;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// How long a process may take to stop after SIGSTOP. A thread that waits for a disk which stands
/// still stops once that goes on.
const STOPS_WITHIN: Duration = Duration::from_secs(1);

/// A node: its files, its addresses, and its process while it runs.
pub struct Node {
    id: u64,
    dir: PathBuf,
    place: Place,
    binary: PathBuf,
    child: Option<Child>,
    paused: bool,
}

impl Node {
    /// Writes the node's configuration to `dir`. Starts nothing.
    pub(super) fn create(
        dir: &Path,
        id: u64,
        voters: &[(u64, SocketAddr)],
        place: Place,
        options: &str,
        binary: &Path,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let (dir, binary) = (dir.to_owned(), binary.to_owned());
        let node = Self { id, dir, place, binary, child: None, paused: false };
        let (data, Addresses { grpc, http, kafka }) = (node.data_dir(), node.place.at);
        let mut options = options.replace(ITS_OWN, &kafka.to_string());
        // Otherwise the host's free space would decide whether a deleted topic can be restored.
        if node.place.disk.is_none() && !options.contains("disk_alert_free_bytes") {
            options.insert_str(0, "disk_alert_free_bytes = 0\n");
        }
        // Only the test's own namespaces can reach such an address.
        if !grpc.ip().is_loopback() && !options.contains("access_control") {
            options.insert_str(0, "allow_unauthenticated = true\n");
        }
        let mut config = format!(
            "node_id = {id}\ncluster_id = \"process-test\"\ndata_dir = {data:?}\n\
             rack = \"rack-{id}\"\nlisten = \"{grpc}\"\nhttp_listen = \"{http}\"\n{options}\n[voters]\n"
        );
        for (voter, address) in voters {
            writeln!(config, "{voter} = \"{address}\"")?;
        }
        std::fs::write(node.config_file(), config)?;
        Ok(node)
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Host and port of its gRPC service.
    #[must_use]
    pub fn address(&self) -> String {
        self.place.at.grpc.to_string()
    }

    /// Host and port of its HTTP service.
    #[must_use]
    pub fn http_address(&self) -> String {
        self.place.at.http.to_string()
    }

    /// Host and port for Kafka's clients, if it has [`KAFKA_LISTEN`](super::KAFKA_LISTEN).
    #[must_use]
    pub fn kafka_address(&self) -> String {
        self.place.at.kafka.to_string()
    }

    /// Sends a GET request to its HTTP service, and returns the body.
    ///
    /// # Errors
    /// It cannot be reached, or answers with another status than 200.
    pub async fn get(&self, path: &str) -> anyhow::Result<String> {
        let url = format!("http://{}{path}", self.http_address());
        let get = move || {
            let config = ureq::get(&url).config().proxy(None).http_status_as_error(false);
            let mut response = config.timeout_global(Some(PATIENCE)).build().call()?;
            let body = std::io::read_to_string(response.body_mut().as_reader())?;
            anyhow::ensure!(response.status() == 200, "{url}: {}: {body}", response.status());
            Ok(body)
        };
        tokio::task::spawn_blocking(get).await?
    }

    /// Its data directory.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.place.disk.as_ref().map_or(&*self.dir, Disk::path).join("data")
    }

    /// Its configuration file.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir.join("ottla.toml")
    }

    /// All output since it was created.
    pub fn log(&self) -> anyhow::Result<String> {
        Ok(std::fs::read_to_string(self.dir.join("log"))?)
    }

    pub(super) fn log_tail(&self) -> String {
        let log = self.log().unwrap_or_else(|error| error.to_string());
        let start = log.rmatch_indices('\n').nth(10).map_or(0, |(index, _)| index);
        format!("the log of node {} ends with: {}", self.id(), &log[start..])
    }

    /// Sets the binary for its next starts, for example of another release.
    pub fn runs(&mut self, binary: &Path) {
        binary.clone_into(&mut self.binary);
    }

    /// Formats its data directory.
    pub fn format(&self) -> anyhow::Result<()> {
        let output = Command::new(&self.binary)
            .args(["node", "format", "--config"])
            .arg(self.config_file())
            .output()?;
        if !output.status.success() {
            bail!("format: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    /// Starts the process, without waiting until it serves.
    pub fn start(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() {
            bail!("node {} runs already", self.id);
        }
        let log: File = OpenOptions::new().create(true).append(true).open(self.dir.join("log"))?;
        let mut command = self.place.command(&self.binary);
        command
            .args(["node", "--config"])
            .arg(self.config_file())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.child = Some(self.place.spawn(command).context("cannot start the node")?);
        Ok(())
    }

    /// Whether it runs: started, and neither stopped nor paused.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.child.is_some() && !self.paused
    }

    /// The id of its process.
    pub fn pid(&self) -> anyhow::Result<u32> {
        Ok(self.child.as_ref().context("the node does not run")?.id())
    }

    /// Peak of its process's memory in RAM, in bytes.
    pub fn peak_memory(&self) -> anyhow::Result<u64> {
        let child = self.child.as_ref().context("the node does not run")?;
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = peak.and_then(|peak| peak.trim().strip_suffix(" kB")).context("VmHWM in kB")?;
        Ok(kib.parse::<u64>()? * 1024)
    }

    /// SIGSTOP: pauses the process; its connections stay open.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        self.signal("STOP")?;
        self.paused = true;
        let begun = Instant::now();
        while !self.stands_still()? && begun.elapsed() < STOPS_WITHIN {
            std::thread::yield_now();
        }
        Ok(())
    }

    /// Whether every thread is stopped. The signal reaches one of them, which stops the others: on
    /// a busy machine they go on for a while, and answer.
    fn stands_still(&self) -> anyhow::Result<bool> {
        let pid = self.child.as_ref().context("it does not run")?.id();
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            // One that has ended meanwhile has none.
            let Ok(stat) = std::fs::read_to_string(thread?.path().join("stat")) else { continue };
            let state = stat.rsplit(") ").next().and_then(|rest| rest.chars().next());
            if state != Some('T') {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// SIGHUP, as when a terminal is closed.
    pub fn hang_up(&mut self) -> anyhow::Result<()> {
        self.signal("HUP")
    }

    /// SIGCONT: resumes it.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.signal("CONT")?;
        self.paused = false;
        Ok(())
    }

    fn signal(&self, name: &str) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("the node does not run")?;
        let sent = Command::new("kill").args(["-s", name, &child.id().to_string()]).status()?;
        if !sent.success() {
            bail!("cannot send SIG{name} to node {}", self.id);
        }
        Ok(())
    }

    /// SIGKILL.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut child = self.child.take().context("the node does not run")?;
        child.kill()?;
        child.wait()?;
        self.paused = false;
        Ok(())
    }

    /// SIGTERM, and waits until the process ends.
    pub fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal("TERM")?;
        let mut child = self.child.take().context("the node does not run")?;
        Ok(child.wait()?)
    }

    /// Its exit status, if it ended by itself since the last call.
    pub fn died(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
            self.paused = false;
        }
        Ok(status)
    }

    /// SIGTERM, and waits for the end without blocking a thread.
    pub async fn end(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal("TERM")?;
        self.ended().await
    }

    /// Kills it, if it was started.
    pub fn abandon(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() { self.kill() } else { Ok(()) }
    }

    /// Fails unless it answers.
    pub async fn ready(&self) -> anyhow::Result<()> {
        let mut client = MetadataServiceClient::new(self.channel()?);
        client.get_metadata(v1::GetMetadataRequest::default()).await?;
        Ok(())
    }

    /// Waits until the process ends by itself.
    pub async fn ended(&mut self) -> anyhow::Result<ExitStatus> {
        let mut status = None;
        let outcome = super::wait_until("the process has ended", async || {
            status = self.died()?;
            status.map(drop).context("it runs")
        });
        let outcome = outcome.await;
        if outcome.is_err() {
            self.kill()?;
        }
        outcome?;
        status.context("was waited for")
    }

    /// Its own disk, if it has one.
    pub fn disk(&self) -> anyhow::Result<&Disk> {
        self.place.disk.as_ref().context("nodes on loopback have no disks of their own")
    }

    /// The machine loses power: the process is gone, and unsynced data with it.
    pub fn lose_power(&mut self) -> anyhow::Result<()> {
        // The process stands still first. While a file system shuts down, ext4 says of a sync that
        // it succeeded though the data is gone, and nobody may hear of that.
        self.pause()?;
        self.disk()?.lose_power()?;
        self.kill()
    }

    /// The machine has power again.
    pub fn regain_power(&mut self) -> anyhow::Result<()> {
        self.disk()?.regain_power()?;
        self.start()
    }

    /// Replaces its disk by an empty one.
    pub fn lose_disk(&self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(self.data_dir())?;
        self.format()
    }

    /// A new connection to it.
    pub fn channel(&self) -> anyhow::Result<Channel> {
        channel(&self.address())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.child.is_some() {
            // It may have ended by itself, and a drop cannot report errors.
            let _ended = self.kill();
        }
    }
}
