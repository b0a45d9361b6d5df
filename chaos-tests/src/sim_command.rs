//! `ottla-chaos sim`: runs one seed or many, and prints how to repeat a bad one.

use anyhow::Context as _;
use indicatif::{ProgressBar, ProgressStyle};
use ottla_chaos::report;
use ottla_chaos::sim::{self, Lines, Options, Run, Scenario};
use ottla_metadata::records::FeatureLevel;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{BufWriter, IsTerminal as _, stderr, stdout};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// In a sweep one seed in so many runs twice, and must do the same both times.
const TWICE_ONE_IN: u64 = 50;

#[derive(clap::Args)]
#[command(
    about = "Whole clusters in this process, their faults decided by seeds",
    group(clap::ArgGroup::new("which").required(true).args(["seed", "seeds", "fresh"])),
    after_help = "\
Examples:
  cargo run --profile sim -p ottla-chaos -- sim --seed 17 -v
  cargo run --profile sim -p ottla-chaos -- sim --seed 17 --report page.html
  cargo run --profile sim -p ottla-chaos -- sim --seeds 0..1000 --jobs 2
  cargo run --profile sim -p ottla-chaos -- sim --fresh 300 --within 5m
  cargo run --profile sim -p ottla-chaos -- sim --seeds 0..30 --mirror"
)]
pub(crate) struct SimArgs {
    /// One seed.
    #[arg(long)]
    seed: Option<u64>,

    /// Many: from the first to before the last.
    #[arg(long, value_name = "A..B", value_parser = range)]
    seeds: Option<Range<u64>>,

    /// So many that nobody has tried before: they begin at the time of day.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    fresh: Option<u64>,

    /// Begin no more seeds after so long, such as 5m.
    #[arg(long, value_parser = humantime::parse_duration)]
    within: Option<Duration>,

    /// Seeds that run at the same time, each in a process of its own.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    jobs: u64,

    /// Nodes of each cluster; otherwise three to five, as the seed draws.
    #[arg(long, value_parser = clap::value_parser!(u64).range(3..=5))]
    nodes: Option<u64>,

    /// Faults of each run, one after the other.
    #[arg(long, default_value_t = Options::default().windows)]
    windows: usize,

    /// Run two clusters, of which the second mirrors the first.
    #[arg(long, conflicts_with_all = ["scenario", "report"])]
    mirror: bool,

    /// Run work queues with filters, redrives, compaction, retention and tiny size limits.
    #[arg(long, conflicts_with_all = ["scenario", "report", "mirror"])]
    queues: bool,

    /// Run conditional appends and reads by key, and check that they are linearizable.
    #[arg(long)]
    #[arg(conflicts_with_all = ["scenario", "report", "mirror", "queues", "degraded", "disasters", "level"])]
    keys: bool,

    /// Damage the index files of all nodes, and check lookups by time, committed reads and deletions.
    #[arg(long, conflicts_with_all = ["scenario", "report", "mirror", "queues", "keys"])]
    #[arg(conflicts_with_all = ["degraded", "disasters", "year"])]
    indexes: bool,

    /// Run lasting faults of disks and links, and check that clients progress and health is true.
    #[arg(long, conflicts_with_all = ["scenario", "mirror", "queues"])]
    degraded: bool,
    /// Lose whole clusters, and restore them from the bucket. With --mirror, fail over and back.
    #[arg(long, conflicts_with_all = ["scenario", "report", "queues", "degraded", "level"])]
    disasters: bool,

    /// Let one cluster live through a year of operations and incidents, and compare it with a model.
    #[arg(long, conflicts_with_all = ["scenario", "report", "mirror", "queues", "keys"])]
    #[arg(conflicts_with_all = ["degraded", "disasters", "tiered", "level"])]
    year: bool,

    /// Use tiered topics with every seed, not only with a quarter of them.
    #[arg(long, conflicts_with = "mirror")]
    tiered: bool,

    /// Start at this feature level, and upgrade during the run.
    #[arg(long, conflicts_with_all = ["scenario", "mirror", "queues"])]
    #[arg(value_parser = clap::value_parser!(u16).range(3..i64::from(FeatureLevel::NEWEST.0)))]
    level: Option<u16>,

    /// Write what happens, line by line. For one seed.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "fresh"])]
    trace: Option<PathBuf>,

    /// Show what happens, line by line. For one seed.
    #[arg(short, long, conflicts_with_all = ["seeds", "fresh", "trace"])]
    verbose: bool,

