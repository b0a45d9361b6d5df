//! Whole nodes and their clients in one process, on a simulated network, disks and clock. What
//! happens, and when, follows from a seed.
//!
//! Every line of a node and of the client is real, gRPC and Raft included. Simulated are TCP
//! and time ([turmoil](https://docs.rs/turmoil)) and the disks under the logs
//! (`commitlog::vfs::sim`), which lose unsynced data when their power fails. Markers and locks
//! of data directories are on the real disk.
//!
//! # One seed, one run
//!
//! A failing seed is only useful if it can be repeated, so a seed gives the same run to the
//! byte. What could differ from run to run, in our code or in a library, is decided by the
//! seed:
//!
//! - **Ids, back-off, partitioners, election timeouts, the order of `HashMap`s**: `os`
//!   replaces the C library's `getrandom`.
//! - **The wall clock and [`Instant`]**: `os` replaces `clock_gettime`.
//! - **The order of `select!` branches and of dropped tasks** depends on how many runtimes and
//!   tasks the process had before. So each seed has a process of its own, and in it a new
//!   thread.
//! - **The order of hosts in a tick, latencies**: turmoil has a seed.
//! - **Threads**: blocking work and the writer of the Raft log run on the simulated host
//!   (`ottla_host::blocking`). sled, which has threads and files of its own, is replaced by a
//!   double in memory.
//! - **TLS keys** are the exception: they are random, but every message has the same length in
//!   each run. A run with TLS traces lengths instead of contents.
//! - **Paths**: errors name files and are sent to clients, so each run has the same paths
//!   (`/proc/self/cwd/node-1`).
//!
//! Two runs in one process would need tokio's `rng_seed`, and with it `--cfg tokio_unstable`
//! for the whole workspace, production included. A process costs some milliseconds, and a seed
//! that ends its process is a bad seed like any other.
//!
//! # Faults
//!
//! `plan` draws them from the seed, `faults` carries them out. Those that turmoil does not
//! have:
//!
//! - **A cut in one direction** (`Mute`, `Deaf`): both directions are held, and before each
//!   tick the messages of the other one are delivered by hand. turmoil's one-way partition
//!   drops messages. A dropped message is never sent again, so a TCP connection would hang for
//!   ever instead of healing.
//! - **Connections that break**: [`SimNetwork`] has both ends of each connection and resets
//!   them.
//! - **Slow links**: in some runs every socket has a small send buffer (`send_buffer`).
//! - **Hung disks and blocked ports**: `degraded`.
//! - **A wrong wall clock**: `os` shifts it for each host.
//! - **Disks** that fail, fill up or are slow: `commitlog::vfs::sim` and
//!   `ottla_host::delay_work`. A node may end by itself when its disk fails, and is started
//!   again when the window ends. At any other time a node that ends by itself makes the run a
//!   failed one.
//! - **An object store** that is slow, throttles, loses responses or is down: `bucket`.
//! - **A paused process** (SIGSTOP): `pause`.
//! - **Roles**: a client watches which nodes lead, are in the ISR or are the controller
//!   (`view`), so that a fault can choose its target by role. What it saw may be out of date.
//! - **Operators**: a client creates, alters and deletes topics, moves partitions, and adds,
//!   drains and removes nodes meanwhile (`churn`).
//!
//! Single faults in a row rarely produce what protocols fear most, such as a node that is lost
//! just before another one learns of a decision. So a fault may also be a story of several
//! steps (`story`), or be timed by a transaction (`interruption`).

mod application;
mod bucket;
mod churn;
mod cluster;
mod degraded;
mod disasters;
mod faults;
mod indexes;
mod interruption;
mod keys;
mod load;
mod mirror;
mod network;
mod operator;
mod os;
mod plan;
mod queues;
mod reader;
mod scenarios;
mod scene;
mod schemas;
mod send_buffer;
mod shared;
mod storage;
mod story;
mod trace;
mod upgrade;
mod view;
mod writer;
mod year;

pub use crate::kafka_workload::Phase;
pub use interruption::{Coordinator, Interruption, Outage};
pub use network::{Resolver, SimNetwork};
pub use plan::{Extras, Fault, Target, Window, plan};
pub use scenarios::{SCENARIOS, Scenario};
pub use shared::PARTITIONS;
pub use story::{Op, Sign, Step, Story, Who};
pub use trace::{Fingerprint, Lines};

