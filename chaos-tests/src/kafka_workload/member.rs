//! A member of a classic group, with eager rebalancing and background heartbeats. It restarts
//! periodically: a dynamic member leaves the group first, a static one does not.

use super::client::{Client, REBALANCE_TIMEOUT, RETRY_BACKOFF, Rejection, Route, millis};
use super::ledger::Lease;
use super::{INPUT, INPUT_PARTITIONS};
use anyhow::Context as _;
use bytes::{BufMut as _, Bytes};
use ottla_kafka::messages::*;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ErrorCode};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// The shortest that Kafka allows by default. Leases rely on it being at most the rebalance
/// timeout.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// Subtracted from each lease: a simulated node's clock runs ahead in the tick before a pause.
const CLOCK_MARGIN: Duration = Duration::from_millis(500);

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(400);

/// Time between two restarts.
const LIFETIME: Range<Duration> = Duration::from_secs(6)..Duration::from_secs(40);

const JOIN_GROUP: i16 = 9;
const SYNC_GROUP: i16 = 5;
const HEARTBEAT: i16 = 4;
const LEAVE_GROUP: i16 = 1;

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "roundrobin";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    Dynamic,
    /// With a `group.instance.id` (KIP-345).
    Static,
}

/// A member's identity and partitions between two rebalances.
pub(super) struct Generation {
    pub(super) id: i32,
    pub(super) member_id: String,
    pub(super) instance_id: Option<String>,
    pub(super) partitions: Vec<i32>,
    /// Cancelled when the application has to give up its partitions.
    pub(super) revoked: CancellationToken,
}

impl Generation {
    /// Ends the generation if a rejection calls for a rejoin, and returns whether it does.
    ///
    /// # Errors
    /// The member was evicted within its session.
    pub(super) fn ends_with(&self, client: &Client, rejection: Rejection) -> anyhow::Result<bool> {
        match rejection.code {
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                evicted(client, rejection)?
            }
            _ => return Ok(false),
        }
        self.revoked.cancel();
        Ok(true)
    }
}

fn evicted(client: &Client, rejection: Rejection) -> anyhow::Result<()> {
    let result = client.context.ledger.lock().evicted(&client.name, client.context.now());
    result.with_context(|| rejection.to_string())
}

/// What a member does with its partitions.
pub(super) trait Application {
    /// Processes records until the partitions are revoked.
    fn process(
        &mut self,
        generation: &Generation,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;
}

pub(super) struct Member {
    client: Client,
    group: &'static str,
    instance_id: Option<String>,
    /// Empty until the coordinator assigns one.
    id: String,
    /// The last generation that it was part of, or -1.
    generation: i32,
}

impl Member {
    pub(super) fn new(client: Client, group: &'static str, membership: Membership) -> Self {
        let instance_id = (membership == Membership::Static).then(|| client.name.clone());
        Self { client, group, instance_id, id: String::new(), generation: -1 }
    }

    /// Runs until the workload stops.
    pub(super) async fn run(mut self, mut application: impl Application) -> anyhow::Result<()> {
        while !self.client.context.stop.is_cancelled() {
            if let Err(error) = self.run_until_restart(&mut application).await {
                self.client.log(&format!("failed: {error:#}"));
                return Err(error.context(self.client.name));
            }
        }
        Ok(())
    }

    async fn run_until_restart(
        &mut self,
        application: &mut impl Application,
    ) -> anyhow::Result<()> {
        let restart_at = Instant::now() + rand::random_range(LIFETIME);
        let stop = self.client.context.stop.clone();
        while Instant::now() < restart_at {
            let Some(generation) = stop.run_until_cancelled(self.join()).await.transpose()? else {
                return Ok(());
            };
            let work = async {
                if generation.partitions.is_empty() {
                    generation.revoked.cancelled().await;
                    return Ok(());
                }
                application.process(&generation).await
            };
            tokio::select! {
                result = work => result?,
                result = self.send_heartbeats(&generation, restart_at) => result?,
            }
            self.client.context.ledger.lock().revoke(&self.client.name);
        }
        self.close().await
    }

