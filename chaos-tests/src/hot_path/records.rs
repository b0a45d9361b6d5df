//! Steps with records and batches: of the client, the leader and a follower.

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, decode_records, encode_batch};
use ottla_commitlog::vfs::RealVfs;
use ottla_commitlog::{Log, LogConfig, OpenMode, Shared};
use ottla_proto::{LeaderEpoch, MAX_BATCH_BYTES, MAX_FETCH_BYTES, Offset};
use std::hint::black_box;
use std::sync::Arc;
use tempfile::TempDir;

/// Few and small records. With large ones the steps would be copies and checksums.
const RECORDS: usize = 10;
const VALUE_BYTES: usize = 100;

fn batch() -> anyhow::Result<BytesMut> {
    let record = NewRecord {
        key: Some(Bytes::from_static(b"customer")),
        value: Some(Bytes::from(vec![b'v'; VALUE_BYTES])),
        timestamp_ms: 1,
        ..NewRecord::default()
    };
    Ok(encode_batch(&vec![record; RECORDS], &BatchOptions::default())?)
}

fn log() -> anyhow::Result<(TempDir, Log)> {
    let dir = tempfile::tempdir()?;
    let shared = Shared::new(Arc::new(RealVfs));
    let (log, _) =
        Log::open(&shared, &dir.path().join("log"), LogConfig::default(), OpenMode::Clean)?;
    Ok((dir, log))
}

/// A client encodes a batch.
pub(super) fn encode(times: usize) -> anyhow::Result<()> {
    for _ in 0..times {
        black_box(batch()?);
    }
    Ok(())
}

/// A leader checks a batch and appends it.
pub(super) fn append(times: usize) -> anyhow::Result<()> {
    append_together(times, 1)
}

/// The same with sixteen requests that arrived together.
pub(super) fn append_16(times: usize) -> anyhow::Result<()> {
    append_together(times, 16)
}

fn append_together(times: usize, together: usize) -> anyhow::Result<()> {
    let (_dir, log) = log()?;
    let batch = batch()?;
    for _ in 0..times {
        let valid = (0..together).map(|_| ValidBatch::new(batch.clone(), MAX_BATCH_BYTES));
        log.append_as_leader(valid.collect::<Result<_, _>>()?, LeaderEpoch(1), 1)?;
    }
    Ok(())
}

/// A leader appends a batch and reads it for a follower, which appends it too.
pub(super) fn copy(times: usize) -> anyhow::Result<()> {
    let ((_dir, leader), (_other_dir, follower)) = (log()?, log()?);
    let batch = batch()?;
    for _ in 0..times {
        let valid = ValidBatch::new(batch.clone(), MAX_BATCH_BYTES)?;
        let appended = leader.append_as_leader(vec![valid], LeaderEpoch(1), 1)?;
        let (from, end): (Offset, Offset) = (appended.first_offset, appended.end_offset);
        let sent = leader.read_hot(from, end, MAX_FETCH_BYTES)?;
        follower.append_as_follower(sent.context("what was just appended is in memory")?)?;
    }
    Ok(())
}

/// A consumer decodes the records of a batch.
pub(super) fn decode(times: usize) -> anyhow::Result<()> {
    let batch = batch()?.freeze();
    for _ in 0..times {
        for record in decode_records(&batch) {
            black_box(record?);
        }
    }
    Ok(())
}