use crate::checker::{Verdict, check};
use crate::history::Entry;

use anyhow::bail;
use cluster::Cluster;
use faults::Stage;
use network::Links;
use nix::sys::resource::{UsageWho, getrusage};
use ottla_metadata::records::FeatureLevel;
use parking_lot::Mutex;
use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use view::View;

/// Simulated time after which a run is given up: many times what any recovery takes.
const GIVE_UP: Duration = Duration::from_secs(300);

/// CPU time after which a run fails, because something may loop forever at one moment of simulated
/// time. The longest runs of `--degraded` need a fifth of it.
const STUCK_AFTER: Duration = Duration::from_mins(10);

/// How often the limits are checked.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Options of a simulation, beside its seed.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Nodes at the beginning, each a voter; `None`: three to five, drawn from the seed.
    pub nodes: Option<u64>,
    /// Windows of the plan, each of some seconds.
    pub windows: usize,
    /// A scenario instead of a drawn plan. Operators then only do what it says.
    pub scenario: Option<&'static Scenario>,
    /// Two clusters with that many nodes each, of which the second mirrors the first.
    pub mirror: bool,
    /// Work queues in combination with other features, on five nodes by default.
    pub queues: bool,
    /// Conditional appends and reads by key, on three or five nodes by default.
    pub keys: bool,
    /// Reads and deletions that depend on indexes, whose files are damaged.
    pub indexes: bool,
    /// Lasting faults of disks and links, with the liveness oracles.
    pub degraded: bool,
    /// Losses of whole clusters: with `mirror`, followed by failbacks, and otherwise by restores.
    pub disasters: bool,
    /// One cluster that lives through a year. Each window is one incident or operation.
    pub year: bool,
    /// Tiered topics, which otherwise a quarter of the seeds have.
    pub tiered: bool,
    /// The initial feature level. A cluster at an older one is upgraded between two faults.
    pub level: FeatureLevel,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: None,
            windows: 6,
            scenario: None,
            mirror: false,
            queues: false,
            keys: false,
            indexes: false,
            degraded: false,
            disasters: false,
            year: false,
            tiered: false,
            level: FeatureLevel::NEWEST,
        }
    }
}

/// The result of one seed.
#[derive(Debug)]
pub struct Run {
    pub seed: u64,
    /// How many nodes there were at the beginning.
    pub nodes: u64,
    /// The faults.
    pub plan: Vec<Window>,
    /// Simulated time.
    pub simulated: Duration,
    /// Real time.
    pub took: Duration,
    /// What clients did and saw, and the faults.
    pub history: Vec<Entry>,
    /// What clients did, in a few words.
    pub summary: String,
    /// The checker's verdict.
    pub verdict: Verdict,
    /// A hash of everything that happened, which is the same for the same seed.
    pub fingerprint: Fingerprint,
    /// Why it was not completed: a node that ended, a panic, no progress.
    pub trouble: Option<String>,
}

impl Run {
    /// Whether nothing was wrong.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.verdict.good && self.trouble.is_none()
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {} nodes, {}; {:.1} s in {:.1} s; {}",
            self.seed,
            self.nodes,
            self.summary,
            self.simulated.as_secs_f64(),
            self.took.as_secs_f64(),
            self.fingerprint,
        )?;
        if self.is_good() {
            return Ok(());
        }
        for window in &self.plan {
            write!(f, "\n  {window}")?;
        }
        if let Some(trouble) = &self.trouble {
            write!(f, "\n  {trouble}")?;
        }
        write!(f, "\n{}", self.verdict)
    }
}

thread_local! {
    /// Panics on this thread, on which a whole simulation runs. A panic in a task only ends
    /// that task.
    static PANICS: Cell<u64> = const { Cell::new(0) };
}

fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            before(panic);
        }));
    });
}

