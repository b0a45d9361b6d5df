//! What a log costs when it has grown: a large one against one of a GiB. Only with
//! `--grown GIB`: it has to be written first.

use super::read::fill;
use super::{Options, append, mib_per_second, scratch, time};
use ottla_commitlog::vfs::RealVfs;
use ottla_commitlog::{Log, LogConfig, OpenMode, Shared};
use std::path::Path;
use std::sync::Arc;

/// MiB of the one that others are held against.
const SMALL: usize = 1024;

/// MiB that are appended in a round.
const MORE: usize = 128;

/// Single batches that are read in a round, at places all over the last GiB: what is further
/// back is on the disk, however large the log is.
const READS: u64 = 2_000;

/// A batch of 1,024 records of 1 KiB.
const RECORDS: u64 = 1024;

/// Closed well, with as much in it.
fn written(options: &Options, mib: usize) -> tempfile::TempDir {
    let scratch = scratch(&options.dir);
    let log = append::fresh(&scratch.path().join("log"));
    fill(&log, mib, RECORDS as usize);
    log.close().expect("closes");
    scratch
}

fn open(dir: &Path) -> Log {
    let shared = Shared::with_hot_tail(Arc::new(RealVfs), 0);
    Log::open(&shared, dir, LogConfig::default(), OpenMode::Clean).expect("opens").0
}

fn micros_to_open(dir: &Path) -> f64 {
    time(|| drop(open(dir))).as_secs_f64() * 1e6
}

fn append_more(log: &Log) -> f64 {
    mib_per_second(MORE << 20, time(|| fill(log, MORE, RECORDS as usize)))
}

fn reads_a_second(log: &Log) -> f64 {
    let end = log.bounds().end;
    let within = end.min(SMALL as u64 * RECORDS);
    let taken = time(|| {
        for read in 0..READS {
            // A stride that is prime to all of them: every place, in no order.
            let offset = end - 1 - read * 7_919 * RECORDS / 3 % within;
            assert!(!log.read(offset, end, 1).expect("reads").is_empty());
        }
    });
    READS as f64 / taken.as_secs_f64()
}

pub(crate) fn run(options: &Options) {
    let Some(gib) = options.grown else { return };
    let (small, large) = (written(options, SMALL), written(options, gib * 1024));
    let dirs = [&large, &small].map(|scratch| scratch.path().join("log"));
    options.compare("grown-start", "us", || micros_to_open(&dirs[0]), || micros_to_open(&dirs[1]));
    let [large, small] = dirs.each_ref().map(|dir| open(dir));
    options.compare("grown-read", "1/s", || reads_a_second(&large), || reads_a_second(&small));
    options.compare("grown-append", "MiB/s", || append_more(&large), || append_more(&small));
}
