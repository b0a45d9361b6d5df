//! The floor: a program that only handles the bytes. It sends them over loopback TCP,
//! checksums them (CRC-32C) and writes them to files, which no replicated log can leave out.
//!
//! Not its job: acknowledgements over the network, offsets, records, recovery. Copies report
//! their progress within the process, which costs next to nothing.

mod command;
mod copy;

pub(super) use command::{Args, run};

use anyhow::{Context as _, ensure};
use copy::{Copy, Progress};
use ottla_cli::progress;
use ottla_host::Usage;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// When the bytes are synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sync {
    /// Never: the operating system writes them back when it wants.
    Never,
    /// Once, at the end.
    AtEnd,
    /// Before they count as received. One fdatasync covers what has arrived meanwhile, as in
    /// the group commit of a log.
    Always,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) bytes: u64,
    /// Bytes of one send and one write.
    pub(super) chunk_bytes: usize,
    /// Files. The sender feeds the first, which feeds the others.
    pub(super) copies: u16,
    pub(super) sync: Sync,
    /// Bytes sent and not yet received by every copy, at most.
    pub(super) window_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Took {
    pub(super) time: Duration,
    /// Processor time of this process.
    pub(super) cpu: Duration,
    /// Peak memory of this process, in bytes.
    pub(super) peak_bytes: u64,
}

/// Runs once, in a directory, and removes its files afterwards. `shown` counts the bytes sent.
pub(super) fn work(dir: &Path, work: Work, shown: &progress::Progress) -> anyhow::Result<Took> {
    ensure!(
        work.copies > 0 && work.chunk_bytes > 0,
        "the batch size and the number of copies must be positive"
    );
    let pid = std::process::id();
    let progress = Arc::new(Progress::new(work.copies));
    let before = Usage::of(pid)?;
    let started = Instant::now();
    let mut copies = Vec::new();
    let mut followers = Vec::new();
    // The first copy is made last, as it needs the others' addresses.
    for index in (0..work.copies).rev() {
        let listener = TcpListener::bind("127.0.0.1:0").context("cannot listen on loopback")?;
        let address = listener.local_addr()?;
        let next = if index == 0 { std::mem::take(&mut followers) } else { Vec::new() };
        let file = dir.join(format!("floor-{index}"));
        let copy = Copy { index, file, work, progress: Arc::clone(&progress) };
        copies.push(thread::spawn(move || copy.run(&listener, &next)));
        followers.push(address);
    }
    let leader = *followers.last().context("a copy")?;
    let stream = TcpStream::connect(leader).context("cannot connect on loopback")?;
    let sent = send(stream, work, &progress, shown);
    for copy in copies {
        copy.join().ok().context("a receiver thread of the floor benchmark failed")??;
    }
    sent.context("cannot send on loopback")?;
    let time = started.elapsed();
    let after = Usage::of(pid)?;
    for index in 0..work.copies {
        let file = dir.join(format!("floor-{index}"));
        std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
    }
    let cpu = after.processor.saturating_sub(before.processor);
    Ok(Took { time, cpu, peak_bytes: after.peak_bytes })
}

fn send(
    mut stream: TcpStream,
    work: Work,
    progress: &Progress,
    shown: &progress::Progress,
) -> std::io::Result<()> {
    let chunk: Vec<u8> = (0..work.chunk_bytes).map(|index| (index % 251) as u8).collect();
    let mut sent = 0;
    while sent < work.bytes {
        let left = usize::try_from(work.bytes - sent).unwrap_or(usize::MAX);
        let size = chunk.len().min(left);
        // At least one chunk may be in flight.
        if !progress.until(sent.saturating_sub(work.window_bytes)) {
            return Ok(());
        }
        stream.write_all(&chunk[..size])?;
        sent += size as u64;
        shown.set(sent);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_cli::progress::Unit;

    fn unseen() -> progress::Progress {
        progress::Progress::new(Unit::Bytes, None, false)
    }

    #[test]
    fn every_byte_arrives_everywhere_and_the_files_go() {
        let dir = tempfile::tempdir().expect("a directory");
        for sync in [Sync::Never, Sync::AtEnd, Sync::Always] {
            for (bytes, copies) in [(1, 3), (40_000, 1), (123_457, 3)] {
                let chunk_bytes = 10_000;
                let all = Work { bytes, chunk_bytes, copies, sync, window_bytes: 30_000 };
                let took = work(dir.path(), all, &unseen()).expect("runs");
                assert!(took.time > Duration::ZERO && took.peak_bytes > 0);
                assert_eq!(dir.path().read_dir().expect("readable").count(), 0);
            }
        }
    }

    #[test]
    fn a_copy_that_cannot_write_ends_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let all = Work {
            bytes: 1 << 20,
            chunk_bytes: 1 << 16,
            copies: 3,
            sync: Sync::Always,
            window_bytes: 1 << 17,
        };
        std::fs::create_dir(dir.path().join("floor-2")).expect("in its way");
        let error = work(dir.path(), all, &unseen()).expect_err("a directory is no file");
        assert!(format!("{error:#}").contains("floor-2"), "{error:#}");
    }
}
