//! Which batches of a partition belong to aborted or open transactions.

use bytes::Bytes;
use ottla_client::v1;
use ottla_commitlog::format::{BatchHeader, TxnOutcome, decode_marker};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    /// The first offset, by producer id.
    open: BTreeMap<i64, u64>,
    /// The last offset, by producer id and first offset.
    aborted: BTreeMap<(i64, u64), u64>,
}

impl Uncommitted {
    /// From the list in a read-committed fetch response.
    pub(crate) fn listed(aborted: &[v1::AbortedTransaction]) -> Self {
        let ranges =
            aborted.iter().map(|one| ((one.producer_id, one.first_offset), one.last_offset));
        Self { open: BTreeMap::new(), aborted: ranges.collect() }
    }

    /// Adds the next batch of the log.
    pub(crate) fn observe(&mut self, header: &BatchHeader, batch: &Bytes) -> anyhow::Result<()> {
        if header.is_placeholder() || !header.is_transactional() {
            return Ok(());
        }
        if !header.is_control() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        } else if let Some(first) = self.open.remove(&header.producer_id)
            && decode_marker(batch)?.kind == TxnOutcome::Abort
        {
            self.aborted.insert((header.producer_id, first), header.base_offset);
        }
        Ok(())
    }

    pub(crate) fn contains(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let is_open = self.open.get(&producer).is_some_and(|first| *first <= offset);
        let latest = self.aborted.range((producer, 0)..=(producer, offset)).next_back();
        header.is_transactional() && (is_open || latest.is_some_and(|(_, last)| offset <= *last))
    }
}