    /// A failure of another system, by name, in place of drawn faults. For one seed.
    #[arg(long, value_parser = scenario, conflicts_with_all = ["seeds", "fresh", "nodes"])]
    scenario: Option<&'static Scenario>,

    /// Write a page of the run, or its JSON where the name ends so. For one seed.
    #[arg(long, value_name = "FILE.html", conflicts_with_all = ["seeds", "fresh"])]
    report: Option<PathBuf>,

    /// Tell as JSON, to the process of a sweep that asked. For one seed.
    #[arg(long, hide = true, conflicts_with_all = ["seeds", "fresh", "trace", "verbose"])]
    tell: bool,
}

fn scenario(name: &str) -> anyhow::Result<&'static Scenario> {
    let names = || sim::SCENARIOS.iter().map(|scenario| scenario.name).collect::<Vec<_>>();
    Scenario::find(name).with_context(|| format!("there are {}", names().join(", ")))
}

fn range(text: &str) -> anyhow::Result<Range<u64>> {
    let (first, last) = text.split_once("..").context("expected A..B, such as 0..100")?;
    let range = first.parse()?..last.parse()?;
    anyhow::ensure!(!range.is_empty(), "there is no seed in {text}");
    Ok(range)
}

impl SimArgs {
    fn seeds(&self) -> anyhow::Result<Range<u64>> {
        Ok(match (self.seed, &self.seeds, self.fresh) {
            (Some(seed), ..) => seed..seed.saturating_add(1),
            (None, Some(seeds), _) => seeds.clone(),
            (None, None, fresh) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
                let first = u64::try_from(now)?;
                first..first.saturating_add(fresh.unwrap_or(1))
            }
        })
    }

    fn lines(&self) -> anyhow::Result<Option<Lines>> {
        Ok(match &self.trace {
            Some(file) => {
                let what = || format!("writing {}", file.display());
                Some(Box::new(BufWriter::new(File::create(file).with_context(what)?)))
            }
            None if self.verbose => Some(Box::new(BufWriter::new(stdout()))),
            None => None,
        })
    }

    /// The arguments that repeat a seed.
    fn of_seed(&self, seed: u64) -> Vec<String> {
        let windows = Some(self.windows).filter(|it| *it != Options::default().windows);
        let values = [
            ("seed", Some(seed)),
            ("nodes", self.nodes),
            ("windows", windows.map(|it| it as u64)),
            ("level", self.level.map(u64::from)),
        ];
        let flags = [
            ("mirror", self.mirror),
            ("queues", self.queues),
            ("keys", self.keys),
            ("indexes", self.indexes),
            ("degraded", self.degraded),
            ("disasters", self.disasters),
            ("year", self.year),
            ("tiered", self.tiered),
        ];
        let values = values
            .into_iter()
            .filter_map(|(name, value)| Some([format!("--{name}"), value?.to_string()]));
        values
            .flatten()
            .chain(flags.iter().filter(|it| it.1).map(|it| format!("--{}", it.0)))
            .collect()
    }
}

/// A progress bar, on a terminal only.
fn progress(seeds: &Range<u64>) -> anyhow::Result<ProgressBar> {
    if !stderr().is_terminal() || seeds.end - seeds.start < 2 {
        return Ok(ProgressBar::hidden());
    }
    let style = "{elapsed_precise} {wide_bar} {pos}/{len} seeds, {msg}, {eta} left";
    let bar = ProgressBar::new(seeds.end - seeds.start);
    Ok(bar.with_style(ProgressStyle::with_template(style)?).with_message("none bad"))
}

