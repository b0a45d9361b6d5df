//! Copies one partition to files, in passes: up to the last stable offset, and then the *tail*
//! from there to the cut.
//!
//! The tail can have committed transactions behind an open one, and transactions that committed
//! after the cut. A read-committed fetch would hide the former and return the latter. So the tail
//! is read uncommitted, twice: first for the markers, then for the records.

use crate::batches::{BatchWriter, create_private_dir};
use crate::manifest::{PartitionEntry, file_name};
use crate::progress::Progress;
use crate::records::{has_records, records_from};
use crate::source::{Fetched, Log};
use crate::uncommitted::Uncommitted;
use bytes::Bytes;
use ottla_client::v1::IsolationLevel::{ReadCommitted, ReadUncommitted};
use ottla_commitlog::format::{BatchHeader, batch_headers};
use std::io;
use std::path::PathBuf;

/// A partition, and how much of it is copied. No file is open between two passes.
#[derive(Clone)]
pub(crate) struct Copied {
    dir: PathBuf,
    /// Its `until` is the next offset to read.
    pub(crate) entry: PartitionEntry,
    pub(crate) has_transactions: bool,
    /// The offset after the last batch written.
    written_until: u64,
}

impl Copied {
    pub(crate) fn new(dir: PathBuf, partition: u32, from: u64) -> io::Result<Self> {
        create_private_dir(&dir)?;
        let entry = PartitionEntry {
            partition,
            from,
            until: from,
            records: 0,
            newest_timestamp_ms: None,
            files: Vec::new(),
        };
        Ok(Self { dir, entry, has_transactions: false, written_until: 0 })
    }

    /// Copies the committed records below a last stable offset.
    pub(crate) async fn copy_stable(
        &mut self,
        log: &impl Log,
        until: u64,
        progress: &dyn Progress,
    ) -> anyhow::Result<()> {
        self.copy(log, until, None, progress).await.map(drop)
    }

    /// Copies the records that were committed when `cut` was the high watermark. Returns false if
    /// compaction or retention removed any record of the tail first.
    pub(crate) async fn copy_tail(
        &mut self,
        log: &impl Log,
        cut: u64,
        progress: &dyn Progress,
    ) -> anyhow::Result<bool> {
        let (mut uncommitted, mut position) = (Uncommitted::default(), self.entry.until);
        while position < cut {
            let Fetched::Batches { batches, next_offset, .. } =
                log.fetch(position, ReadUncommitted).await?
            else {
                return Ok(false);
            };
            for found in batch_headers(&batches) {
                let (header, range) = found?;
                if header.base_offset < cut {
                    uncommitted.observe(&header, &batches.slice(range))?;
                }
            }
            position = next_offset;
        }
        let offsets = cut.saturating_sub(self.entry.until);
        Ok(self.copy(log, cut, Some(&uncommitted), progress).await? >= offsets)
    }

    /// Deletes the files that were written since `earlier`.
    pub(crate) fn discard_since(&self, earlier: &Self) -> io::Result<()> {
        let mut files = self.entry.files.iter().skip(earlier.entry.files.len());
        files.try_for_each(|file| std::fs::remove_file(self.dir.join(file_name(file.base_offset))))
    }

    /// Returns the number of records read, including markers and uncommitted records.
    async fn copy(
        &mut self,
        log: &impl Log,
        until: u64,
        tail: Option<&Uncommitted>,
        progress: &dyn Progress,
    ) -> anyhow::Result<u64> {
        if self.entry.until >= until {
            return Ok(0);
        }
        let isolation = if tail.is_some() { ReadUncommitted } else { ReadCommitted };
        let (mut writer, mut read) = (BatchWriter::create(self.dir.clone())?, 0);
        while self.entry.until < until {
            let position = self.entry.until;
            let (batches, listed, next_offset) = match log.fetch(position, isolation).await? {
                Fetched::Batches { batches, aborted, next_offset } => {
                    (batches, Uncommitted::listed(&aborted), next_offset)
                }
                Fetched::StartsAt(start) => {
                    self.entry.until = start;
                    continue;
                }
            };
            for found in batch_headers(&batches) {
                let (header, range) = found?;
                // Compaction merges placeholders, so one may overlap what is already copied.
                let overlaps = header.is_placeholder() && header.base_offset < position;
                if overlaps || header.base_offset >= until {
                    continue;
                }
                read += u64::from(header.record_count);
                if !tail.unwrap_or(&listed).contains(&header) {
                    progress.add(range.len() as u64);
                    self.append(&mut writer, &header, &batches.slice(range))?;
                }
            }
            self.entry.until = self.entry.until.max(next_offset.min(until));
        }
        self.entry.files.extend(writer.finish()?);
        Ok(read)
    }

