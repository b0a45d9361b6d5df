//! `process`: real processes with faults for minutes.

// Results are for people, on standard output.
#![allow(clippy::print_stdout)]

use anyhow::Context as _;
use ottla_chaos::checker::Verdict;
use ottla_chaos::nemesis::{self, Histories, Means, Options, Report};
use ottla_chaos::process::world::World;
use ottla_chaos::report::keep;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

#[derive(clap::Args)]
pub(crate) struct ProcessArgs {
    /// What is done to the nodes. Drawn, and told, if it is not given.
    #[arg(long)]
    seed: Option<u64>,

    /// Nodes to begin with.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(3..=7))]
    nodes: u64,

    /// How long they are hurt.
    #[arg(long, default_value_t = 5.0, value_parser = minutes)]
    minutes: f64,

    /// On loopback, with the faults that are possible there, also as root.
    #[arg(long)]
    loopback: bool,

    /// Tier all topics. `OTTLA_REMOTE_*` names the store, as in `chaos-tests/system/tiering`.
    #[arg(long, requires = "loopback")]
    tiered: bool,

    /// Run only the lasting faults of disks and links. Each takes about a minute.
    #[arg(long, conflicts_with = "loopback")]
    degraded: bool,

    /// Also run conditional appends and reads by key. Their history is `keys.json`.
    #[arg(long)]
    keys: bool,

    /// Where histories and their reports go; otherwise they are kept only if something is
    /// wrong.
    #[arg(long, value_name = "DIR")]
    histories: Option<PathBuf>,
}

fn minutes(text: &str) -> anyhow::Result<f64> {
    let minutes: f64 = text.parse()?;
    anyhow::ensure!((0.1..=1_440.0).contains(&minutes), "from 0.1 to 1440 minutes");
    Ok(minutes)
}

pub(crate) fn run(args: &ProcessArgs) -> anyhow::Result<ExitCode> {
    let seed = args.seed.unwrap_or_else(rand::random);
    let mut loopback = args.loopback;
    if !loopback && let Err(missing) = World::check() {
        println!("nodes on loopback, without faults of networks and disks: {missing:#}");
        loopback = true;
    }
    let means = if loopback { Means::Processes } else { Means::World };
    let lasts = Duration::from_secs_f64(args.minutes * 60.0);
    println!("seed {seed}");
    let report = nemesis::run(Options {
        nodes: args.nodes,
        lasts,
        seed,
        means,
        is_tiered: args.tiered,
        is_degraded: args.degraded,
        has_keys: args.keys,
    })?;
    tell(&report);
    for dir in args.histories.iter().chain(&report.kept) {
        save(&report, dir)?;
    }
    if let Some(dir) = &report.kept {
        println!("logs, data, histories and reports: {}", dir.display());
    }
    let command = match args.tiered {
        true => "chaos-tests/system/run -m tiering",
        false => "cargo run --release -p ottla-chaos -- process",
    };
    let loopback = if loopback && !args.tiered { " --loopback" } else { "" };
    let degraded = if args.degraded { " --degraded" } else { "" };
    let keys = if args.keys { " --keys" } else { "" };
    println!(
        "again: {command} --nodes {} --minutes {} --seed {seed}{loopback}{degraded}{keys}",
        args.nodes, args.minutes
    );
    Ok(if report.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn tell(report: &Report) {
    print!("acks=all: {}", report.strict);
    // These topics have no acknowledgements that count, so they cannot be unavailable.
    let weak = Verdict { unavailable: Vec::new(), ..report.weak.clone() };
    print!("acks=1 and acks=0: {weak}");
    for failure in &report.failures {
        println!("FAILED: {failure}");
    }
}

fn save(report: &Report, dir: &Path) -> anyhow::Result<()> {
    let Histories { strict, weak } = &report.histories;
    for (name, history, verdict) in
        [("strict", strict, &report.strict), ("weak", weak, &report.weak)]
    {
        let folder = dir.join(name);
        keep(&folder, &history.entries(), verdict, &report.failures)
            .with_context(|| format!("cannot write to {}", folder.display()))?;
    }
    if let Some(history) = &report.keys {
        let path = dir.join("keys.json");
        std::fs::write(&path, serde_json::to_vec(history)?)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
