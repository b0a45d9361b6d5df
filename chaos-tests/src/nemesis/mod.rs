//! Clusters of real processes with faults for minutes, drawn from a seed, while clients write
//! and read. After the last fault everything must work again; then everything is read and
//! judged.
//!
//! Records acknowledged with acks=all must all be there. Those with less may be lost, but
//! there must never be two values at one offset, duplicates, invented values or skips. What is
//! written in transactions must all be there or nothing of it. Each job of a queue must end once.
//! Kafka clients run too. If the seed is odd, all clients use TLS, a password and ACLs. A node that
//! ends by itself is a failure.
//!
//! A seed repeats the faults and their order. It does not repeat a run: processes, disks and
//! networks take the time they take.

mod access;
mod hurt;
mod keys;
mod load;
mod mortal;
mod operators;
mod plan;
mod roles;
mod say;

pub use crate::key_workload::KeyHistory;
pub use plan::{Fault, Means, Who, Window, windows};

use crate::certificates;
use crate::checker::{self, Verdict};
use crate::crew::{self, Crew};
use crate::history::Recorder;
use crate::kafka_workload::{self, Environment, KafkaWorkload};
use crate::key_workload::KeyWorkload;
use crate::liveness::{Degradation, Monitor};
use crate::members::{Habits, Members, Witness};
use crate::process::world::{World, address};
use crate::process::{Cluster, KAFKA_LISTEN, Node, binary};
use crate::transfers::{self, Bank};
use access::Connector;
use anyhow::Context as _;
use futures::future::try_join_all;
use hurt::Hand;
pub use load::Histories;
use load::{HEALED_WITHIN, KEPT, Load, PARTITIONS};
use mortal::mortal;
use operators::Operators;
use ottla_client::{Client, ClientOptions, HostPort};
use ottla_host::{Network, Tcp};
use rand::SeedableRng;
use rand::rngs::StdRng;
use say::Say;
use std::fs::File;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How often ended commands and nodes are looked for.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Members that leave the group properly. One more dies instead (`mortal`).
const WELL_MANNERED: usize = 2;

/// Members stay for several sessions, so that most rebalances are over before the next one.
const HABITS: Habits = Habits {
    topics: &KEPT,
    partitions: PARTITIONS,
    stays: Duration::from_secs(25),
    away: Duration::from_secs(3),
};

/// Clients that move money.
const TELLERS: usize = 3;

/// Clients that take jobs from a queue.
const WORKERS: usize = 3;

/// Bytes a second from a node to the clients during the Kafka clients' final read, so that large
/// responses fill the node's sockets.
const SLOW_LINK: u64 = 2 << 20;

/// Short windows between two lasting faults.
const WINDOWS_PER_DEGRADATION: usize = 15;

/// What is to be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Nodes at the beginning.
    pub nodes: u64,
    /// How long there are faults.
    pub lasts: Duration,
    /// The seed of the plan.
    pub seed: u64,
    /// With hosts and disks of their own, or on loopback.
    pub means: Means,
    /// Whether all topics are tiered. The nodes find their bucket in `OTTLA_REMOTE_*`.
    pub is_tiered: bool,
    /// Whether there are only lasting faults.
    pub is_degraded: bool,
    /// Whether conditional appends and reads by key run too.
    pub has_keys: bool,
}

/// What came of it.
#[derive(Debug)]
pub struct Report {
    /// The verdict on topics with acks=all.
    pub strict: Verdict,
    /// The verdict on the other topics.
    pub weak: Verdict,
    /// The histories that were judged.
    pub histories: Histories,
    /// The history of the key workload, if it ran to its end.
    pub keys: Option<KeyHistory>,
    /// What did not work again after the last fault, and nodes that ended by themselves.
    pub failures: Vec<String>,
    /// The directory with logs and data, if it was kept.
    pub kept: Option<PathBuf>,
}

impl Report {
    /// Whether nothing was wrong.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.strict.good && self.weak.good && self.failures.is_empty()
    }
}

