//! Reassembles large record batches that a leader sent in pieces.

use bytes::Bytes;
use bytes::BytesMut;
use ottla_commitlog::format::BatchHeader;
use ottla_proto::MAX_BATCH_BYTES;
use ottla_proto::internal::v1::PartitionKey;
use ottla_proto::internal::v1::Piece;

use std::collections::HashMap;

/// Three batches of the largest size; see [`Pieces`].
const MAX_INCOMPLETE_BYTES: usize = 3 * MAX_BATCH_BYTES;

/// Incomplete batches of one connection.
///
/// A leader always sends a batch to its end, and sends at most three in pieces at a time: one for
/// an in-sync replica, one of catch-up traffic and one for a reassignment.
#[derive(Default)]
pub(super) struct Pieces {
    begun: HashMap<PartitionKey, BytesMut>,
    bytes: usize,
}

impl Pieces {
    /// Keeps a piece. Fails if there are too many bytes without a complete batch, which ends
    /// the connection.
    pub(super) fn keep(&mut self, piece: &Piece) -> Result<(), String> {
        let Some(partition) = &piece.partition else { return Ok(()) };
        self.bytes += piece.record_batches.len();
        if self.bytes > MAX_INCOMPLETE_BYTES {
            let most = MAX_INCOMPLETE_BYTES;
            return Err(format!(
                "incomplete batches total {} bytes, but the limit is {most}",
                self.bytes
            ));
        }
        let begun = self.begun.entry(partition.clone()).or_insert_with(|| {
            // Growing the buffer would copy megabytes while other partitions wait.
            let size = BatchHeader::parse(&piece.record_batches).map_or(0, |it| it.total_len());
            BytesMut::with_capacity(size.min(MAX_BATCH_BYTES))
        });
        begun.extend_from_slice(&piece.record_batches);
        Ok(())
    }

    /// Joins the pieces of a partition with the last one.
    pub(super) fn complete(&mut self, partition: Option<&PartitionKey>, last: Bytes) -> Bytes {
        let begun = partition.and_then(|partition| self.begun.remove(partition));
        let Some(mut batches) = begun else { return last };
        self.bytes -= batches.len();
        batches.extend_from_slice(&last);
        batches.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(index: u32, record_batches: &'static [u8]) -> Piece {
        let partition = Some(PartitionKey { topic_id: Bytes::new(), partition: index });
        Piece { partition, record_batches: Bytes::from_static(record_batches) }
    }

    /// Pieces of two partitions arrive interleaved. Each partition gets its own, once.
    #[test]
    fn each_partition_gets_its_own() {
        let mut pieces = Pieces::default();
        let parts = [piece(0, b"a"), piece(1, b"x"), piece(0, b"b")];
        for part in &parts {
            pieces.keep(part).expect("little");
        }
        let mut complete =
            |part: &Piece, last| pieces.complete(part.partition.as_ref(), Bytes::from_static(last));
        assert_eq!(complete(&parts[0], b"c"), "abc");
        assert_eq!(complete(&parts[1], b""), "x");
        assert_eq!(complete(&parts[0], b"next"), "next");
        assert_eq!((pieces.begun.len(), pieces.bytes), (0, 0));
    }

    /// A leader that never completes a batch cannot fill the memory.
    #[test]
    fn without_an_end_they_are_refused() {
        let mut pieces = Pieces { bytes: MAX_INCOMPLETE_BYTES - 3, ..Pieces::default() };
        pieces.keep(&piece(0, b"abc")).expect("at the limit");
        pieces.keep(&piece(0, b"d")).expect_err("over the limit");
    }
}
