//! The record of a job as workers get it. Headers that a node has added have no effect in it, because
//! a worker may forward them.

use super::JobRecords;
use super::claim::has_generated_id;
use ottla_commitlog::format::{Compression, batch_headers};
use ottla_coordinator::share::LetterRef;
use ottla_proto::headers::{
    GENERATED_JOB_ID, JOB_ID, NO_TOPIC, REPLAYED_FOR, REPLAYED_IN, failure,
};
use ottla_proto::redrive::{producer_id, restore_headers};
use ottla_proto::{ApiError, Offset, PartitionId, v1};
use std::time::Duration;
use tokio::time::Instant;

const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

impl JobRecords {
    /// Returns `None` if the record was deleted.
    pub(super) async fn job(
        &self,
        group: &str,
        at: (PartitionId, Offset),
        letter: Option<LetterRef>,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let record = match letter {
            Some(letter) => Box::pin(self.redriven(group, at, letter)).await?,
            None => self.one(at.0, at.1).await?,
        };
        Ok(record.map(disable_node_headers))
    }

    async fn redriven(
        &self,
        group: &str,
        (id, offset): (PartitionId, Offset),
        letter: LetterRef,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let metadata = &self.partitions.metadata;
        let exists = metadata.image().partitions.contains_key(&letter.partition)
            || metadata
                .current_image(Instant::now() + METADATA_TIMEOUT)
                .await?
                .partitions
                .contains_key(&letter.partition);
        let found = if exists { self.one(letter.partition, letter.offset).await? } else { None };
        let found = match found.filter(|it| header_text(it, failure::GROUP) == Some(group)) {
            // Operators often clear the dead-letter topic after a redrive.
            None => self.one(id, offset).await?.filter(|it| it.timestamp_ms == letter.timestamp_ms),
            found => found,
        };
        Ok(found.map(|mut record| {
            restore_headers(&mut record.headers, group, NO_TOPIC);
            v1::ConsumedRecord { offset, timestamp_ms: letter.timestamp_ms, ..record }
        }))
    }
}

pub(super) fn disable_node_headers(mut record: v1::ConsumedRecord) -> v1::ConsumedRecord {
    if has_generated_id(&record) {
        record.headers[0].name = GENERATED_JOB_ID.into();
    }
    if record.headers.iter().any(|it| it.name == REPLAYED_FOR) {
        record.headers.retain(|it| it.name != REPLAYED_IN);
        record.headers.push(v1::Header { name: REPLAYED_IN.into(), value: Some(NO_TOPIC.into()) });
    }
    record
}

/// Whether [`disable_node_headers`] may change a record of these batches. `is_recompressed` says that
/// their topic sets a codec.
pub(super) fn may_have_node_headers(batches: &[u8], is_recompressed: bool) -> bool {
    batch_headers(batches).flatten().any(|(header, range)| {
        let has =
            |name: &str| memchr::memmem::find(&batches[range.clone()], name.as_bytes()).is_some();
        // Nodes generate ids only for REST, whose writes have no producer.
        let is_anonymous = header.producer().is_none();
        match header.compression() {
            Ok(Compression::None) => has(REPLAYED_FOR) || is_anonymous && has(JOB_ID),
            _ => header.producer_id >= producer_id(0) || is_anonymous && is_recompressed,
        }
    })
}

/// The last header with this name, if it is text.
pub(super) fn header_text<'a>(record: &'a v1::ConsumedRecord, name: &str) -> Option<&'a str> {
    let header = record.headers.iter().rfind(|header| header.name == name)?;
    str::from_utf8(header.value.as_ref()?).ok()
}
