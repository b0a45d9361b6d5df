//! Reads a group's committed offsets, and checks them against the ledger.

use super::INPUT;
use super::client::{Client, Route};
use super::fetcher::Fetcher;
use super::ledger::Offsets;
use ottla_kafka::messages::*;

const OFFSET_FETCH: i16 = 7;

/// The stable offsets of input partitions; 0 where there is none.
pub(super) async fn fetch(
    client: &mut Client,
    group: &'static str,
    partitions: &[i32],
) -> anyhow::Result<Offsets> {
    let acknowledged = client.context.ledger.lock().acknowledged(group);
    let topic = OffsetFetchTopic {
        name: INPUT.to_owned(),
        partition_indexes: partitions.to_vec(),
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        group_id: group.to_owned(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let response = client.call(Route::GroupCoordinator(group), OFFSET_FETCH, request).await?;
    let mut offsets = Offsets::new();
    for fetched in response.topics.into_iter().flat_map(|topic| topic.partitions) {
        let (partition, offset) = (fetched.index, fetched.committed_offset.try_into().unwrap_or(0));
        let least = acknowledged.get(&partition).copied().unwrap_or(0);
        anyhow::ensure!(
            offset >= least,
            "{group} has offset {offset} for partition {partition} after a commit of {least}"
        );
        if let Some(transaction) = fetched.metadata.filter(|name| !name.is_empty()) {
            client.context.ledger.lock().offsets_visible(transaction)?;
        }
        offsets.insert(partition, offset);
    }
    Ok(offsets)
}

/// Fetchers that start at the committed offsets.
pub(super) async fn resume(
    client: &mut Client,
    group: &'static str,
    partitions: &[i32],
) -> anyhow::Result<Vec<Fetcher>> {
    let offsets = fetch(client, group, partitions).await?.into_iter();
    Ok(offsets.map(|(partition, offset)| Fetcher::new(INPUT, partition, offset)).collect())
}
