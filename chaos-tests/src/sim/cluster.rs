//! The nodes of a simulation: their processes, disks and places on the network.
//!
//! Not its job: which faults they have (`faults`).

pub(super) mod control;
mod mortal;
pub(super) mod pause;

use super::bucket::{self, Bucket};
use super::churn::Members;
use super::network::{self, KAFKA_PORT, Links, Resolver, SimNetwork};
use super::plan::Timeouts;
use super::{os, trace};
use crate::certificates;
use crate::sim::cluster::pause::Paused;
use anyhow::{Context as _, anyhow};
use mortal::Mortal;
use ottla_client::HostPort;
use ottla_commitlog::vfs::{SimVfs, Vfs as _, create_dir_durably};
use ottla_host::delay_work;
use ottla_metadata::records::{FeatureLevel, FeatureLevels};
use ottla_metadata::{LogLimits, MemoryDatabases};
use ottla_node::config::NodeConfig;
use ottla_node::{Host, run_on};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use turmoil::Sim;

/// Ports of every node, each of which has a host of its own.
pub(super) const GRPC_PORT: u16 = 7401;
const HTTP_PORT: u16 = 7501;
pub(super) const REST_PORT: u16 = 7601;

/// The port of the clients' host to which nodes may push jobs.
pub(super) const RECEIVER_PORT: u16 = 8080;

/// The directory of the TLS files: the working directory, by a path that is the same in each run.
pub(super) const TLS_DIR: &str = "/proc/self/cwd";

/// How long hosts run before messages are delivered. Half of the cost of a simulation is that
/// of ticks, and messages take about as long anyway.
pub(super) const TICK: Duration = Duration::from_millis(2);

/// How long messages take without a fault. Two thirds arrive at the next tick, the others one
/// or more later, in any order: turmoil draws from an exponential distribution whose mean is a
/// fifth of the whole milliseconds between the two.
pub(super) const LATENCY: (Duration, Duration) =
    (Duration::from_micros(100), Duration::from_millis(11));

/// Segments and new connections that wait at a host. All that gathers while it is cut off must
/// fit, or the simulation panics.
const TCP_CAPACITY: usize = 65_536;

/// How long disks take, in microseconds: mostly no more than a fast one, and now and then like
/// a busy one.
const DISK_US: (u64, u64) = (0, 2_000);
pub(super) const BUSY_DISK_US: (u64, u64) = (10_000, 100_000);

/// One call in so many finds the disk busy.
const BUSY_ONE_IN: u64 = 5;

/// Small limits, so that snapshots of the metadata are taken, and its log is truncated,
/// several times in a run.
const METADATA_LOG: LogLimits = LogLimits { snapshot_every: 20, kept: 10, ..LogLimits::DEFAULT };

/// Simulated time, beyond the limits of any run.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

/// The host that most clients run on.
pub(super) const CLIENT: &str = "client";

/// Most nodes: placement and quorum behave as with five.
pub(super) const MOST_NODES: u64 = 5;

/// Each further cluster has node ids that are this much higher, and as many voters as the first.
pub(super) const SECOND_CLUSTER: u64 = 10;

pub(super) struct Cluster {
    pub(super) sim: Sim<'static>,
    pub(super) nodes: BTreeMap<u64, Node>,
    /// Most microseconds that a call to a busy disk takes.
    pub(super) busy_us: Arc<AtomicU64>,
    /// By the time at which a host was added: how long its disk takes, and when it recovers.
    pub(super) disk_delays: Rc<RefCell<BTreeMap<Duration, (Duration, Duration)>>>,
    /// A host whose messages are cut in one direction.
    pub(super) one_way: Option<OneWay>,
    /// The node whose connections break, and after how many ticks each time.
    pub(super) resets: Option<(u64, u64)>,
    pub(super) paused: Option<Paused>,
    pub(super) members: Arc<Mutex<Members>>,
    pub(super) mortal: Option<Mortal>,
    pub(super) control: control::Control,
    pub(super) voters: u64,
    /// A node whose files were damaged.
    pub(super) damaged: Option<u64>,
    /// The newest feature level that a node supports when it starts.
    pub(super) max_level: Rc<Cell<FeatureLevel>>,
    /// How long the client may run after the last planned fault.
    pub(super) client_timeout: Duration,
    timeouts: Timeouts,
    pub(super) bucket: Option<Bucket>,
    options: Vec<(&'static str, String)>,
    ticks: u64,
    /// The directory of their files, which is removed with this.
    _dir: TempDir,
}

/// A host with one direction that is cut while the other works.
pub(super) struct OneWay {
    pub(super) host: IpAddr,
    /// Whether the messages that it sends are held, or those that it receives.
    pub(super) outwards: bool,
}

pub(super) struct Node {
    pub(super) disk: Disk,
    /// When it was added to the simulation.
    pub(super) added: Duration,
    pub(super) running: bool,
    /// Whether it may end by itself, because of its disk.
    pub(super) may_end: bool,
    /// Why its process last ended by itself.
    pub(super) exit_reason: String,
    /// Of its process.
    pub(super) runtime: Arc<Mutex<Option<Handle>>>,
    /// Asks its process to stop.
    stop: Arc<Mutex<CancellationToken>>,
    ended: Arc<Mutex<Option<String>>>,
}

/// What a node keeps while its process is gone.
#[derive(Clone)]
pub(super) struct Disk {
    pub(super) files: SimVfs,
    databases: MemoryDatabases,
}

impl Disk {
    /// Loses unsynced data, and closes all files.
    fn crash(&self, seed: u64) {
        self.files.crash(seed);
        self.databases.crash(seed);
    }