/// Runs one seed to its end, on a thread of its own. `lines` gets what happens.
///
/// To be called once in a process: tokio counts the runtimes and tasks of a process, and draws
/// and orders by these counts. `ottla-chaos sim` starts a process for each seed.
///
/// # Errors
/// What kept the simulation from starting, such as no temporary directory. What goes wrong
/// inside is in the [`Run`].
pub fn run(seed: u64, options: Options, lines: Option<Lines>) -> anyhow::Result<Run> {
    count_panics();
    ottla_host::enable_invariant_checks();
    let started = Instant::now();
    // Created on this thread, as its name is drawn at random. It becomes the working
    // directory, because errors name files and are sent to clients: paths must not contain the
    // drawn name.
    let dir = in_memory()?;
    let _inside = WorkingIn::enter(dir.path())?;
    let (done, ended) = mpsc::channel();
    thread::Builder::new().name(format!("seed {seed}")).spawn(move || {
        os::simulate(seed);
        trace::begin(lines);
        let _logs = trace::logs();
        let run = match options {
            Options { disasters: true, .. } => disasters::simulate(seed, options, dir),
            Options { year: true, .. } => year::simulate(seed, options, dir),
            Options { mirror: true, .. } => mirror::simulate(seed, options, dir),
            Options { queues: true, .. } => queues::simulate(seed, options, dir),
            Options { keys: true, .. } => keys::simulate(seed, options, dir),
            Options { indexes: true, .. } => indexes::simulate(seed, options, dir),
            _ => simulate(seed, options, dir),
        };
        // The receiver may have given up.
        let _ = done.send(run.map(|run| Run { fingerprint: trace::end(), ..run }));
    })?;
    loop {
        match ended.recv_timeout(LOOK_EVERY) {
            Ok(run) => return Ok(Run { took: started.elapsed(), ..run? }),
            Err(RecvTimeoutError::Disconnected) => bail!("the simulation of seed {seed} panicked"),
            Err(RecvTimeoutError::Timeout) => {
                let used = getrusage(UsageWho::RUSAGE_SELF)?.user_time().tv_sec();
                let is_stuck = used.unsigned_abs() >= STUCK_AFTER.as_secs();
                anyhow::ensure!(!is_stuck, "seed {seed} has not ended in {STUCK_AFTER:?}");
            }
        }
    }
}

/// A directory in memory, if the system has one: formatting a node really syncs files there.
fn in_memory() -> std::io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix("ottla-sim-");
    builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir())
}

/// Changes the working directory, until it is dropped.
struct WorkingIn {
    before: PathBuf,
}

impl WorkingIn {
    fn enter(dir: &Path) -> std::io::Result<Self> {
        let before = std::env::current_dir()?;
        std::env::set_current_dir(dir)?;
        Ok(Self { before })
    }
}

impl Drop for WorkingIn {
    fn drop(&mut self) {
        // The old directory may be gone; then it does not matter.
        let _ = std::env::set_current_dir(&self.before);
    }
}

fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let drawn = || options.nodes.unwrap_or_else(|| plan::nodes(seed));
    let nodes = options.scenario.map_or_else(drawn, |scenario| scenario.nodes);
    let (mut plan, lag_ms) = match options.scenario {
        Some(scenario) => (scenario.plan(), scenario.lag_ms),
        None if options.degraded => {
            (plan::degradations(seed, nodes, PARTITIONS, options.windows), plan::DEFAULT_LAG_MS)
        }
        None => (plan(seed, nodes, PARTITIONS, options.windows), plan::lag_ms(seed)),
    };
    let name = format!("simulation of seed {seed}");
    let extras = options.scenario.map_or_else(|| Extras::of(seed), |scenario| scenario.extras);
    let extras =
        Extras { is_tiered: extras.is_tiered || options.tiered, ..extras }.at(options.level);
    let links = match options.scenario {
        Some(_) => Links { delays_close: true, ..Links::PLAIN },
        None => plan::links(seed),
    };
    if extras.kafka_clients {
        plan::add_interruptions(seed, &mut plan);
    }
    if options.level < FeatureLevel::NEWEST {
        plan::add_upgrade(seed, &mut plan);
    }
    let is_random = options.scenario.is_none() && !options.degraded;
    if is_random && options.level >= FeatureLevel::SAFE_RECOVERY {
        plan::add_damage(seed, &mut plan, None, 1);
    }
    trace::told(&format!("{extras:?}, {links:?}"));
    let (handle, load) =
        load::load(name, nodes, plan::group_partitions(seed), extras, links, &plan);
    let bucket = extras.is_tiered.then(|| bucket::Bucket::new(seed));
    let timeouts = plan::Timeouts::new(lag_ms, &plan);
    let mut cluster = Cluster::new(seed, nodes, timeouts, links, bucket, options.level, dir)?;
    let view = Arc::new(Mutex::new(View::default()));
    let seen = Arc::clone(&view);
    let (desk, asked) = operator::desk();
    let (members, over) = (Arc::clone(&cluster.members), handle.over());
    cluster.client(async move {
        let client = shared::connect(&cluster::bootstrap(nodes)).await?;
        load.create_topics(&client).await?;
        let churn = async {
            if options.scenario.is_none() {
                churn::churn(client.clone(), seed, &members, over).await;
            }
        };
        let watch = view::watch(client.clone(), seen);
        let operator = operator::operator(client.clone(), asked);
        tokio::select! {
            biased;
            () = load.run(&client) => Ok(()),
            ((), (), ()) = async { tokio::join!(watch, churn, operator) } => {
                Err("nobody watches".into())
            }
        }
    });
    let resolver = if is_random { plan::resolver(seed) } else { Resolver::Quick };
    complete(seed, cluster, &Stage { view: &view, handle: &handle, desk: &desk }, plan, resolver)
}

