//! What a batch takes for granted of its producer's transaction.

use ottla_proto::Offset;

/// What must hold in the log for a batch to be appended, beside the rules for all producers.
/// Whoever writes the batch has found it to be so, and it may have changed since: a transaction can
/// end while batches of it are on their way. One that comes late must neither begin a transaction
/// that nobody ends, nor end the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Premise {
    #[default]
    Nothing,
    /// The transaction is open in this log.
    Open,
    /// It is open, or may begin here: the coordinator said so, asked when this was the producer's
    /// last marker in the log, if there was one. None has come since.
    Allowed(Option<Offset>),
    /// For a marker: no transaction of a later epoch than this is open.
    Ends(i16),
}
