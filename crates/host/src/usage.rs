//! CPU time, memory and disk I/O of a process, from Linux (proc(5)).

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::str::FromStr;
use std::time::Duration;

/// Units of processor time in `/proc` a second. Linux has shown 100 to user space on every
/// architecture since 2.6 (`USER_HZ`).
const TICKS_PER_SECOND: u64 = 100;

/// What a process uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Processor time so far, user and system, of all threads.
    pub processor: Duration,
    /// Memory in RAM now, in bytes.
    pub resident_bytes: u64,
    /// Peak of the memory in RAM, in bytes.
    pub peak_bytes: u64,
    pub threads: u64,
}

impl Usage {
    /// Reads the usage of a process. Fails without `/proc`, or if there is no such process.
    pub fn of(pid: u32) -> Result<Self> {
        let read = |name: &str| {
            let path = format!("/proc/{pid}/{name}");
            let text = fs::read_to_string(&path);
            text.map_err(|error| Error::new(error.kind(), format!("cannot read {path}: {error}")))
        };
        let (stat, status) = (read("stat")?, read("status")?);
        let unexpected = || {
            let what = format!("/proc/{pid}/stat or status does not match proc(5): {stat}");
            Error::new(ErrorKind::InvalidData, what)
        };
        Self::parse(&stat, &status).ok_or_else(unexpected)
    }

    fn parse(stat: &str, status: &str) -> Option<Self> {
        // Fields 14 and 15. The second field, the program's name in brackets, may contain
        // blanks and brackets.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
        let mut ticks = || fields.next()?.parse::<u64>().ok();
        Some(Self {
            processor: Duration::from_millis((ticks()? + ticks()?) * 1000 / TICKS_PER_SECOND),
            resident_bytes: kibibytes(status, "VmRSS:")?,
            peak_bytes: kibibytes(status, "VmHWM:")?,
            threads: value(status, "Threads:")?,
        })
    }
}

/// The bytes that this thread has made disks read or write. Readahead counts, and reads from the page
/// cache do not. Zero except on Linux.
#[must_use]
pub fn thread_disk_bytes() -> u64 {
    #[cfg(target_os = "linux")]
    if let Ok(usage) = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_THREAD) {
        return (usage.block_reads() + usage.block_writes()) as u64 * 512;
    }
    0
}

pub(crate) fn kibibytes(status: &str, name: &str) -> Option<u64> {
    Some(value::<u64>(status, name)? * 1024)
}

fn value<T: FromStr>(status: &str, name: &str) -> Option<T> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_linux_writes() {
        let stat = "42 (a (b) c) S 1 42 42 0 -1 4194560 500 0 0 0 150 25 7 9 20 0 4 0 100 1 2 3";
        let status = "VmHWM:\t 9 kB\nVmRSS:\t    2048 kB\nThreads:\t4\n";
        let expected = Usage {
            processor: Duration::from_millis(1750),
            resident_bytes: 2 << 20,
            peak_bytes: 9 << 10,
            threads: 4,
        };
        assert_eq!(Usage::parse(stat, status), Some(expected));
        assert_eq!((Usage::parse("nonsense", status), Usage::parse(stat, "")), (None, None));
    }

    #[test]
    fn this_process_uses_something() {
        let usage = Usage::of(std::process::id()).expect("readable");
        assert!(usage.resident_bytes > 1 << 20 && usage.peak_bytes >= usage.resident_bytes);
        assert!(usage.threads > 0);
    }
}