    fn append(
        &mut self,
        writer: &mut BatchWriter,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> anyhow::Result<()> {
        let entry = &mut self.entry;
        anyhow::ensure!(
            header.base_offset >= self.written_until,
            "a node sent offset {} twice",
            header.base_offset
        );
        writer.append(header, batch)?;
        self.written_until = header.next_offset();
        entry.until = entry.until.max(self.written_until);
        if has_records(header) {
            entry.newest_timestamp_ms = entry.newest_timestamp_ms.max(Some(header.max_timestamp));
            entry.records += records_from(header, batch, entry.from).map_err(anyhow::Error::msg)?;
            self.has_transactions |= header.is_transactional();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::BatchReader;
    use crate::batches::tests::{batch, placeholder};
    use bytes::BytesMut;
    use ottla_client::v1::IsolationLevel;
    use ottla_commitlog::format::{
        BatchOptions, EndTxnMarker, NewRecord, ProducerSequence, TxnOutcome, encode_batch,
        encode_marker,
    };

    /// A log that returns two batches for each fetch.
    impl<const N: usize> Log for [Bytes; N] {
        async fn fetch(&self, offset: u64, _: IsolationLevel) -> anyhow::Result<Fetched> {
            let header = |batch: &Bytes| BatchHeader::parse(batch).expect("a header");
            if offset < header(&self[0]).base_offset {
                return Ok(Fetched::StartsAt(header(&self[0]).base_offset));
            }
            let rest = self.iter().filter(|batch| header(batch).next_offset() > offset);
            let found: Vec<Bytes> = rest.take(2).cloned().collect();
            let next_offset = header(found.last().expect("below the end")).next_offset();
            Ok(Fetched::Batches {
                batches: found.concat().into(),
                aborted: Vec::new(),
                next_offset,
            })
        }
    }

    fn at(offset: u64, batch: &[u8]) -> Bytes {
        let mut batch = BytesMut::from(batch);
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch.freeze()
    }

    fn data(offset: u64, id: i64) -> Bytes {
        let producer = Some(ProducerSequence { id, epoch: 0, base_sequence: 0 });
        let options = BatchOptions { producer, transactional: true, ..BatchOptions::default() };
        at(offset, &encode_batch(&[NewRecord::default()], &options).expect("a batch"))
    }

    fn marker(offset: u64, id: i64, kind: TxnOutcome) -> Bytes {
        at(offset, &encode_marker(&EndTxnMarker { kind, coordinator_epoch: 0 }, id, 0, 0))
    }

    fn start(from: u64) -> (tempfile::TempDir, Copied, crate::Silent) {
        let dir = tempfile::tempdir().expect("a directory");
        let copied = Copied::new(dir.path().to_owned(), 0, from).expect("a directory");
        (dir, copied, crate::Silent)
    }

    /// The base offsets of the batches with records in the files.
    fn written(copied: &Copied) -> Vec<u64> {
        let mut offsets = Vec::new();
        for file in &copied.entry.files {
            let mut reader = BatchReader::open(&copied.dir, file).expect("a file");
            while let Some((header, _)) = reader.next().expect("undamaged") {
                offsets.extend(has_records(&header).then_some(header.base_offset));
            }
        }
        offsets
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn batches_are_taken_once_and_counted_from_the_start() {
        let (_dir, mut copied, progress) = start(5);
        let first = [batch(4, &[0, 1, 2]), placeholder(7, 9)];
        copied.copy_stable(&first, 10, &progress).await.expect("copied");
        assert_eq!((copied.entry.records, copied.entry.until), (2, 10), "4 was deleted");
        let merged = [placeholder(7, 12), batch(13, &[0, 3])];
        copied.copy_stable(&merged, 17, &progress).await.expect("copied");
        copied.copy_stable(&[batch(16, &[0, 1])], 18, &progress).await.expect_err("16 twice");
        copied.copy_stable(&[batch(30, &[0])], 20, &progress).await.expect("retention was faster");
        assert_eq!((copied.entry.records, copied.entry.until), (4, 30));
        assert_eq!(written(&copied), [4, 13]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_tail_has_the_transactions_that_committed_before_the_cut() {
        let log = [
            data(0, 1),
            data(1, 2),
            marker(2, 2, TxnOutcome::Commit),
            data(3, 2),
            batch(4, &[0]),
            marker(5, 2, TxnOutcome::Abort),
            data(6, 2),
            marker(7, 2, TxnOutcome::Commit),
            marker(8, 1, TxnOutcome::Commit),
        ];
        let cuts: [(u64, &[u64]); 5] =
            [(2, &[]), (3, &[1]), (7, &[1, 4]), (8, &[1, 4, 6]), (9, &[0, 1, 4, 6])];
        for (cut, expected) in cuts {
            let (_dir, mut copied, progress) = start(0);
            assert!(copied.copy_tail(&log, cut, &progress).await.expect("copied"), "no gaps");
            assert_eq!((&written(&copied)[..], copied.entry.until), (expected, cut));
        }
    }

    /// The record at 1 was replaced by the one at 3, which is behind the cut.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_tail_that_lost_records_is_detected_and_can_be_copied_again() {
        let (dir, mut copied, progress) = start(0);
        let log = [batch(0, &[0, 2]), batch(3, &[0])];
        let mut attempt = copied.clone();
        assert!(!attempt.copy_tail(&log, 3, &progress).await.expect("copied"));
        attempt.discard_since(&copied).expect("deleted");
        assert_eq!(dir.path().read_dir().expect("lists").count(), 0);
        copied.copy_stable(&log, 3, &progress).await.expect("copied");
        assert!(copied.copy_tail(&log, 4, &progress).await.expect("copied"));
        assert_eq!(written(&copied), [0, 3]);
        assert!(!copied.copy_tail(&[batch(5, &[0])], 6, &progress).await.expect("4 was deleted"));
    }
}
