//! `ShareGroupService`: jobs for workers, and what groups have to do.

mod work;

use super::Context;
use super::group_wire::check_group;
use crate::access::{Caller, Session};
use crate::deadline;
use crate::ends::Ends;
use crate::shares::{Shares, keeper, unexpected};
use futures::future::{join_all, try_join_all};
use ottla_access::{Operation, Resource};
use ottla_coordinator::groups::GroupId;
use ottla_coordinator::{ShareAnswer, ShareCoordinator, ShareRequest};
use ottla_metadata::controller::check_topic_name;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::share_coordinator_service_server::ShareCoordinatorService;
use ottla_proto::v1::share_group_service_server::ShareGroupService;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, CLIENT_ID_HEADER, Offset, PartitionId};
use ottla_replication::Replicas;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// How long leaders are asked how much there is to do. Partitions without an answer by then count
/// as read.
const ENDS_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct ShareGroups {
    pub(crate) context: Context,
    pub(crate) shares: Shares,
    pub(crate) ends: Arc<Ends>,
}

/// Most topics of one worker.
const MAX_TOPICS: usize = 1_000;

fn partition_of(image: &Image, topic: &str, index: u32) -> Result<PartitionId, ApiError> {
    let unknown = || ApiError::new(R::UnknownTopic, format!("there is no topic {topic:?}"));
    let topic = image.topic_by_name(topic).ok_or_else(unknown)?;
    if index >= topic.partitions {
        let (name, count) = (&topic.name, topic.partitions);
        let message = format!("topic {name} has partitions 0 to {}, not {index}", count - 1);
        return Err(ApiError::new(R::UnknownPartition, message));
    }
    Ok(PartitionId { topic: topic.id, index })
}

impl ShareGroups {
    fn check(&self, caller: &Caller, operation: Operation, group: &str) -> Result<(), ApiError> {
        check_group(group)?;
        caller.may(operation, Resource::group(group))
    }

    async fn ask(
        &self,
        group: &str,
        request: ShareRequest,
        deadline: Instant,
    ) -> Result<ShareAnswer, ApiError> {
        self.shares.ask(&GroupId::from(group), request, deadline).await
    }

    /// Sets options before it adds topics: they say where the group begins in them.
    async fn alter(
        &self,
        request: v1::AlterShareGroupRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let before = match self.coordinated(&request.group, deadline).await {
            Err(error) if error.reason == R::UnknownGroup => Default::default(),
            found => found?,
        };
        check_no_cycle(&before, &request)?;
        let v1::AlterShareGroupRequest { group, options, replace, topics, fencing_token } = request;
        let mut partitions = Vec::new();
        for topic in BTreeSet::from_iter(topics) {
            partitions.extend(self.offsets(&topic, deadline).await?);
        }
        let alter = ShareRequest::Alter(Box::new(options.unwrap_or_default()), replace);
        self.ask(&group, alter.fenced(fencing_token), deadline).await?;
        if !partitions.is_empty() {
            self.ask(&group, ShareRequest::Subscribe(partitions), deadline).await?;
        }
        Ok(())
    }

    /// Where each partition of a topic begins and ends now.
    async fn offsets(
        &self,
        topic: &str,
        deadline: Instant,
    ) -> Result<Vec<(PartitionId, Range<Offset>)>, ApiError> {
        let image = &self.context.metadata.current_image(deadline).await?;
        let topic = partition_of(image, topic, 0)?.topic;
        let looks = image.partitions_of(topic).map(|(id, _)| async move {
            let place = self.ends.look(image, id, 0, deadline).await?;
            let end = place.high_watermark;
            Ok((id, place.next.map_or(end, |first| first.offset)..end))
        });
        try_join_all(looks).await
    }

    /// Adds what only the leaders of its partitions know: how much is not read yet, and how long
    /// the next job waits.
    async fn measure(&self, of: &mut v1::DescribeShareGroupResponse) {
        let image = self.context.metadata.image();
        let deadline = Instant::now() + ENDS_PATIENCE;
        let looks = of.partitions.iter().map(|queue| {
            let image = &image;
            async move {
                let id = partition_of(image, &queue.topic, queue.partition).ok()?;
                let place = self.ends.look(image, id, queue.next, deadline).await.ok()?;
                let unread = place.next.map_or(0, |next| place.high_watermark - next.offset);
                let next = match queue.first_ready {
                    Some(ready) => self.ends.look(image, id, ready, deadline).await.ok()?.next,
                    None => place.next,
                };
                Some((unread, next.map(|next| next.written_ms)))
            }
        });
        let looks = join_all(looks).await;
        let mut group = of.group.take().unwrap_or_default();
        for (queue, look) in of.partitions.iter_mut().zip(looks) {
            let Some((unread, oldest_ms)) = look else { continue };
            queue.unread = unread;
            group.unread += unread;
            group.oldest_ms = [group.oldest_ms, oldest_ms].into_iter().flatten().min();
        }
        of.group = Some(group);
    }

