//! Compares a partition with its mirror's source.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1::{self, RecordComparison};
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

/// The result of [`Admin::verify_mirror`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorVerification {
    /// The number of records that both sides have.
    pub equal_records: u64,
    /// For each kind of difference: the number of records, and the first and last of their offsets.
    pub differences: BTreeMap<RecordComparison, (u64, u64, u64)>,
    /// The source's offsets before the start of the copy. Each side applies retention by itself.
    pub deleted_offsets: u64,
    /// The source's offsets after the end of the copy.
    pub pending_offsets: u64,
    /// The offsets that the source has deleted and the copy still has. They are not compared.
    pub retained_range: Option<RangeInclusive<u64>>,
}

#[derive(Default)]
struct Verifier {
    result: MirrorVerification,
    /// The keys of a compacted topic whose last record so far is on one side only.
    unmatched: HashMap<u64, v1::ComparedRecord>,
}

impl Verifier {
    fn add(&mut self, page: v1::VerifyMirrorResponse) {
        self.result.equal_records += page.equal_records;
        (self.result.deleted_offsets, self.result.pending_offsets) =
            (page.deleted_offsets, page.pending_offsets);
        let (start, last_delta) = (page.log_start_offset, page.retained_offsets.checked_sub(1));
        self.result.retained_range = last_delta.map(|delta| start..=start.saturating_add(delta));
        for record in page.records {
            let earlier = self.unmatched.remove(&record.key_hash);
            match record.result() {
                RecordComparison::Equal | RecordComparison::Pending => {}
                result if !page.is_compacted || result == RecordComparison::Different => {
                    self.count(record)
                }
                // The other side has removed the tombstone, and must not have kept the value.
                _ if record.is_tombstone && earlier.is_none_or(|it| it.result == record.result) => {
                }
                _ => _ = self.unmatched.insert(record.key_hash, record),
            }
        }
    }

    fn count(&mut self, record: v1::ComparedRecord) {
        let (count, first, last) =
            self.result.differences.entry(record.result()).or_insert((0, u64::MAX, 0));
        (*count, *first, *last) = (*count + 1, record.offset.min(*first), record.offset.max(*last));
    }

    fn finish(mut self) -> MirrorVerification {
        std::mem::take(&mut self.unmatched).into_values().for_each(|record| self.count(record));
        self.result
    }
}

impl Admin {
    /// Compares the committed records of a partition with the source's: their offsets, timestamps,
    /// keys, values and headers. In a compacted topic, a record that was replaced may be missing.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `SOURCE_UNAVAILABLE`.
    pub async fn verify_mirror(
        &self,
        name: &str,
        topic: &str,
        partition: u32,
    ) -> Result<MirrorVerification, ClientError> {
        let call = async |to: Connection, request| to.mirrors().verify_mirror(request).await;
        let (mut verifier, mut resume) = (Verifier::default(), Some(0));
        while let Some(offset) = resume {
            let request = v1::VerifyMirrorRequest {
                name: name.to_owned(),
                topic: topic.to_owned(),
                partition,
                offset,
            };
            let page = self.ask("verifying the mirror", Asked::SlowChange, request, call).await?;
            resume = page.resume_offset;
            verifier.add(page);
        }
        Ok(verifier.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::RecordComparison::{Different, Equal, OnlyAtSource, OnlyHere, Pending};
    use super::*;

    #[test]
    fn compaction_explains_only_records_that_were_replaced() {
        for (first, last, is_deleted, differs) in [
            (OnlyHere, Equal, false, false),
            (OnlyHere, Pending, false, false),
            (OnlyHere, OnlyHere, true, false),
            (OnlyHere, OnlyAtSource, true, true),
            (Equal, OnlyHere, false, true),
            (Different, Equal, false, true),
        ] {
            let records = [(first, false), (last, is_deleted)].map(|(result, is_tombstone)| {
                v1::ComparedRecord { result: result.into(), is_tombstone, ..Default::default() }
            });
            let mut verifier = Verifier::default();
            verifier.add(v1::VerifyMirrorResponse {
                records: records.into(),
                is_compacted: true,
                ..Default::default()
            });
            assert_eq!(!verifier.finish().differences.is_empty(), differs, "{first:?} {last:?}");
        }
    }
}
