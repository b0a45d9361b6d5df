//! Shared by the programs `ottla` and `ottla-bench`: parsing flags, printing results, progress
//! and failures, HTTP requests to nodes, and starting nodes on this machine.
//!
//! Not its job: any command.

pub mod allocator;
pub mod failure;
pub mod flags;
pub mod http;
pub mod local;
pub mod output;
pub mod progress;
pub mod tls;
mod wrap;

use output::Format;
use std::process::ExitCode;
use std::time::Duration;

/// Tokio uses its idle blocking threads in turn, so with its default of 10 s a busy node keeps
/// every thread of its largest burst. Each holds about 2 MB of allocator pages.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(100);

/// Runs a command, reports its failure if it has one, and returns the exit code.
pub fn run(format: Format, work: impl Future<Output = anyhow::Result<ExitCode>>) -> ExitCode {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = match builder.thread_keep_alive(THREAD_KEEP_ALIVE).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(&anyhow::Error::new(error), format),
    };
    let outcome = runtime.block_on(work);
    // Do not wait for blocking threads: one may still be reading standard input.
    runtime.shutdown_background();
    outcome.unwrap_or_else(|error| failure::report(&error, format))
}