/// Starts a cluster, runs the faults, lets it recover, and judges.
///
/// # Errors
/// The cluster did not start, or a fault could neither be carried out nor refused.
pub fn run(options: Options) -> anyhow::Result<Report> {
    binary()?;
    match options.means {
        Means::World => {
            let world = World::new(options.seed)?;
            world.run(|| in_place(options, Some(Arc::clone(&world))))
        }
        Means::Processes => {
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            runtime.worker_threads(2).enable_all().build()?.block_on(in_place(options, None))
        }
    }
}

async fn in_place(options: Options, world: Option<Arc<World>>) -> anyhow::Result<Report> {
    let say = Say::from_now();
    let tls_dir = (options.seed % 2 == 1).then(tempfile::tempdir).transpose()?;
    let tls_dir = tls_dir.as_ref().map(tempfile::TempDir::path);
    let config = node_config(options.nodes, tls_dir)?;
    let cluster = Cluster::launch(world.as_ref(), options.nodes, &config)?;
    say.line(&format!("{} nodes in {}", options.nodes, cluster.dir().display()));
    let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    let connector =
        Connector { bootstrap: bootstrap.clone(), tls_dir: tls_dir.map(Path::to_owned) };
    connector.grant().await?;
    cluster.wait_healthy().await?;
    let histories = Histories::new(options.seed);
    let client = Client::connect(&bootstrap, ClientOptions::default()).await?;
    if options.is_tiered {
        crate::tiering::enable(&client).await?;
    }
    let load = Load::start(connector.clone(), options.nodes, histories.clone(), say).await?;
    let members = members(&connector, &histories, say).await?;
    let bank = bank(&connector).await?;
    let crew = crew(&connector).await?;
    for (topic, partitions) in kafka_workload::TOPICS {
        load::create(&client, topic, partitions).await?;
    }
    let kafka = KafkaWorkload::start(kafka_environment(&cluster, tls_dir, say).await?);
    let (monitor, environment) =
        (Monitor::default(), kafka_environment(&cluster, tls_dir, say).await?);
    let channels = cluster.members().map(Node::channel).collect::<Result<_, _>>()?;
    let _probes = monitor.start(&connector.connect().await?, environment, channels).await?;
    let keys = match options.has_keys {
        true => {
            Some((Box::pin(keys::start(&connector, &cluster)).await?, connector.connect().await?))
        }
        false => None,
    };
    let mut rng = StdRng::seed_from_u64(options.seed);
    let operators = Operators::new(options.nodes + 1, StdRng::from_rng(&mut rng));
    let observer = client.clone();
    let hand = Hand::new(cluster, world, client, kafka.progress(), rng);
    let mut nemesis = Nemesis { say, hand, operators, monitor, histories, failures: Vec::new() };
    tokio::select! {
        hurt = nemesis.hurt(options, &load) => hurt?,
        // Stop in order, so that nothing is left behind.
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            anyhow::bail!("interrupted");
        }
    }
    // Then the final reads need the bucket.
    let evicted = crate::tiering::until_evicted(&observer, KEPT[0], PARTITIONS);
    let unevicted =
        options.is_tiered && tokio::time::timeout(HEALED_WITHIN, evicted).await.is_err();
    let mut report = nemesis.heal(load, members, (bank, crew, kafka), keys).await?;
    report
        .failures
        .extend(unevicted.then(|| "no records were evicted during the faults".to_owned()));
    Ok(report)
}

/// Additional lines of every node's configuration. Creates the certificates that they name.
fn node_config(nodes: u64, tls_dir: Option<&Path>) -> anyhow::Result<String> {
    let mut config = KAFKA_LISTEN.to_owned();
    if let Some(dir) = tls_dir {
        config += "access_control = \"on\"\n";
        // One more node may join.
        let hosts = (1..=nodes + 1).map(address).chain([Ipv4Addr::LOCALHOST]);
        for (option, value) in certificates::create(dir, hosts.map(|ip| ip.to_string()).collect())?
        {
            config += &format!("{option} = {value:?}\n");
        }
    }
    Ok(config)
}