    /// Closes all files, as when their process is gone.
    fn close_all(&self) {
        self.files.close_all();
        self.databases.close_all();
    }
}

pub(super) fn name(node: u64) -> String {
    format!("node-{node}")
}

/// The addresses of the nodes.
pub(super) fn bootstrap(nodes: u64) -> Vec<HostPort> {
    (1..=nodes).map(|id| HostPort::new(name(id), GRPC_PORT)).collect()
}

/// The addresses of their Kafka ports.
pub(super) fn kafka_bootstrap(nodes: u64) -> Vec<String> {
    (1..=nodes).map(|id| format!("{}:{KAFKA_PORT}", name(id))).collect()
}

/// Delivers messages from a host (or to it), although the links are held.
fn pass_on(sim: &Sim<'static>, host: IpAddr, from: bool) {
    sim.links(|links| {
        for sent in links.flatten() {
            let (source, target) = sent.pair();
            if host == if from { source.ip() } else { target.ip() } {
                sent.deliver();
            }
        }
    });
}

/// The simulated network, without hosts.
fn network(seed: u64) -> Sim<'static> {
    turmoil::Builder::new()
        .simulation_duration(LONGEST)
        .tick_duration(TICK)
        .min_message_latency(LATENCY.0)
        .max_message_latency(LATENCY.1)
        .tcp_capacity(TCP_CAPACITY)
        .rng_seed(seed)
        .enable_random_order()
        .build()
}

