//! Producers, as logs know them.

use super::TransactionError;

/// Last epoch that a producer is given. The one after it only fences.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// A producer id and its epoch, which fences all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// Unique in the cluster; not negative.
    pub id: i64,
    /// Not negative.
    pub epoch: i16,
}

impl Producer {
    /// A producer id that nobody has used.
    ///
    /// # Errors
    /// `NeedsProducerId`.
    pub(super) fn new(fresh: Option<i64>) -> Result<Self, TransactionError> {
        fresh.map(|id| Self { id, epoch: 0 }).ok_or(TransactionError::NeedsProducerId)
    }

    /// Whether a producer can be this. Or else nothing could fence it.
    pub(super) fn can_write(self) -> bool {
        self.epoch <= LAST_EPOCH
    }

    /// What a producer is next: of a new id once all epochs of this one are used.
    ///
    /// # Errors
    /// `NeedsProducerId`.
    pub(super) fn next(self, fresh: Option<i64>) -> Result<Self, TransactionError> {
        if self.epoch < LAST_EPOCH { Ok(self.fencing()) } else { Self::new(fresh) }
    }

    /// The epoch that fences this one.
    pub(super) fn fencing(self) -> Self {
        Self { epoch: self.epoch.saturating_add(1), ..self }
    }
}
