//! The log of one partition on disk, and the node's files beside the partitions.
//!
//! [`Log`] is a sequence of record batches in Kafka's layout ([`format`]), stored in segments,
//! with offset indexes, the start offsets of leader epochs, and recovery after a crash. Every
//! call is synchronous and may block on the disk; none needs a runtime. All files are accessed
//! through [`vfs`]. `docs/internals/formats.md` describes every file.
//!
//! Not its job: replication, leadership, and which records are committed.

#[cfg(feature = "storage")]
pub mod checkpoint;
#[cfg(feature = "storage")]
mod config;
#[cfg(feature = "storage")]
pub mod data_dir;
#[cfg(feature = "storage")]
mod error;
#[cfg_attr(not(feature = "storage"), expect(dead_code, reason = "parts serve only the log"))]
pub mod format;
#[cfg(feature = "storage")]
pub mod inspect;
#[cfg(feature = "storage")]
mod log;
#[cfg(feature = "storage")]
mod producers;
#[cfg(feature = "storage")]
mod shared;
#[cfg(feature = "storage")]
pub mod vfs;

#[cfg(feature = "storage")]
pub use config::{Cleanup, KeySpace, LogConfig, Retention, Rewind, UNKNOWN_TIME};
#[cfg(feature = "storage")]
pub use error::{LogError, lacks_room};
#[cfg(feature = "storage")]
pub use log::journal::{
    Checkpoint, Commit, DEFAULT_JOURNAL_BYTES, Journal, JournalOptions, JournalUsage,
};
#[cfg(feature = "storage")]
pub use log::keys::{Direction, Evicted, KeyIndexCopy, KeyIndexPart, KeyIndexStatus, KeyOffsets};
#[cfg(feature = "storage")]
pub use log::{
    AppendMode, Appended, Bounds, Cleaner, Compacted, CompactionEnd, DEFAULT_KEY_MAP_BYTES, Damage,
    Dirtiness, EpochEnd, Expected, Held, Log, MAX_APPEND_BYTES, MAX_OFFSET, OpenMode, Placement,
    Recovery, Repair, Retained, Salvaged, Scrubbed, detach, write_recovery_points,
};
#[cfg(feature = "storage")]
pub use producers::{
    AbortedTxn, ActiveProducer, MAX_PRODUCERS, PRODUCER_EXPIRATION_MS, ProducerRefusal,
};
#[cfg(feature = "storage")]
pub use shared::{
    DEFAULT_HOT_TAIL_BYTES, Figures, Histogram, HistogramSnapshot, HotTailUse, Shared,
};
