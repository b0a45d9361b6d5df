//! Gives records the job ids of an idempotency key, and detects its reuse for other records.

use crate::operation::{Call, Operation};
use bytes::Bytes;
use ottla_proto::headers::{JOB_ID, is_failure_history};
use ottla_proto::internal::v1::ShareClaim;
use ottla_proto::{ApiError, v1};
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a write waits for the key's coordinator. It then proceeds unchecked.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// More than the equal records that one request can have.
const MAX_OCCURRENCES: u64 = 1 << 16;

pub struct ClaimKey {
    pub topic: String,
    pub key: Bytes,
    pub records: Vec<v1::Record>,
}

impl Operation for ClaimKey {
    /// The records with their ids, or `None` if the caller has used the key for others.
    type Response = Option<Vec<v1::Record>>;

    async fn execute(mut self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (mut digests, mut occurrences) = (Vec::new(), BTreeMap::new());
        for record in &mut self.records {
            // The position does not count, so that a retry can omit records that were written.
            let content = content_digest([&record.key, &record.value], &record.headers);
            let occurrence =
                occurrences.entry(content).and_modify(|count| *count += 1).or_insert(0);
            let digest = content.wrapping_add(*occurrence);
            digests.push(digest);
            // First, so that the record's own id takes precedence.
            let id = [&self.key[..], format!("#{digest:016x}").as_bytes()].concat();
            record.headers.insert(0, v1::Header { name: JOB_ID.into(), value: Some(id.into()) });
        }
        let topic =
            call.broker.metadata.image().topic_by_name(&self.topic).map(|it| it.id.to_wire());
        let scope = [
            Some(call.context.principal().name().as_bytes()),
            topic.as_ref().map(|id| &id[..]),
            Some(&self.key[..]),
        ];
        let (key, deadline) =
            (format!("{:016x}", digest(scope)).into(), Instant::now() + CLAIM_TIMEOUT);
        let claim = call.broker.shares.router.send(&key, ShareClaim { digests }, deadline);
        Ok((!matches!(timeout_at(deadline, claim).await, Ok(Ok(false)))).then_some(self.records))
    }
}

/// Whether [`ClaimKey`] has added the record's first header. Only then does it end in the digest.
pub(super) fn has_generated_id(record: &v1::ConsumedRecord) -> bool {
    let Some((id, others)) = record.headers.split_first().filter(|(it, _)| it.name == JOB_ID)
    else {
        return false;
    };
    let Some([b'#', digits @ ..]) = id.value.as_ref().and_then(|it| it.last_chunk::<17>()) else {
        return false;
    };
    let claimed = str::from_utf8(digits).ok().and_then(|it| u64::from_str_radix(it, 16).ok());
    // A redrive may have appended its marks since.
    let unmarked =
        others.len() - others.iter().rev().take_while(|it| is_failure_history(&it.name)).count();
    claimed.is_some_and(|claimed| {
        [others, &others[..unmarked]].into_iter().any(|headers| {
            claimed.wrapping_sub(content_digest([&record.key, &record.value], headers))
                < MAX_OCCURRENCES
        })
    })
}

/// A retry may have another timestamp, and another order of headers.
fn content_digest(key_and_value: [&Option<Bytes>; 2], headers: &[v1::Header]) -> u64 {
    let mut headers = Vec::from_iter(headers);
    headers.sort_by_key(|header| &header.name);
    let headers =
        headers.iter().flat_map(|header| [Some(&header.name[..]), header.value.as_deref()]);
    digest(key_and_value.into_iter().map(Option::as_deref).chain(headers))
}

fn digest<'a>(fields: impl IntoIterator<Item = Option<&'a [u8]>>) -> u64 {
    let mut context = Context::new(&SHA256);
    for field in fields {
        context.update(&field.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        context.update(field.unwrap_or_default());
    }
    context.finish().as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}
