//! Access to a node's files without a node: the part of the log engine that the command line
//! needs.

pub use ottla_commitlog::format::{
    BatchHeader, EndTxnMarker, Record, RecordHeader, TimestampType, TxnOutcome, decode_marker,
    decode_records,
};
pub use ottla_commitlog::inspect::{
    AbortedEntry, BeingWritten, FileKind, Item, JournaledVfs, Owner, Problem, Severity, Shown,
    Target, TargetError, Verification, dump_file, dump_log, logs, verify, verify_data_dir,
    verify_file,
};

use ottla_metadata::records::MirrorSource;
use ottla_proto::internal::v1::ShareRecordKey;
use ottla_proto::internal::v1::share_record_key::Fact;
use prost::Message as _;

/// Names the secrets in a record's value, if it has any. It checks the content, because a segment may
/// have been copied to any path.
#[must_use]
pub fn secrets_in(record: &Record) -> Option<&'static str> {
    let value = record.value.as_deref()?;
    let has = |variant: &str| value.windows(variant.len()).any(|it| it == variant.as_bytes());
    match record.key.as_deref() {
        Some(key) => matches!(ShareRecordKey::decode(key).ok()?.fact, Some(Fact::PushOf(_)))
            .then_some("push secrets"),
        // Not an entry of the metadata log.
        None if record.timestamp_ms != 0 => None,
        None if MirrorSource::is_encoded_in(value) => Some("mirror credentials"),
        None => (has("UserChanged") || has("DecoyKeyDrawn")).then_some("password hashes"),
    }
}
