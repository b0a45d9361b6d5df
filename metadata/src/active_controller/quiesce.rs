//! Quiesces leaders before a command moves their leaderships: they finish their writes, so no
//! client gets an error with an unknown outcome.
//!
//! Not its job: moving the leaderships. The controller decides in the same way whether or not
//! a leader finished in time, so safety never depends on this. Reasons: `ottla_replication`'s
//! `hold`.

use crate::context::Context;
use crate::context::local_controller::Submitted;
use crate::controller::{Command, Leadership, leaderships_moved_by};
use crate::quorum::network::channel;
use crate::quorum::types::Peer;
use futures::future::join_all;
use ottla_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use ottla_proto::internal::v1::{self as internal, HoldWritesRequest};
use ottla_proto::{ApiError, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// How long a leader may take to drain its writes: many times a sync, and no longer than
/// clients tolerate.
const WITHIN: Duration = Duration::from_millis(500);

/// Further time for its answer, including the connection.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// Submits a command to the controller on this node, after [`prepare`].
pub(crate) async fn submit(context: &Context, command: Command) -> Result<Submitted, ApiError> {
    context.local_controller.until_active().await?;
    prepare(context, &command).await;
    context.local_controller.submit_here(command).await
}

/// Quiesces the leaders of all partitions that `command` would move, in parallel. Returns when
/// they have drained their writes, or have timed out. Only the active controller may call
/// this: no other node is sure to know the current leaders.
pub(crate) async fn prepare(context: &Context, command: &Command) {
    let image = context.image();
    let mut by_leader: BTreeMap<NodeId, Vec<Leadership>> = BTreeMap::new();
    for leadership in leaderships_moved_by(&image, command) {
        by_leader.entry(leadership.leader).or_default().push(leadership);
    }
    let asked = by_leader.into_iter().filter_map(|(leader, leaderships)| {
        let broker = image.brokers.get(&leader)?;
        let peer = Peer { host: broker.host.clone(), port: broker.port };
        Some(async move {
            let wanted = leaderships.len();
            match timeout(WITHIN + ANSWER_WITHIN, ask(context, &peer, leaderships)).await {
                Ok(Ok(finished)) if finished == wanted => {}
                Ok(Ok(finished)) => {
                    tracing::info!(%leader, wanted, finished, "some partitions were not quiesced");
                }
                Ok(Err(error)) => tracing::info!(%leader, %error, "a quiesce request failed"),
                Err(_) => tracing::info!(%leader, "a leader did not respond in time"),
            }
        })
    });
    join_all(asked).await;
}

async fn ask(context: &Context, peer: &Peer, moving: Vec<Leadership>) -> anyhow::Result<usize> {
    let channel = channel::connect(&context.options.network, peer, context.graces.own()).await?;
    let leaderships = moving.into_iter().map(|leadership| internal::Leadership {
        partition: Some(internal::PartitionKey {
            topic_id: leadership.partition.topic.to_wire().into(),
            partition: leadership.partition.index,
        }),
        leader_epoch: leadership.epoch.0,
    });
    let request = HoldWritesRequest {
        cluster_id: context.options.cluster_id.clone(),
        leaderships: leaderships.collect(),
        within_ms: u32::try_from(WITHIN.as_millis()).unwrap_or(u32::MAX),
    };
    let answer = ottla_proto::service_client!(ReplicationServiceClient, channel)
        .hold_writes(request)
        .await?;
    Ok(answer.into_inner().finished.len())
}
