//! `ottla log verify`: checks every byte of the logs.

use anyhow::Context;
use ottla_cli::output::{Format, count};
use ottla_cli::progress::{Progress, Unit, output_is_elsewhere};
use ottla_node::inspect::{
    self, FileKind, JournaledVfs, Owner, Problem, Severity, Target, Verification, verify_data_dir,
    verify_file,
};
use serde_json::{Value, json};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Verify every record of a log, along with its indexes and checkpoints.
///
/// PATH is a segment file, a log directory, a node's data directory (all its logs and state files),
/// or a parent of several such directories, such as the one `ottla dev` creates. Nothing is locked
/// or modified, so the node may be running. A `set-aside` directory is verified only if PATH names it
/// or one of its entries.
///
/// Each problem has a severity: `damage` (records are unreadable or cannot be trusted), `torn` (an
/// incomplete log tail left by an unclean shutdown), `derived` (data that is rebuilt from the
/// batches) or `leftover` (an unused file). Exits with 0 if there are no problems other than
/// leftovers, 1 if there are, or 2 if the files cannot be read at all.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla log verify ottla-data/node-1/data
  ottla log verify /var/lib/ottla/partitions/8a6e…-0 --format json

JSON output has one object per line. For each data directory:
  {\"type\":\"data_dir\",\"path\",\"owner\",\"problems\":[…]}
For each log:
  {\"type\":\"log\",\"path\",\"owner\":\"running|clean|unknown\",\"segments\",
   \"batches\",\"records\",\"bytes\",\"start_offset\",\"end_offset\",
   \"being_written\":null|{\"path\",\"position\",\"bytes\"},
   \"problems\":[{\"path\",\"position\",\"severity\",\"reason\",\"outcome\"}]}
At the end:
  {\"type\":\"summary\",\"logs\",\"segments\",\"batches\",\"records\",\"bytes\",
   \"problems\":{\"damage\",\"torn\",\"derived\",\"leftover\"},\"clean\":true|false}")]
pub(crate) struct Args {
    /// Segment file, log directory, data directory, or a parent of several such directories.
    path: PathBuf,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

/// Returns true if there is nothing worse than leftovers.
pub(super) fn run(args: &Args) -> anyhow::Result<bool> {
    let progress = Progress::new(Unit::Bytes, None, output_is_elsewhere());
    let totals = Totals::default();
    let (out, format) = (super::out(), args.format);
    let mut report = Report { out, format, totals, progress, names_clean: true };
    super::for_each_target(&args.path, |vfs, target| report.target(vfs, target))?;
    report.finish()
}

#[derive(Default)]
struct Totals {
    logs: u64,
    segments: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    /// Number of problems by severity, in the order of [`SEVERITIES`].
    problems: [u64; 4],
}

const SEVERITIES: [Severity; 4] =
    [Severity::Damage, Severity::Torn, Severity::Derived, Severity::Leftover];

impl Totals {
    fn count(&mut self, problems: &[Problem]) {
        for (severity, count) in SEVERITIES.iter().zip(&mut self.problems) {
            *count +=
                problems.iter().filter(|problem| problem.severity == *severity).count() as u64;
        }
    }

    fn clean(&self) -> bool {
        self.problems[..3].iter().all(|count| *count == 0)
    }

    /// Such as `2 damage, 1 leftover`.
    fn summary(&self) -> String {
        let some = SEVERITIES.iter().zip(self.problems).filter(|(_, count)| *count > 0);
        let some: Vec<_> = some.map(|(severity, count)| format!("{count} {severity}")).collect();
        if some.is_empty() { "clean".to_owned() } else { some.join(", ") }
    }
}

struct Report<W> {
    out: W,
    format: Format,
    totals: Totals,
    progress: Progress,
    /// Whether a log without problems has a line of its own: not among all of a data directory.
    names_clean: bool,
}

impl<W: Write> Report<W> {
    fn target(&mut self, vfs: &JournaledVfs, target: &Target) -> anyhow::Result<()> {
        match target {
            Target::File(path, kind) => self.file(vfs, path, *kind),
            Target::Log(dir) => self.log(vfs, dir, Owner::of_log(dir)),
            Target::DataDir(dir) => self.data_dir(vfs, dir),
        }
    }

    fn file(&mut self, vfs: &JournaledVfs, path: &Path, kind: FileKind) -> anyhow::Result<()> {
        let (FileKind::Segment(base), Some(dir)) = (kind, path.parent()) else {
            anyhow::bail!(
                "{} is not a segment: give the log's directory to check its other files",
                path.display()
            );
        };
        let found = verify_file(vfs, path, base, Owner::of_log(dir))?;
        self.show(path, Owner::of_log(dir), &found)
    }

    fn log(&mut self, vfs: &JournaledVfs, dir: &Path, owner: Owner) -> anyhow::Result<()> {
        let found = inspect::verify(vfs, dir, owner)?;
        self.show(dir, owner, &found)
    }

    fn data_dir(&mut self, vfs: &JournaledVfs, dir: &Path) -> anyhow::Result<()> {
        self.names_clean = false;
        let owner = Owner::of_data_dir(dir);
        let problems = verify_data_dir(dir, owner).with_context(|| dir.display().to_string())?;
        self.totals.count(&problems);
        match self.format {
            Format::Text => self.problems(&problems)?,
            Format::Json => self.json(&json!({
                "type": "data_dir",
                "path": dir,
                "owner": name_of(owner),
                "problems": problems.iter().map(problem_json).collect::<Vec<_>>(),
            }))?,
        }
        for log in inspect::logs(dir)? {
            match inspect::verify(vfs, &log, owner) {
                Ok(mut found) => {
                    // A start restores a torn end from the journal instead of cutting it.
                    found.problems.retain(|torn| !problems.iter().any(|one| restores(one, torn)));
                    self.show(&log, owner, &found)?;
                }
                // The topic was deleted while the node runs.
                Err(_) if owner == Owner::Running && !log.exists() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn show(&mut self, path: &Path, owner: Owner, found: &Verification) -> anyhow::Result<()> {
        self.totals.logs += 1;
        self.progress.add(found.bytes);
        self.totals.segments += u64::from(found.segments);
        self.totals.batches += found.batches;
        self.totals.records += found.records;
        self.totals.bytes += found.bytes;
        self.totals.count(&found.problems);
        if self.format == Format::Json {
            return self.json(&log_json(path, owner, found));
        }
        let mut totals = Totals::default();
        totals.count(&found.problems);
        if !self.names_clean && found.problems.is_empty() {
            return Ok(());
        }
        writeln!(
            self.out,
            "{}: {}, {}, {}, {}, offsets {} to {}: {}",
            path.display(),
            count(found.segments.into(), "segment"),
            count(found.batches, "batch"),
            count(found.records, "record"),
            count(found.bytes, "byte"),
            found.start,
            found.end,
            totals.summary(),
        )?;
        if let Some(tail) = &found.being_written {
            let (path, position) = (tail.path.display(), tail.position);
            writeln!(self.out, "  {path} byte {position}: a batch is being written")?;
        }
        self.problems(&found.problems)
    }

    fn problems(&mut self, problems: &[Problem]) -> anyhow::Result<()> {
        for Problem { path, position, severity, reason, outcome } in problems {
            let path = path.display();
            writeln!(self.out, "  {severity}: {path} byte {position}: {reason} ({outcome})")?;
        }
        // Flush after each log, so that a long check shows results as it goes.
        Ok(self.out.flush()?)
    }

    fn json(&mut self, value: &Value) -> anyhow::Result<()> {
        writeln!(self.out, "{value}")?;
        Ok(self.out.flush()?)
    }

    fn finish(mut self) -> anyhow::Result<bool> {
        let clean = self.totals.clean();
        let Totals { logs, segments, batches, records, bytes, problems } = self.totals;
        if self.format == Format::Json {
            let [damage, torn, derived, leftover] = problems;
            let problems = json!({
                "damage": damage, "torn": torn, "derived": derived, "leftover": leftover,
            });
            self.json(&json!({
                "type": "summary", "logs": logs, "segments": segments, "batches": batches,
                "records": records, "bytes": bytes, "problems": problems, "clean": clean,
            }))?;
        } else if logs != 1 || !clean || !self.names_clean {
            let summary = self.totals.summary();
            let (logs, records) = (count(logs, "log"), count(records, "record"));
            writeln!(self.out, "{logs}, {records}, {}: {summary}", count(bytes, "byte"))?;
        }
        self.out.flush()?;
        Ok(clean)
    }
}

fn name_of(owner: Owner) -> &'static str {
    match owner {
        Owner::Running => "running",
        Owner::Clean => "clean",
        Owner::Unknown => "unknown",
    }
}

fn log_json(path: &Path, owner: Owner, found: &Verification) -> Value {
    let tail = found.being_written.as_ref();
    let tail = tail
        .map(|tail| json!({ "path": tail.path, "position": tail.position, "bytes": tail.bytes }));
    json!({
        "type": "log",
        "path": path,
        "owner": name_of(owner),
        "segments": found.segments,
        "batches": found.batches,
        "records": found.records,
        "bytes": found.bytes,
        "start_offset": found.start,
        "end_offset": found.end,
        "being_written": tail,
        "problems": found.problems.iter().map(problem_json).collect::<Vec<_>>(),
    })
}

fn restores(journaled: &Problem, torn: &Problem) -> bool {
    [journaled.severity, torn.severity] == [Severity::Torn; 2]
        && journaled.path == torn.path
        && journaled.position <= torn.position
}

fn problem_json(problem: &Problem) -> Value {
    let Problem { path, position, severity, reason, outcome } = problem;
    json!({
        "path": path,
        "position": position,
        "severity": severity.to_string(),
        "reason": reason,
        "outcome": outcome,
    })
}