    /// A group with how much there is to do.
    pub(crate) async fn describe(
        &self,
        group: &str,
        deadline: Instant,
    ) -> Result<v1::DescribeShareGroupResponse, ApiError> {
        let mut found = self.coordinated(group, deadline).await?;
        self.measure(&mut found).await;
        Ok(found)
    }

    /// What its coordinator knows of a group.
    async fn coordinated(
        &self,
        group: &str,
        deadline: Instant,
    ) -> Result<v1::DescribeShareGroupResponse, ApiError> {
        match self.ask(group, ShareRequest::Describe, deadline).await? {
            ShareAnswer::Described(mut found) => Ok(found.pop().unwrap_or_default()),
            answer => Err(unexpected(&answer)),
        }
    }

    /// Those that this node coordinates.
    pub(crate) async fn list(&self) -> Vec<v1::ListedShareGroup> {
        let mut all = self.shares.coordinator.list().await;
        join_all(all.iter_mut().map(|one| self.measure(one))).await;
        all.into_iter().filter_map(|one| one.group).collect()
    }
}

/// Refuses to make a group's dead letters its jobs: one that always fails would fill the disks.
fn check_no_cycle(
    before: &v1::DescribeShareGroupResponse,
    change: &v1::AlterShareGroupRequest,
) -> Result<(), ApiError> {
    let kept = before.options.iter().filter(|_| !change.replace);
    let dead = change.options.iter().chain(kept).find_map(|set| set.dead_letter_topic.as_ref());
    let mut topics = before.partitions.iter().map(|queue| &queue.topic).chain(&change.topics);
    // Until it has a topic, that with its name is meant.
    let first = topics.next().unwrap_or(&change.group);
    match topics.chain([first]).find(|topic| Some(*topic) == dead) {
        Some(topic) => Err(ApiError::new(
            R::InvalidConfig,
            format!(
                "dead letters in {topic:?} would be this queue's jobs again: use another topic"
            ),
        )),
        None => Ok(()),
    }
}

#[tonic::async_trait]
impl ShareGroupService for ShareGroups {
    type WorkStream = ReceiverStream<Result<v1::WorkResponse, Status>>;

    async fn work(
        &self,
        request: Request<Streaming<v1::WorkRequest>>,
    ) -> Result<Response<Self::WorkStream>, Status> {
        let caller = self.context.caller(&request);
        let session = request.extensions().get::<Arc<Session>>();
        let host = session.map_or_else(String::new, |session| session.host().to_string());
        let client_id = request.metadata().get(CLIENT_ID_HEADER);
        let client_id = client_id.and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned();
        let requests = request.into_inner();
        Ok(Response::new(work::serve(self.clone(), caller, (client_id, host), requests)))
    }

    async fn list_share_groups(
        &self,
        request: Request<v1::ListShareGroupsRequest>,
    ) -> Result<Response<v1::ListShareGroupsResponse>, Status> {
        let caller = self.context.caller(&request);
        let groups = self.list().await.into_iter();
        let groups = groups.filter(|one| caller.sees(Resource::group(&one.group))).collect();
        Ok(Response::new(v1::ListShareGroupsResponse { header: self.context.header(), groups }))
    }

    async fn describe_share_group(
        &self,
        request: Request<v1::DescribeShareGroupRequest>,
    ) -> Result<Response<v1::DescribeShareGroupResponse>, Status> {
        let (caller, deadline) =
            (self.context.caller(&request), deadline::of(request.metadata(), 0));
        let group = request.into_inner().group;
        self.check(&caller, Operation::Describe, &group)?;
        let mut found = self.describe(&group, deadline).await?;
        let image = self.context.metadata.image();
        let place = ShareCoordinator::partition_of(&image, &group);
        let leader = place.and_then(|place| image.partitions.get(&place)?.leader);
        found.coordinator_id = leader.map_or(0, |leader| leader.0);
        found.header = self.context.header();
        Ok(Response::new(found))
    }

