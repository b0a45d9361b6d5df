//! The replicated state of both coordinators, reduced to what a late request can change.

use super::clients::Request;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Coordinators {
    /// Stands for the producer epoch, and for a static member's id.
    pub(super) epoch: u8,
    /// The latest transaction that has added a partition to the open one.
    pub(super) open: Option<u8>,
    pending: [Option<u8>; 2],
    pub(super) offsets: [u8; 2],
}

impl Coordinators {
    /// Returns whether a request with this epoch passes the checks of Kafka's protocol.
    pub(super) fn accepts(&self, request: Request, epoch: u8) -> bool {
        match request {
            Request::Init | Request::Join => true,
            Request::TxnOffsetCommit { .. } => epoch == self.epoch && self.open.is_some(),
            _ => epoch == self.epoch,
        }
    }

    /// Executes an accepted request. Returns whether it wrote an abort marker in the same epoch.
    pub(super) fn execute(&mut self, request: Request) -> bool {
        match request {
            Request::Init | Request::Join => {
                *self = Self { epoch: self.epoch + 1, offsets: self.offsets, ..Self::default() };
            }
            Request::Add { transaction } => self.open = self.open.max(Some(transaction)),
            Request::TxnOffsetCommit { partition, offset } => {
                self.pending[partition] = Some(offset)
            }
            Request::OffsetCommit { offset } => self.offsets[0] = offset,
            Request::End { commit, .. } => {
                for (offset, pending) in self.offsets.iter_mut().zip(&mut self.pending) {
                    *offset = pending.take().filter(|_| commit).unwrap_or(*offset);
                }
                return self.open.take().is_some() && !commit;
            }
        }
        false
    }
}