pub(crate) fn sim(args: SimArgs) -> anyhow::Result<ExitCode> {
    let seeds = args.seeds()?;
    let (nodes, windows, scenario) = (args.nodes, args.windows, args.scenario);
    let options = Options {
        nodes,
        windows,
        scenario,
        mirror: args.mirror,
        queues: args.queues,
        keys: args.keys,
        indexes: args.indexes,
        degraded: args.degraded,
        disasters: args.disasters,
        year: args.year,
        tiered: args.tiered,
        level: args.level.map_or(FeatureLevel::NEWEST, FeatureLevel),
    };
    let started = Instant::now();
    if let Some(fresh) = args.fresh {
        println!("{fresh} fresh seeds: {}..{}", seeds.start, seeds.end);
    }
    if args.seed.is_some() {
        // A simulation ends before it profits from huge pages, which cost it a sixth of its
        // time. If they cannot be turned off it is only slower.
        let _ = nix::sys::prctl::set_thp_disable(true);
        let run = sim::run(seeds.start, options, args.lines()?)?;
        if let Some(path) = &args.report {
            save(&run, path)?;
        }
        if args.tell {
            println!("{}", serde_json::to_string(&Report::of(&run))?);
        } else {
            println!("{run}");
        }
        return Ok(if run.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    let sum = sweep(&args, seeds, started)?;
    println!("{}", sum.line(started.elapsed()));
    for seed in &sum.bad {
        println!(
            "again: cargo run --profile sim -p ottla-chaos -- sim {}",
            args.of_seed(*seed).join(" ")
        );
    }
    Ok(if sum.bad.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn save(run: &Run, path: &Path) -> anyhow::Result<()> {
    let failures = run.trouble.iter().cloned().collect();
    let saved = report::Report::of(&run.history, run.verdict.clone(), failures).save(path);
    saved.with_context(|| format!("writing {}", path.display()))
}

/// What a process of a sweep reports to the one that started it.
#[derive(Serialize, Deserialize)]
struct Report {
    seed: u64,
    good: bool,
    simulated: Duration,
    took: Duration,
    /// Of everything that happened.
    fingerprint: String,
    text: String,
}

impl Report {
    fn of(run: &Run) -> Self {
        let Run { seed, simulated, took, fingerprint, .. } = *run;
        let (fingerprint, text) = (fingerprint.to_string(), run.to_string());
        Self { seed, good: run.is_good(), simulated, took, fingerprint, text }
    }

    /// Runs a seed, and some seeds a second time.
    fn get(args: &SimArgs, seed: u64) -> anyhow::Result<Self> {
        let first = Self::ask(args, seed)?;
        if !seed.is_multiple_of(TWICE_ONE_IN) {
            return Ok(first);
        }
        let second = Self::ask(args, seed)?;
        if first.fingerprint == second.fingerprint {
            return Ok(first);
        }
        let text = format!("{}\n  and something else the second time: {}", first.text, second.text);
        Ok(Self { good: false, text, ..first })
    }

    /// Runs a seed in a process of its own. If the process dies, the seed is bad.
    fn ask(args: &SimArgs, seed: u64) -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["sim", "--tell"]).args(args.of_seed(seed));
        let output = command.output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_else(|_| Self {
            seed,
            good: false,
            simulated: Duration::ZERO,
            took: Duration::ZERO,
            fingerprint: String::new(),
            text: format!("seed {seed}: its process ended with {}\n{errors}", output.status),
        }))
    }
}

fn sweep(args: &SimArgs, seeds: Range<u64>, started: Instant) -> anyhow::Result<Sum> {
    let bar = progress(&seeds)?;
    let mut sum = Sum::default();
    let (next, end) = (AtomicU64::new(seeds.start), seeds.end);
    let (done, reports) = mpsc::channel();
    thread::scope(|scope| -> anyhow::Result<()> {
        for _ in 0..args.jobs {
            let (done, next) = (done.clone(), &next);
            scope.spawn(move || {
                let late = || args.within.is_some_and(|within| started.elapsed() >= within);
                while !late() {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end || done.send(Report::get(args, seed)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(done);
        for report in reports {
            let report = report?;
            bar.suspend(|| println!("{}", report.text));
            sum.add(&report);
            bar.inc(1);
            if !sum.bad.is_empty() {
                bar.set_message(format!("{} bad", sum.bad.len()));
            }
        }
        Ok(())
    })?;
    bar.finish_and_clear();
    sum.bad.sort_unstable();
    Ok(sum)
}

#[derive(Default)]
struct Sum {
    good: u64,
    bad: Vec<u64>,
    simulated: Duration,
    took: Duration,
}

impl Sum {
    fn add(&mut self, report: &Report) {
        match report.good {
            true => self.good += 1,
            false => self.bad.push(report.seed),
        }
        self.simulated += report.simulated;
        self.took += report.took;
    }

    fn line(&self, elapsed: Duration) -> String {
        format!(
            "{} good, {} bad; {:.0} s simulated in {:.0} s, {:.0} times as fast as real on each job",
            self.good,
            self.bad.len(),
            self.simulated.as_secs_f64(),
            elapsed.as_secs_f64(),
            self.simulated.as_secs_f64() / self.took.as_secs_f64().max(f64::EPSILON),
        )
    }
}
