//! `ottla log`: inspects a node's files, whether or not the node runs.
//!
//! Not its job: reading the files (`ottla_node::inspect`).

mod dump;
mod render;
mod verify;

use clap::Subcommand;
use ottla_cli::failure;
use ottla_cli::output::Format;
use ottla_node::inspect::{JournaledVfs, Owner, Target};
use std::io::{self, BufWriter, StdoutLock};
use std::process::ExitCode;

/// Exit code if there is no result: wrong usage, or unreadable files.
const CANNOT_TELL: u8 = 2;

/// Bytes buffered before a write.
const OUTPUT_BUFFER_BYTES: usize = 64 * 1024;

/// Inspect log files on disk. Read-only, and safe while the node is running.
#[derive(Subcommand)]
pub(crate) enum Command {
    Dump(dump::Args),
    Verify(verify::Args),
}

impl Command {
    pub(crate) fn format(&self) -> Format {
        match self {
            Command::Dump(args) => args.format,
            Command::Verify(args) => args.format,
        }
    }
}

/// Exit codes: 0 if nothing is wrong, 1 if something is, 2 if that cannot be determined.
pub(crate) fn run(command: Command) -> ExitCode {
    let format = command.format();
    let outcome = match command {
        Command::Dump(args) => dump::run(&args),
        Command::Verify(args) => verify::run(&args),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) if failure::is_closed_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            failure::report(&error, format);
            ExitCode::from(CANNOT_TELL)
        }
    }
}

fn out() -> BufWriter<StdoutLock<'static>> {
    BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, io::stdout().lock())
}

/// Inspects each target at `path`.
fn for_each_target(
    path: &std::path::Path,
    mut inspect: impl FnMut(&JournaledVfs, &Target) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    // Logs in one directory share a journal, which is too large to read for each of them.
    let mut shared = None;
    for target in Target::at(path)? {
        let result = match &target {
            Target::DataDir(dir) => inspect(&with_journal(dir), &target),
            _ => inspect(shared.get_or_insert_with(|| with_journal(target.path())), &target),
        };
        // A running node may delete or restore a log at any time.
        if result.is_err() && matches!(target.path().try_exists(), Ok(false)) {
            eprintln!("warning: {} was removed while it was read", target.path().display());
        } else {
            result?;
        }
    }
    Ok(())
}

/// An unreadable journal must not hide the segments.
fn with_journal(path: &std::path::Path) -> JournaledVfs {
    let vfs = JournaledVfs::around(path).unwrap_or_else(|error| {
        eprintln!("warning: the newest records may be missing: {error}");
        JournaledVfs::default()
    });
    // A running node can overwrite frames while they are read.
    if vfs.is_corrupt() && path.ancestors().all(|dir| Owner::of_data_dir(dir) != Owner::Running) {
        eprintln!("warning: the newest records may be missing: the journal is corrupt");
    }
    vfs
}
