//! `ottla bench floor`: the floor by itself, to stand beside `ottla bench produce`.

use super::super::figures::{cores, per_gigabyte, per_second, seconds};
use super::super::setting::{Figures, Setting};
use super::{Sync, Took, Work, work};
use crate::cluster::Place;
use clap::value_parser;
use ottla_cli::progress::{Progress, Unit};
use serde_json::{Value, json};
use std::process::ExitCode;

/// Measure the baseline cost of replicating bytes: network, checksums and file writes.
///
/// One thread sends chunks over loopback TCP to a second thread, which checksums them (CRC-32C),
/// writes them to a file and forwards them to two more threads that do the same. There are no
/// network acknowledgements, records or offsets. With durability=disk, bytes count as received once
/// they are synced; each fdatasync covers everything that arrived since the previous one. To see
/// Ottla's overhead, compare with `ottla bench produce` at the same batch and buffer sizes.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench floor
  ottla bench floor --megabytes 2000 --durability disk --dir /data/floor")]
pub(crate) struct Args {
    /// Data to send, in millions of bytes.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u64).range(1..=1_000_000))]
    megabytes: u64,

    /// Size in bytes of each send and write.
    #[arg(long, value_name = "BYTES", default_value_t = 512 * 1024, value_parser = value_parser!(u32).range(1..=64 << 20))]
    batch_bytes: u32,

    /// Number of copies, each written to its own file.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=5))]
    replication_factor: u16,

    /// When bytes count as received: once every copy is in the page cache (memory) or synced
    /// (disk).
    #[arg(long, value_enum, default_value_t)]
    durability: Durability,

    /// Maximum bytes in flight: sent, but not yet received by every copy.
    #[arg(long, value_name = "BYTES", default_value_t = 32 << 20)]
    buffer_bytes: u64,

    #[command(flatten)]
    setting: Setting,
}

/// As the topic option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum Durability {
    #[default]
    Memory,
    Disk,
}

impl Args {
    fn work(&self) -> Work {
        Work {
            bytes: self.megabytes * 1_000_000,
            chunk_bytes: self.batch_bytes as usize,
            copies: self.replication_factor,
            sync: match self.durability {
                Durability::Memory => Sync::Never,
                Durability::Disk => Sync::Always,
            },
            window_bytes: self.buffer_bytes,
        }
    }
}

pub(crate) fn run(args: Args) -> anyhow::Result<ExitCode> {
    let place = Place::open(args.setting.dir.as_deref())?;
    std::fs::create_dir_all(place.dir())?;
    let progress = Progress::new(Unit::Bytes, Some(args.work().bytes), true);
    let work_done = work(place.dir(), args.work(), &progress);
    drop(progress);
    let took = place.leave(work_done)?;
    args.setting.show(&Report { work: args.work(), took })
}

struct Report {
    work: Work,
    took: Took,
}

impl Figures for Report {
    fn text(&self) -> String {
        let Self { work, took } = self;
        format!(
            "{} MB to {} files over loopback, {} on {} CPUs\n\
             floor      in {} s: {} MB/s\n\
             CPU time   {} s, {} s/GB\n\
             memory     {} MB peak",
            work.bytes / 1_000_000,
            work.copies,
            if work.sync == Sync::Always { "synced," } else { "not synced," },
            cores(),
            seconds(took.time),
            per_second(work.bytes, took.time) / 1_000_000,
            seconds(took.cpu),
            per_gigabyte(took.cpu, work.bytes),
            took.peak_bytes / 1_000_000,
        )
    }

    fn json(&self) -> Value {
        let Self { work, took } = self;
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "cores": cores(),
            "replication_factor": work.copies,
            "batch_bytes": work.chunk_bytes,
            "durability": if work.sync == Sync::Always { "disk" } else { "memory" },
            "measured": {
                "seconds": seconds(took.time),
                "bytes": work.bytes,
                "bytes_per_second": per_second(work.bytes, took.time),
            },
            "processor": {
                "seconds": seconds(took.cpu),
                "seconds_per_gb": per_gigabyte(took.cpu, work.bytes),
            },
            "memory": { "peak_bytes": took.peak_bytes },
        })
    }
}