    async fn join(&mut self) -> anyhow::Result<Generation> {
        loop {
            let rejection: Rejection = match self.join_and_sync().await {
                Ok(generation) => return Ok(generation),
                Err(error) => error.downcast()?,
            };
            match rejection.code {
                _ if rejection.is_fatal() => return Err(rejection.into()),
                ErrorCode::MemberIdRequired => {}
                ErrorCode::UnknownMemberId => {
                    evicted(&self.client, rejection)?;
                    self.id.clear();
                }
                _ => sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn join_and_sync(&mut self) -> anyhow::Result<Generation> {
        let route = Route::GroupCoordinator(self.group);
        let metadata = subscription(self.generation);
        let request = JoinGroupRequest {
            group_id: self.group.to_owned(),
            session_timeout_ms: millis(SESSION_TIMEOUT),
            rebalance_timeout_ms: millis(REBALANCE_TIMEOUT),
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![JoinGroupProtocol { name: ASSIGNOR.to_owned(), metadata }],
            reason: None,
        };
        let joined = self.client.pipeline(route, JOIN_GROUP, &mut [request]).await?.remove(0);
        if matches!(joined.error_code, ErrorCode::None | ErrorCode::MemberIdRequired) {
            self.id.clone_from(&joined.member_id);
        }
        if let Some(rejection) = Rejection::of::<JoinGroupRequest>(JOIN_GROUP, &joined) {
            return Err(rejection.into());
        }
        let assigns = joined.leader == self.id && !joined.skip_assignment;
        let request = SyncGroupRequest {
            group_id: self.group.to_owned(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(ASSIGNOR.to_owned()),
            assignments: if assigns { assign(&joined) } else { Vec::new() },
        };
        let assignment = self.client.call(route, SYNC_GROUP, request).await?.assignment;
        let topics = ConsumerAssignment::decode(assignment).context("the assignment")?.topics;
        self.generation = joined.generation_id;
        let generation = Generation {
            id: self.generation,
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            partitions: topics.into_iter().flat_map(|topic| topic.partitions).collect(),
            revoked: self.client.context.stop.child_token(),
        };
        self.client.log(&format!("generation {}: owns {:?}", generation.id, generation.partitions));
        self.renew_lease(&generation)?;
        Ok(generation)
    }

    /// Returns only with an error. Heartbeats continue while the application finishes its work.
    async fn send_heartbeats(
        &mut self,
        generation: &Generation,
        restart_at: Instant,
    ) -> anyhow::Result<()> {
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            if Instant::now() >= restart_at {
                generation.revoked.cancel();
            }
            let request = HeartbeatRequest {
                group_id: self.group.to_owned(),
                generation_id: generation.id,
                member_id: self.id.clone(),
                group_instance_id: self.instance_id.clone(),
            };
            match self.client.call(Route::GroupCoordinator(self.group), HEARTBEAT, request).await {
                Ok(_) => self.renew_lease(generation)?,
                Err(error) => {
                    let rejection = error.downcast()?;
                    anyhow::ensure!(generation.ends_with(&self.client, rejection)?, rejection);
                }
            }
        }
    }

    fn renew_lease(&self, generation: &Generation) -> anyhow::Result<()> {
        let Client { context, name, sent_at, .. } = &self.client;
        let until = *sent_at + SESSION_TIMEOUT - CLOCK_MARGIN;
        let lease = Lease { group: self.group, partitions: generation.partitions.clone(), until };
        context.ledger.lock().renew(name, lease, context.now())
    }

    async fn close(&mut self) -> anyhow::Result<()> {
        self.client.log("restarts");
        self.client.context.ledger.lock().release(&self.client.name);
        self.generation = -1;
        let (group_id, member_id) = (self.group.to_owned(), std::mem::take(&mut self.id));
        if self.instance_id.is_none() {
            // Real clients ignore the code of this response.
            let mut request = [LeaveGroupRequest { group_id, member_id, members: Vec::new() }];
            let route = Route::GroupCoordinator(self.group);
            self.client.pipeline(route, LEAVE_GROUP, &mut request).await?;
        }
        Ok(())
    }
}

/// `ConsumerProtocolSubscription` version 2. As in Java, its bytes change with the generation.
fn subscription(generation: i32) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(2);
    bytes.put_i32(1);
    bytes.put_i16(INPUT.len() as i16);
    bytes.put_slice(INPUT.as_bytes());
    bytes.put_i32(-1); // No user data.
    bytes.put_i32(0); // No owned partitions.
    bytes.put_i32(generation);
    bytes.into()
}

/// Round robin from a random member, so that most rebalances move partitions.
fn assign(joined: &JoinGroupResponse) -> Vec<SyncGroupAssignment> {
    let (members, shift) = (joined.members.len(), usize::from(rand::random::<u8>()));
    let assignment = |(index, member): (usize, &JoinedMember)| {
        let partitions = (0..INPUT_PARTITIONS).skip((index + shift) % members).step_by(members);
        let topics =
            vec![AssignedTopic { name: INPUT.to_owned(), partitions: partitions.collect() }];
        let assignment = ConsumerAssignment { topics, ..Default::default() }.encode();
        SyncGroupAssignment { member_id: member.member_id.clone(), assignment }
    };
    joined.members.iter().enumerate().map(assignment).collect()
}
