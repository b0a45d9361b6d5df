//! Opens a copy of a node's files, to see what the node would serve as a leader.

use crate::damage::{Files, write_all};
use crate::sim::cluster::control::data_dir;
use anyhow::ensure;
use ottla_client::Record;
use ottla_commitlog::format::{batch_headers, decode_records};
use ottla_commitlog::vfs::SimVfs;
use ottla_commitlog::{Journal, Log, LogConfig, OpenMode, Shared};
use ottla_metadata::image::Image;
use ottla_metadata::{MemoryDatabases, MetadataDir, recovery};
use ottla_proto::{Offset, PartitionId};
use std::sync::Arc;

pub(super) struct DiskCopy(pub(super) MetadataDir);

impl DiskCopy {
    pub(super) fn open(node: u64, files: &Files) -> anyhow::Result<Self> {
        let (shared, data_dir) = (Shared::new(Arc::new(SimVfs::new())), data_dir(node));
        write_all(shared.vfs(), files)?;
        Journal::open(&shared, &data_dir, Default::default(), 0)?;
        Ok(Self(MetadataDir { shared, path: data_dir.join("metadata"), data_dir }))
    }

    pub(super) fn image(&self) -> std::io::Result<Image> {
        Ok(recovery::read_remains(&self.0, Arc::new(MemoryDatabases::default()), &[])?.image)
    }

    /// Returns the start of the local log, and what a `read_committed` consumer gets from there.
    pub(super) fn records(&self, id: PartitionId) -> anyhow::Result<(Offset, Vec<Record>)> {
        let dir = self.0.data_dir.join("partitions").join(id.to_string());
        let (log, _) = Log::open(&self.0.shared, &dir, LogConfig::default(), OpenMode::Recover)?;
        let (start, end) = (log.bounds().start, log.bounds().end);
        let stable = log.last_stable_offset(end);
        ensure!(stable == end, "a transaction is open since offset {stable}");
        let (aborted, mut records, mut next) =
            (log.aborted_transactions(start, end)?, Vec::new(), start);
        while next < end {
            let batches = log.read(next, end, usize::MAX)?;
            for batch in batch_headers(&batches) {
                let (header, range) = batch?;
                next = header.next_offset();
                if !header.is_control() && !aborted.iter().any(|it| it.contains(&header)) {
                    records.extend(
                        decode_records(&batches.slice(range)).collect::<Result<Vec<_>, _>>()?,
                    );
                }
            }
        }
        Ok((start, records))
    }
}