    async fn alter_share_group(
        &self,
        request: Request<v1::AlterShareGroupRequest>,
    ) -> Result<Response<v1::AlterShareGroupResponse>, Status> {
        let (caller, deadline) =
            (self.context.caller(&request), deadline::of(request.metadata(), 0));
        let request = request.into_inner();
        self.check(&caller, Operation::Alter, &request.group)?;
        let change = format!("{request:?}");
        let dead_letters = request.options.as_ref().and_then(|set| set.dead_letter_topic.as_ref());
        // The nodes write there for the caller.
        if let Some(topic) = dead_letters.filter(|topic| !topic.is_empty()) {
            check_topic_name(topic)?;
            caller.may(Operation::Write, Resource::topic(topic))?;
        }
        for topic in &request.topics {
            caller.may(Operation::Read, Resource::topic(topic))?;
        }
        let altered = self.alter(request, deadline).await;
        if altered.as_ref().err().and_then(ApiError::fencing_token).is_none() {
            caller.audit(&change, &altered);
        }
        altered?;
        Ok(Response::new(v1::AlterShareGroupResponse { header: self.context.header() }))
    }

    async fn cancel_jobs(
        &self,
        request: Request<v1::CancelJobsRequest>,
    ) -> Result<Response<v1::CancelJobsResponse>, Status> {
        let (caller, deadline) =
            (self.context.caller(&request), deadline::of(request.metadata(), 0));
        let request = request.into_inner();
        self.check(&caller, Operation::Read, &request.group)?;
        let all = match (request.partition, request.offset) {
            (Some(index), Some(offset)) => {
                let image = self.context.metadata.current_image(deadline).await?;
                let partition = partition_of(&image, &request.topic, index)?;
                vec![ShareRequest::Cancel { partition, offset, all_before: false }]
            }
            (None, None) => {
                let all_of = |(partition, Range { end, .. })| ShareRequest::Cancel {
                    partition,
                    offset: end,
                    all_before: true,
                };
                self.offsets(&request.topic, deadline).await?.into_iter().map(all_of).collect()
            }
            _ => {
                let message = "partition and offset name one job: give both, or none for all";
                return Err(ApiError::new(R::InvalidRequest, message).into());
            }
        };
        let mut cancelled = 0;
        // All offsets are fixed by now, so only the first request needs the token.
        let mut token = request.fencing_token;
        for one in all {
            match self.ask(&request.group, one.fenced(token.take()), deadline).await? {
                ShareAnswer::Cancelled(count) => cancelled += count,
                answer => return Err(unexpected(&answer).into()),
            }
        }
        Ok(Response::new(v1::CancelJobsResponse { header: self.context.header(), cancelled }))
    }

    async fn delete_share_group(
        &self,
        request: Request<v1::DeleteShareGroupRequest>,
    ) -> Result<Response<v1::DeleteShareGroupResponse>, Status> {
        let (caller, deadline) =
            (self.context.caller(&request), deadline::of(request.metadata(), 0));
        let v1::DeleteShareGroupRequest { group, fencing_token } = request.into_inner();
        self.check(&caller, Operation::Delete, &group)?;
        self.ask(&group, ShareRequest::Delete.fenced(fencing_token), deadline).await?;
        Ok(Response::new(v1::DeleteShareGroupResponse { header: self.context.header() }))
    }
}

/// The coordinator here, for other nodes.
pub(crate) struct BetweenNodes {
    pub(crate) shares: Shares,
    pub(crate) replicas: Replicas,
}

#[tonic::async_trait]
impl ShareCoordinatorService for BetweenNodes {
    async fn share(
        &self,
        request: Request<wire::ShareRequest>,
    ) -> Result<Response<wire::ShareResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let (group, request, wait_ms) = ShareRequest::decode(request.into_inner())?;
        let deadline = match request {
            ShareRequest::Take { .. } => {
                deadline.min(Instant::now() + Duration::from_millis(wait_ms.into()))
            }
            _ => deadline,
        };
        let answer = self.shares.ask_here(&group, request, deadline).await?;
        Ok(Response::new(answer.encode()))
    }

    async fn hold(
        &self,
        request: Request<wire::HoldRequest>,
    ) -> Result<Response<wire::HoldResponse>, Status> {
        self.replicas.hold(keeper::read(request.into_inner())?);
        Ok(Response::new(wire::HoldResponse {}))
    }
}