/// Kafka clients log to a file beside the nodes' directories.
async fn kafka_environment(
    cluster: &Cluster,
    tls_dir: Option<&Path>,
    say: Say,
) -> anyhow::Result<Environment> {
    let mut network: Arc<dyn Network> = Arc::new(Tcp::default());
    if let Some(dir) = tls_dir {
        network = certificates::secure(dir, network).await?;
    }
    let file =
        File::options().create(true).append(true).open(cluster.dir().join("kafka-clients.log"))?;
    let log = Box::new(move |line: &str| {
        let line = format!("{:8.3} {line}\n", say.elapsed().as_secs_f64());
        // A lost line does not change the verdict.
        let _ = (&file).write_all(line.as_bytes());
    });
    let bootstrap = cluster.nodes().iter().map(Node::kafka_address).collect();
    let (clock_jumps, delays_close, holds_requests) = (false, false, false);
    let login = tls_dir.map(|_| (access::USER, access::PASSWORD));
    Ok(Environment { network, bootstrap, login, clock_jumps, delays_close, holds_requests, log })
}

async fn members(
    connector: &Connector,
    histories: &Histories,
    say: Say,
) -> anyhow::Result<Members> {
    let client = || connector.connect();
    let witness = Witness {
        recorder: histories.strict.clone(),
        now: Arc::new(move || say.elapsed()),
        tell: Arc::new(move |text| say.line(text)),
    };
    let mut members = Members::new(client().await?, HABITS, witness);
    for _ in 0..WELL_MANNERED {
        members.join(client().await?);
    }
    members.spawn(mortal(members.member(), connector.clone(), HABITS));
    Ok(members)
}

async fn bank(connector: &Connector) -> anyhow::Result<Bank> {
    let client = || connector.connect();
    load::create(&client().await?, transfers::TOPIC, transfers::ACCOUNTS).await?;
    let tellers = try_join_all((0..TELLERS).map(|_| client())).await?;
    Bank::open(client().await?, tellers).await
}

async fn crew(connector: &Connector) -> anyhow::Result<Crew> {
    let client = || connector.connect();
    load::create(&client().await?, crew::TOPIC, crew::PARTITIONS).await?;
    load::create(&client().await?, crew::DEAD_LETTERS, 1).await?;
    let workers = try_join_all((0..WORKERS).map(|_| client())).await?;
    Crew::open(client().await?, workers).await
}

struct Nemesis {
    say: Say,
    hand: Hand,
    operators: Operators,
    monitor: Monitor,
    histories: Histories,
    failures: Vec<String>,
}

impl Nemesis {
    async fn hurt(&mut self, options: Options, load: &Load) -> anyhow::Result<()> {
        let until = Instant::now() + options.lasts;
        let mut degradations = plan::degradations(options.seed, PARTITIONS);
        for (count, window) in (1..).zip(windows(options.seed, options.means, PARTITIONS)) {
            if Instant::now() >= until {
                break;
            }
            let is_due = options.means == Means::World && count % WINDOWS_PER_DEGRADATION == 0;
            if (options.is_degraded || is_due && self.operators.is_idle())
                && let Some((fault, who)) = degradations.next()
            {
                load.set_light(fault.slows_commits());
                self.degrade(fault, who).await;
                load.set_light(false);
                continue;
            }
            let mut begun = Vec::new();
            for &fault in &window.faults {
                begun.extend(self.begin(fault).await);
            }
            if window.faults.is_empty() {
                self.say.line("calm");
            }
            // Some faults take a while to begin; the window starts after that.
            let ends = Instant::now() + window.lasts;
            while Instant::now() < ends {
                tokio::time::sleep(LOOK_AGAIN).await;
                self.operators.look(&mut self.hand, &self.say).await?;
                self.look_for_the_dead()?;
            }
            self.hand.end()?;
            for id in begun {
                self.histories.strict.fault_end(self.say.elapsed(), id);
            }
        }
        Ok(())
    }

    async fn degrade(&mut self, fault: Degradation, who: Who) {
        let detail = format!("{fault:?}({who:?})");
        self.say.line(&detail);
        let id = self.histories.strict.fault(self.say.elapsed(), "degraded", &detail);
        let verdict =
            self.hand.degrade(fault, who, &self.monitor).await.map_err(|it| format!("{it:#}"));
        self.say.line(&format!("  longest stall: {verdict:.1?}"));
        self.failures.extend(verdict.err());
        self.histories.strict.fault_end(self.say.elapsed(), id);
    }

