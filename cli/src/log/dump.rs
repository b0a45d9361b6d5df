//! `ottla log dump`: prints the content of log files.

use super::render;
use bytes::Bytes;
use ottla_cli::output::Format;
use ottla_node::inspect::{
    BatchHeader, FileKind, Item, JournaledVfs, Shown, Target, decode_marker, decode_records,
    dump_file, dump_log, logs, secrets_in,
};
use std::io::Write;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};

/// Print the batches of a log, or the entries of one of its files.
///
/// PATH is a log file (segment, .index, .timeindex, .txnindex, .snapshot or checkpoint), a log
/// directory (all its segments), a node's data directory (all its logs), or a parent of several
/// such directories. Nothing is locked or modified, so the node may be running. Corrupt data is
/// reported, and the dump resumes after it or at the next segment. Mirror credentials, push secrets
/// and password hashes are hidden. A `set-aside` directory is printed only if PATH names it or one of
/// its entries.
///
/// Exits with 0 on success, 1 if corruption was found, or 2 if the files cannot be read.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla log dump /var/lib/ottla/partitions/8a6e…-0 --records --from 1000
  ottla log dump 00000000000000000000.timeindex
  ottla log dump PATH --format json | jq 'select(.type == \"bad\")'

Text output shows values as JSON: null, \"\" and \"text\" are distinct; bytes
that are not UTF-8 are shown as base64:…

JSON output has one object per line, with these fields for each \"type\":
  file          path, kind, bytes
  batch         position, base_offset, last_offset, leader_epoch, records,
                bytes, codec, timestamp_type, base_timestamp, max_timestamp,
                delete_horizon (or null), producer_id, producer_epoch,
                base_sequence (or null), transactional, control, placeholder,
                crc
  record        offset, timestamp, key, value, headers (same encoding as
                `ottla consume`)
  marker        offset, timestamp, outcome (commit or abort), coordinator_epoch
  bad           position, reason, torn, base_offset (or null)
  offset_entry  position, offset, at
  time_entry    position, timestamp, offset
  txn_entry     position, producer_id, first_offset, last_offset,
                last_stable_offset
  epoch         epoch, start_offset
  text          text
  gone          path (the file was deleted during the dump)")]
pub(crate) struct Args {
    /// Log file, log directory, data directory, or a parent of several such directories.
    path: PathBuf,

    /// Print individual records as well as batches.
    #[arg(long)]
    records: bool,

    /// Start at the batch or record that contains this offset.
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    from: u64,

    /// Stop before this offset.
    #[arg(long, value_name = "OFFSET", default_value_t = u64::MAX)]
    to: u64,

    /// Maximum number of batches to print per log, or of records with --records.
    #[arg(long, value_name = "N")]
    max: Option<u64>,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

/// Returns false if any damage was found.
pub(super) fn run(args: &Args) -> anyhow::Result<bool> {
    let mut dump = Dump { out: super::out(), args, left: None, bad: false };
    super::for_each_target(&args.path, |vfs, target| match target {
        Target::File(path, kind) => dump.file(vfs, path, *kind),
        Target::Log(dir) => dump.log(vfs, dir),
        Target::DataDir(dir) => logs(dir)?.iter().try_for_each(|log| dump.log(vfs, log)),
    })?;
    dump.out.flush()?;
    Ok(!dump.bad)
}

struct Dump<'a, W> {
    out: W,
    args: &'a Args,
    /// Batches or records still to print of this log; `None` for no limit.
    left: Option<u64>,
    bad: bool,
}

impl<W: Write> Dump<'_, W> {
    fn range(&self) -> Range<u64> {
        self.args.from..self.args.to
    }

    fn file(&mut self, vfs: &JournaledVfs, path: &Path, kind: FileKind) -> anyhow::Result<()> {
        self.left = self.args.max;
        let range = self.range();
        dump_file(vfs, path, kind, &range, &mut |item| self.show(&item)).map(drop)
    }

    fn log(&mut self, vfs: &JournaledVfs, dir: &Path) -> anyhow::Result<()> {
        self.left = self.args.max;
        let range = self.range();
        dump_log(vfs, dir, &range, &mut |item| self.show(&item)).map(drop)
    }

    fn show(&mut self, item: &Item<'_>) -> Shown<anyhow::Error> {
        if self.left == Some(0) {
            return Ok(ControlFlow::Break(()));
        }
        self.bad |= matches!(item, Item::Bad { torn: false, .. });
        self.line(|| render::text(item), || render::json(item))?;
        match item {
            Item::Batch { position, header, bytes } if self.args.records => {
                self.records(*position, header, bytes)
            }
            Item::File { .. } | Item::Bad { .. } | Item::Gone { .. } => {
                Ok(ControlFlow::Continue(()))
            }
            _ => Ok(self.counted()),
        }
    }

    fn records(
        &mut self,
        position: u64,
        header: &BatchHeader,
        bytes: &Bytes,
    ) -> Shown<anyhow::Error> {
        if header.is_control() {
            return match decode_marker(bytes) {
                Err(error) => self.bad_records(position, header, error.to_string()),
                Ok(marker) => {
                    let text = || render::marker_text(header, &marker);
                    self.line(text, || render::marker_json(header, &marker))?;
                    Ok(self.counted())
                }
            };
        }
        for record in decode_records(bytes) {
            let mut record = match record {
                Ok(record) => record,
                Err(error) => return self.bad_records(position, header, error.to_string()),
            };
            if !self.range().contains(&record.offset) {
                continue;
            }
            if let Some(secrets) = secrets_in(&record) {
                record.value = Some(format!("(hidden: contains {secrets})").into());
            }
            self.line(|| render::record_text(&record), || render::record_json(&record))?;
            if self.counted().is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn bad_records(
        &mut self,
        position: u64,
        header: &BatchHeader,
        reason: String,
    ) -> Shown<anyhow::Error> {
        let bad = Item::Bad { position, reason, header: Some(*header), torn: false };
        self.bad = true;
        self.line(|| render::text(&bad), || render::json(&bad))?;
        Ok(ControlFlow::Continue(()))
    }

    fn line(
        &mut self,
        text: impl Fn() -> String,
        json: impl Fn() -> serde_json::Value,
    ) -> anyhow::Result<()> {
        match self.args.format {
            Format::Text => writeln!(self.out, "{}", text())?,
            Format::Json => writeln!(self.out, "{}", json())?,
        }
        Ok(())
    }

    fn counted(&mut self) -> ControlFlow<()> {
        let Some(left) = &mut self.left else { return ControlFlow::Continue(()) };
        *left -= 1;
        if *left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