/// Runs the faults, waits for the cluster's client to end, and checks the history.
fn complete(
    seed: u64,
    mut cluster: Cluster,
    stage: &Stage<'_>,
    plan: Vec<Window>,
    resolver: Resolver,
) -> anyhow::Result<Run> {
    let (nodes, handle) = (cluster.voters, stage.handle);
    let driven = AssertUnwindSafe(|| drive(&mut cluster, stage, &plan, resolver));
    let mut trouble = match catch_unwind(driven) {
        Ok(driven) => driven.err().map(|error| format!("{error:#}")),
        Err(_) => Some("the simulation panicked".to_owned()),
    };
    let simulated = cluster.elapsed();
    let downloads = cluster.bucket.as_ref().map(|bucket| bucket.store.record_reads());
    drop(cluster);
    if PANICS.get() > 0 {
        trouble.get_or_insert_with(|| "a task panicked".to_owned());
    }
    let unread = || (downloads == Some(0)).then(|| "nothing was read from the bucket".to_owned());
    let (history, trouble) =
        (handle.history(), trouble.or_else(|| handle.failed()).or_else(unread));
    let verdict = check(&history)?;
    let (took, fingerprint) = (Duration::ZERO, Fingerprint::default());
    let downloads = downloads.map(|count| format!(", {count} reads from the bucket"));
    let summary = format!("{}{}", verdict.total, downloads.unwrap_or_default());
    Ok(Run { seed, nodes, plan, simulated, took, history, summary, verdict, fingerprint, trouble })
}

fn drive(
    cluster: &mut Cluster,
    stage: &Stage<'_>,
    plan: &[Window],
    resolver: Resolver,
) -> anyhow::Result<()> {
    let handle = stage.handle;
    while !handle.has_begun() {
        anyhow::ensure!(!cluster.step()?, "the clients ended before they began");
        anyhow::ensure!(cluster.elapsed() < GIVE_UP, "no topic after {GIVE_UP:?}");
    }
    if let Some(mortal) = handle.mortal() {
        cluster.add_mortal(mortal)?;
    }
    network::resolve(resolver);
    for window in plan {
        let told = (window.fault != Fault::Calm).then(|| {
            let (name, detail) = (window.fault.name(), format!("{:?}", window.fault));
            handle.recorder().fault(cluster.elapsed(), name, &detail)
        });
        cluster.bucket.iter().for_each(bucket::Bucket::draw_faults);
        let undo = cluster.begin(&window.fault, stage)?;
        cluster.run_for(window.lasts)?;
        trace::told("ends");
        undo.into_iter().for_each(|undo| cluster.end(undo));
        if let Some(told) = told {
            handle.recorder().fault_end(cluster.elapsed(), told);
        }
    }
    network::resolve(Resolver::Quick);
    cluster.bucket.iter().for_each(bucket::Bucket::heal);
    handle.end();
    cluster.spare_mortal();
    let timeout = cluster.client_timeout;
    let deadline = cluster.elapsed() + timeout;
    while !cluster.step()? {
        anyhow::ensure!(cluster.elapsed() < deadline, "not healed after {timeout:?}");
    }
    if handle.failed().is_some() { Ok(()) } else { cluster.audit_storage() }
}