fn config(
    node: u64,
    nodes: u64,
    timeouts: Timeouts,
    extra: &[(&'static str, String)],
) -> anyhow::Result<NodeConfig> {
    let base = node - node % SECOND_CLUSTER;
    let cluster_id = if base == 0 { "simulation".to_owned() } else { format!("simulation-{base}") };
    let voters: Vec<_> =
        (base + 1..=base + nodes).map(|id| format!("{id}={}:{GRPC_PORT}", name(id))).collect();
    let options = [
        ("node_id", node.to_string()),
        ("cluster_id", cluster_id),
        // In the working directory of this process, by a path that is the same in each run.
        ("data_dir", format!("/proc/self/cwd/{}", name(node))),
        ("rack", super::shared::rack(node)),
        ("allow_unauthenticated", "true".to_owned()),
        ("listen", format!("0.0.0.0:{GRPC_PORT}")),
        ("http_listen", format!("0.0.0.0:{HTTP_PORT}")),
        ("kafka_listen", format!("0.0.0.0:{KAFKA_PORT}")),
        ("rest_listen", format!("0.0.0.0:{REST_PORT}")),
        // The addresses of the simulated network.
        ("push_allow", format!("http://*:{RECEIVER_PORT},192.168.0.0/16")),
        ("advertise", format!("{}:{GRPC_PORT}", name(node))),
        ("voters", voters.join(",")),
        ("replica_lag_max_ms", timeouts.lag_ms.to_string()),
        // A seed must not depend on the machine.
        ("memory_limit_bytes", (4_u64 << 30).to_string()),
        // The throttle blocks its thread, on which simulated time would never advance.
        ("log_cleaner_bytes_per_second", "1000000000000000".to_owned()),
        // Small, so that its files take turns several times in a run.
        ("journal_bytes", "65536".to_owned()),
        // Often enough to meet every wrong clock.
        ("log_retention_check_ms", "300".to_owned()),
        // Short, so that erasure meets the faults.
        ("erasure_interval_ms", "3000".to_owned()),
        ("group_session_timeout_ms", timeouts.group_session_ms.to_string()),
    ];
    // Nodes differ, so that each run covers both ways. Inside the data directory, the volume takes part
    // in its damage and snapshots.
    let volume = node
        .is_multiple_of(2)
        .then(|| ("journal_dir", format!("/proc/self/cwd/{}/volume", name(node))));
    let frequent_points = (node % 4 >= 2).then(|| ("recovery_bytes", "65536".to_owned()));
    let options =
        options.into_iter().chain(volume).chain(frequent_points).chain(extra.iter().cloned());
    let options: Vec<_> = options.map(|(k, v)| (k.to_owned(), v)).collect();
    Ok(NodeConfig::load(None, &options)?)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        delay_work(None);
        network::resolve(Resolver::Quick);
    }
}

impl Cluster {
    pub(super) fn new(
        seed: u64,
        nodes: u64,
        timeouts: Timeouts,
        links: Links,
        bucket: Option<Bucket>,
        level: FeatureLevel,
        dir: TempDir,
    ) -> anyhow::Result<Self> {
        network::set_links(links);
        let mut options = Vec::new();
        if links.tls {
            let hosts = (1..=nodes.max(MOST_NODES)).map(name).collect();
            options.extend(certificates::create(Path::new(TLS_DIR), hosts)?);
        }
        if bucket.is_some() {
            options.extend(bucket::NODE_OPTIONS.map(|(name, value)| (name, value.to_owned())));
        }
        let mut rng = StdRng::seed_from_u64(seed);
        let busy_us = Arc::new(AtomicU64::new(BUSY_DISK_US.1));
        let most_us = Arc::clone(&busy_us);
        let disk_delays = Rc::<RefCell<BTreeMap<_, (Duration, Duration)>>>::default();
        let delays = Rc::clone(&disk_delays);
        delay_work(Some(Box::new(move || {
            if let Some((delay, until)) =
                os::current_host().and_then(|host| delays.borrow().get(&host).copied())
            {
                return delay.min(until.saturating_sub(os::now()));
            }
            let (least, most) = match rng.random_range(0..BUSY_ONE_IN) {
                0 => (BUSY_DISK_US.0, most_us.load(Relaxed)),
                _ => DISK_US,
            };
            Duration::from_micros(rng.random_range(least..=most))
        })));
        let mut this = Self {
            sim: network(seed),
            nodes: BTreeMap::new(),
            busy_us,
            disk_delays,
            one_way: None,
            resets: None,
            paused: None,
            members: Arc::default(),
            mortal: None,
            control: control::Control::default(),
            voters: nodes,
            damaged: None,
            max_level: Rc::new(level.into()),
            client_timeout: super::GIVE_UP,
            timeouts,
            options,
            bucket,
            ticks: 0,
            _dir: dir,
        };
        for node in 1..=nodes {
            this.add(node)?;
        }
        Ok(this)
    }

    /// Adds a node with a blank disk, which joins by itself.
    pub(super) fn add(&mut self, node: u64) -> anyhow::Result<()> {
        let config = config(node, self.voters, self.timeouts, &self.options)?;
        ottla_node::format(&config)?;
        let disk = Disk { files: SimVfs::new(), databases: MemoryDatabases::default() };
        create_dir_durably(&disk.files, &config.data_dir.join("partitions"))?;
        let ended = Arc::new(Mutex::new(None));
        let (runtime, stop) =
            (Arc::new(Mutex::new(None)), Arc::<Mutex<CancellationToken>>::default());
        let state = Node {
            disk: disk.clone(),
            added: self.elapsed(),
            running: true,
            may_end: false,
            exit_reason: String::new(),
            runtime: Arc::clone(&runtime),
            stop: Arc::clone(&stop),
            ended: Arc::clone(&ended),
        };
        self.nodes.insert(node, state);
        self.members.lock().there.insert(node);
        let store = self.bucket.as_ref().map(|bucket| Arc::clone(&bucket.store));
        let max_level = Rc::clone(&self.max_level);
        self.sim.host(name(node), move || {
            let host = Host {
                network: Arc::new(SimNetwork::default()),
                disk: Arc::new(disk.files.clone()),
                databases: Arc::new(disk.databases.clone()),
                metadata_log: METADATA_LOG,
                feature_levels: FeatureLevels { max: max_level.get(), ..FeatureLevels::SUPPORTED },
                object_store: store.clone().map(|store| store as _),
            };
            let (config, ended) = (config.clone(), Arc::clone(&ended));
            let (runtime, stop) = (Arc::clone(&runtime), Arc::clone(&stop));
            async move {
                *runtime.lock() = Some(Handle::current());
                let token = stop.lock().clone();
                let result = run_on(host, config, token).await;
                let why = result.err().map_or("stopped".to_owned(), |error| format!("{error:#}"));
                *ended.lock() = Some(why);
                Ok(())
            }
        });
        // `os` tells hosts apart by the time at which they were added.
        self.step().map(drop)
    }

    /// Runs a client with the nodes. The simulation ends when it does.
    pub(super) fn client(&mut self, client: impl Future<Output = turmoil::Result> + 'static) {
        self.sim.client(CLIENT, client);
    }

    /// The names of the clients' hosts.
    pub(super) fn clients(&self) -> impl Iterator<Item = String> {
        let mortal = self.mortal.as_ref().map(|_| mortal::HOST);
        [CLIENT].into_iter().chain(mortal).map(str::to_owned)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Runs one tick. True when the client has ended.
    pub(super) fn step(&mut self) -> anyhow::Result<bool> {
        self.run_commands();
        os::set_now(self.sim.elapsed());
        self.ticks += 1;
        self.change_mortal();
        if let Some(OneWay { host, outwards }) = self.one_way {
            pass_on(&self.sim, host, !outwards);
        }
        if let Some((node, every)) = self.resets
            && self.ticks.is_multiple_of(every)
        {
            network::reset(&name(node));
        }
        let over = self.sim.step().map_err(|error| anyhow!("{error}"))?;
        self.note_ends()?;
        Ok(over)
    }

    /// Fails if a node ended by itself, unless its disk fails or it is to leave.
    fn note_ends(&mut self) -> anyhow::Result<()> {
        for (id, node) in &mut self.nodes {
            let Some(why) = node.ended.lock().take() else { continue };
            trace::told(&format!("node {id} ends: {why}"));
            node.running = false;
            node.disk.close_all();
            let stopped = node.stop.lock().is_cancelled();
            let may = stopped || node.may_end || self.members.lock().leaving.contains(id);
            anyhow::ensure!(may, "node {id} ended by itself: {why}");
            node.exit_reason = why;
        }
        Ok(())
    }

    /// The process is gone, as after `kill -9`.
    pub(super) fn kill(&mut self, node: u64) {
        // The disk first: what the dying process still closes must not reach it.
        self.nodes[&node].disk.close_all();
        self.stop(node);
    }

    /// Asks the process to stop, which hands its leaderships over first.
    pub(super) fn stop_in_order(&mut self, node: u64) {
        self.go_on_if(node);
        self.nodes[&node].stop.lock().cancel();
    }

    /// The process is gone, and with it so many bytes at the end of its metadata log: its disk
    /// loses synced data.
    pub(super) fn cut_metadata_log(&mut self, node: u64, bytes: u64) -> anyhow::Result<()> {
        self.kill(node);
        let files = &self.nodes[&node].disk.files;
        let log = Path::new("/proc/self/cwd").join(name(node)).join("metadata/log");
        let last = files.list(&log)?.into_iter().filter(|file| file.ends_with(".log")).max();
        let file = files.open(&log.join(last.context("a metadata log")?))?;
        file.set_len(file.len()?.saturating_sub(bytes))?;
        Ok(())
    }

    pub(super) fn lose_power(&mut self, node: u64, seed: u64) {
        self.nodes[&node].disk.crash(seed);
        self.stop(node);
    }

    fn stop(&mut self, node: u64) {
        self.go_on_if(node);
        self.sim.crash(name(node));
        self.nodes.get_mut(&node).expect("a node that there is").running = false;
    }

    /// Starts the process, unless it runs. If it was asked to stop and still runs, it is
    /// killed first.
    pub(super) fn start(&mut self, node: u64) {
        let is_stopping = self.nodes[&node].stop.lock().is_cancelled();
        if is_stopping && self.nodes[&node].running {
            self.kill(node);
        }
        let state = self.nodes.get_mut(&node).expect("a node that there is");
        if !std::mem::replace(&mut state.running, true) {
            *state.stop.lock() = CancellationToken::new();
            self.sim.bounce(name(node));
        }
    }

    pub(super) fn run_for(&mut self, duration: Duration) -> anyhow::Result<()> {
        let until = self.elapsed() + duration;
        while self.elapsed() < until {
            anyhow::ensure!(!self.step()?, "the client ended before its time");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use turmoil::net::UdpSocket;

    /// One message in each tick, and how many arrived after a later one.
    #[test]
    fn messages_overtake_each_other_when_nothing_is_wrong() {
        const MESSAGES: u8 = 200;
        let mut sim = network(7);
        sim.client("to", async {
            let socket = UdpSocket::bind("0.0.0.0:1").await?;
            let (mut latest, mut overtaken) = (0, 0);
            for _ in 0..MESSAGES {
                let mut message = [0];
                socket.recv_from(&mut message).await?;
                overtaken += u8::from(message[0] < latest);
                latest = latest.max(message[0]);
            }
            assert!((MESSAGES / 20..MESSAGES / 2).contains(&overtaken), "{overtaken}");
            Ok(())
        });
        sim.client("from", async {
            let socket = UdpSocket::bind("0.0.0.0:1").await?;
            for message in 0..MESSAGES {
                socket.send_to(&[message], "to:1").await?;
                tokio::time::sleep(TICK).await;
            }
            Ok(())
        });
        sim.run().expect("all arrive");
    }
}