    /// Begins a fault, if that is possible, and returns its number in the history.
    async fn begin(&mut self, fault: Fault) -> Option<u64> {
        self.say.line(&fault.to_string());
        let done = if Operators::does(fault) {
            self.operators.begin(fault, &mut self.hand)
        } else {
            self.hand.begin(fault).await
        };
        match done {
            Ok(to) => {
                self.say.line(&format!("  {to}"));
                Some(self.histories.strict.fault(self.say.elapsed(), fault.name(), &to))
            }
            Err(why) => {
                self.say.line(&format!("  not now: {why:#}"));
                None
            }
        }
    }

    /// Restarts nodes that ended by themselves, as an init system would, and reports them in
    /// the end: no fault of a run is a reason to end.
    fn look_for_the_dead(&mut self) -> anyhow::Result<()> {
        for what in self.hand.restart_the_dead(|node| self.operators.removes(node))? {
            self.say.line(&what);
            self.failures.push(what);
        }
        Ok(())
    }

    /// Waits until everything works, reads everything, and judges.
    async fn heal(
        mut self,
        mut load: Load,
        members: Members,
        others: (Bank, Crew, KafkaWorkload),
        keys: Option<(KeyWorkload, Client)>,
    ) -> anyhow::Result<Report> {
        self.say.line("nothing is wrong any more");
        let deadline = Instant::now() + HEALED_WITHIN;
        if let Err(why) = self.well_again(&mut load, members, others, deadline).await {
            self.failures.push(format!("{why:#}"));
        }
        let keys = self.check_keys(keys).await;
        let judge = |history: &Recorder| checker::check(&history.entries()).context("the history");
        let (strict, weak) = (judge(&self.histories.strict)?, judge(&self.histories.weak)?);
        let (histories, failures) = (self.histories, self.failures);
        let mut report = Report { strict, weak, histories, keys, failures, kept: None };
        if !report.is_good() {
            report.kept = Some(self.hand.cluster.keep());
        }
        Ok(report)
    }

    async fn check_keys(&mut self, keys: Option<(KeyWorkload, Client)>) -> Option<KeyHistory> {
        let (workload, client) = keys?;
        let mut fail = |error: anyhow::Error| self.failures.push(format!("keys: {error:#}"));
        let history = workload.finish(&client, HEALED_WITHIN).await.map_err(&mut fail).ok()?;
        match history.check() {
            Ok(summary) => self.say.line(&format!("the keys are linearizable: {summary}")),
            Err(error) => fail(error),
        }
        Some(history)
    }

    async fn well_again(
        &mut self,
        load: &mut Load,
        members: Members,
        (bank, crew, kafka): (Bank, Crew, KafkaWorkload),
        deadline: Instant,
    ) -> anyhow::Result<()> {
        while !self.operators.is_idle() {
            anyhow::ensure!(Instant::now() < deadline, "operators' commands still run");
            self.operators.look(&mut self.hand, &self.say).await?;
            self.look_for_the_dead()?;
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        while let Err(not_yet) = self.hand.repair().await {
            anyhow::ensure!(Instant::now() < deadline, not_yet);
        }
        let healthy = timeout_at(deadline, self.hand.cluster.wait_healthy()).await;
        healthy.context("not healthy in time")??;
        self.look_for_the_dead()?;
        self.say.line("healthy");
        load.finish_writing().await?;
        let figures = members.finish(HEALED_WITHIN).await.context("the group")?;
        self.say.line(&format!("the group has read and committed everything: {figures}"));
        let figures = bank.close(Instant::now() + HEALED_WITHIN).await?;
        self.say.line(&format!("no money is lost: {figures}"));
        let figures = crew.close(HEALED_WITHIN).await?;
        self.say.line(&format!("no job is lost: {figures}"));
        self.hand.slow_client_links(SLOW_LINK);
        let summary =
            kafka.finish(Instant::now() + HEALED_WITHIN).await.context("the Kafka clients")?;
        self.hand.end()?;
        self.say.line(&format!("the Kafka clients processed everything once: {summary}"));
        load.read_back().await?;
        self.say.line("everything is read");
        Ok(())
    }
}
