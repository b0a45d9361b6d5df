//! An application that polls and commits synchronously, without transactions.

use super::client::{Client, Route};
use super::ledger::Offsets;
use super::member::{Application, Generation};
use super::{INPUT, offsets};
use ottla_kafka::messages::*;

pub(super) const GROUP: &str = "kafka-consumers";

const OFFSET_COMMIT: i16 = 8;

pub(super) struct Consumer(pub(super) Client);

impl Application for Consumer {
    async fn process(&mut self, generation: &Generation) -> anyhow::Result<()> {
        let client = &mut self.0;
        let mut fetchers = offsets::resume(client, GROUP, &generation.partitions).await?;
        while !generation.revoked.is_cancelled() {
            let mut positions = Offsets::new();
            for fetcher in &mut fetchers {
                fetcher.poll(client).await?;
                positions.insert(fetcher.partition, fetcher.position);
            }
            let request = commit(generation, &positions);
            match client.call(Route::GroupCoordinator(GROUP), OFFSET_COMMIT, request).await {
                Ok(_) => client.context.ledger.lock().committed(GROUP, &positions),
                Err(error) => {
                    let rejection = error.downcast()?;
                    anyhow::ensure!(generation.ends_with(client, rejection)?, rejection);
                }
            }
            // The next commit would hide a late one.
            if client.context.holds_requests() {
                offsets::fetch(client, GROUP, &generation.partitions).await?;
            }
        }
        Ok(())
    }
}

fn commit(generation: &Generation, positions: &Offsets) -> OffsetCommitRequest {
    let partitions = positions.iter().map(|(&index, offset)| OffsetCommitPartition {
        index,
        committed_offset: offset.cast_signed(),
        ..Default::default()
    });
    OffsetCommitRequest {
        group_id: GROUP.to_owned(),
        generation_id_or_member_epoch: generation.id,
        member_id: generation.member_id.clone(),
        group_instance_id: generation.instance_id.clone(),
        topics: vec![OffsetCommitTopic {
            name: INPUT.to_owned(),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}
