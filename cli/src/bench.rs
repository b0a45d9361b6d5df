//! `ottla bench` runs `ottla-bench`, a separate program installed beside this one. A user who
//! only wants a cluster need not build it.

use anyhow::{Context as _, bail};
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

const PROGRAM: &str = "ottla-bench";

/// Benchmark a cluster: throughput, latency, failover and replica catch-up.
#[derive(clap::Args)]
#[command(
    disable_help_flag = true,
    after_help = "\
Examples:
  ottla bench --help
  ottla bench produce --duration 20s"
)]
pub(crate) struct Args {
    /// Benchmark name and options; `--help` lists the benchmarks.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGS")]
    args: Vec<OsString>,
}

/// Replaces this process with `ottla-bench`.
pub(crate) fn run(args: Args) -> anyhow::Result<ExitCode> {
    let own = std::env::current_exe().context("cannot locate the current executable")?;
    let program = own.with_file_name(PROGRAM);
    if !program.exists() {
        bail!(
            "`ottla bench` is a separate executable, and {} does not exist: it is installed \
             together with `ottla`; in a checkout `cargo build` builds both",
            program.display()
        );
    }
    let error = Command::new(&program).args(args.args).exec();
    Err(error).with_context(|| format!("cannot run {}", program.display()))
}
