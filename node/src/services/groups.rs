//! `GroupService`: consumer groups, decided by the coordinator of each.

use super::transactions::{check_write, producer};
use super::{Context, group_wire as wire};
use crate::access::{Caller, Session};
use crate::deadline;
use crate::ends::Ends;
use crate::internal_topics;
use crate::lag::{Lag, LagMeter};
use crate::lag_history::LagHistory;
use crate::leaders::Leaders;
use crate::transactions::{Membership, Transactions};
use futures::stream::{self, StreamExt};
use ottla_access::{Operation, Resource};
use ottla_coordinator::classic;
use ottla_coordinator::groups::{
    Commit, Committer, Group, GroupError, GroupId, Heartbeat, InTransaction, OffsetFact,
};
use ottla_coordinator::transactions::Producer;
use ottla_coordinator::{
    Answer, CommittedBy, Coordinator, Refusal, Request as Ask, TransactionalCommit,
};
use ottla_metadata::image::Image;
use ottla_proto::GROUPS_TOPIC;
use ottla_proto::v1::group_service_server::GroupService;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Leader, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// How long leaders are asked whether a commit's offsets are beyond their ends: many round
/// trips, and short compared with a member's session.
const ENDS_PATIENCE: Duration = Duration::from_millis(500);

/// Leaders that are asked at the same time for one commit.
const ENDS_AT_ONCE: usize = 32;

/// How far a group is.
#[derive(Default)]
pub(crate) struct Committed {
    pub(crate) offsets: BTreeMap<PartitionId, OffsetFact>,
    /// Partitions for which an open transaction may change that.
    pub(crate) unstable: BTreeSet<PartitionId>,
}

impl From<Group> for Committed {
    fn from(group: Group) -> Self {
        let unstable = group.pending.into_values().flat_map(|pending| pending.offsets.into_keys());
        Self { unstable: unstable.collect(), offsets: group.offsets }
    }
}

fn transactional(of: v1::TransactionOfProducer) -> Result<(Producer, Membership), ApiError> {
    let v1::TransactionOfProducer { transactional_id, producer_id, producer_epoch } = of;
    let named = producer(Some(v1::ProducerIdentity { producer_id, producer_epoch }))?;
    Ok((named, Membership { id: transactional_id.into(), adds: true }))
}

/// How long the coordinator on another node may take to answer, checks of its leadership among
/// that.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Groups {
    pub(crate) context: Context,
    pub(crate) coordinator: Coordinator,
    pub(crate) ends: Arc<Ends>,
    pub(crate) lags: Arc<LagMeter>,
    pub(crate) lag_history: Arc<LagHistory>,
    pub(crate) leaders: Arc<Leaders>,
    pub(crate) transactions: Transactions,
}

impl Groups {
    fn image(&self) -> Arc<Image> {
        self.context.metadata.image()
    }

    /// The partition of a group. The first call creates the topic.
    pub(crate) async fn place(
        &self,
        group: &str,
        deadline: Instant,
    ) -> Result<PartitionId, ApiError> {
        wire::check_group(group)?;
        let image = internal_topics::existing(&self.context.metadata, GROUPS_TOPIC, deadline);
        Coordinator::partition_of(&*image.await?, group)
            .ok_or_else(|| ApiError::new(R::CoordinatorNotAvailable, "there are no groups yet"))
    }

    /// Passes a request to the group's coordinator, if this node is that.
    async fn ask(&self, group: &str, deadline: Instant, request: Ask) -> Result<Answer, ApiError> {
        self.place(group, deadline).await?;
        let answer = tokio::time::timeout_at(deadline, self.coordinator.ask(group, request));
        match answer.await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(Refusal::Node(error))) => Err(error),
            Ok(Err(Refusal::Group(error))) => Err(wire::refusal(&error)),
            Ok(Err(Refusal::Classic(_))) => Err(unexpected()),
            Err(_) => {
                let message = "the group's coordinator did not answer in time";
                Err(ApiError::new(R::RequestTimedOut, message))
            }
        }
    }

    /// A heartbeat from either port. `session_timeout_ms` replaces the node's for this member.
    pub(crate) async fn member_heartbeat(
        &self,
        caller: &Caller,
        host: String,
        request: v1::HeartbeatRequest,
        session_timeout_ms: Option<u32>,
        deadline: Instant,
    ) -> Result<v1::HeartbeatResponse, ApiError> {
        caller.may(Operation::Read, Resource::group(&request.group))?;
        for topic in request.subscription.iter().flat_map(|wanted| &wanted.topics) {
            caller.may(Operation::Describe, Resource::topic(topic))?;
        }
        let beat = Heartbeat { session_timeout_ms, ..wire::heartbeat(request, host)? };
        let group = Arc::clone(&beat.group);
        let answer = self.ask(&group, deadline, Ask::Heartbeat(beat)).await?;
        let Answer::Heartbeat(answer, heartbeat_interval_ms) = answer else {
            return Err(unexpected());
        };
        let image = self.image();
        let assignment = answer
            .assignment
            .map(|owned| v1::OwnedPartitions { topics: wire::partitions(&image, &owned) });
        Ok(v1::HeartbeatResponse {
            header: self.context.header(),
            member_epoch: answer.epoch,
            heartbeat_interval_ms,
            assignment,
            session_timeout_ms: self.coordinator.options().member_lease_ms(),
        })
    }

    /// Refuses offsets beyond the end of their partition. An offset is accepted if no leader
    /// of its partition answers: the group must be able to go on in the other partitions.
    async fn check_ends(&self, commits: &[Commit], deadline: Instant) -> Result<(), ApiError> {
        let deadline = deadline.min(Instant::now() + ENDS_PATIENCE);
        let image = &self.image();
        // Owned, because the compiler cannot infer the lifetime of a borrow within the stream.
        let checked = commits.iter().cloned().map(|commit| async move {
            let (id, offset) = (commit.partition, commit.offset);
            if self.ends.is_committed(id, offset).await {
                return Ok(());
            }
            match self.ends.look(image, id, offset, deadline).await {
                Ok(place) if offset > place.high_watermark => {
                    Err(wire::beyond_the_end(image, &commit, place.high_watermark))
                }
                Ok(_) => Ok(()),
                Err(error) => {
                    tracing::debug!(partition = %id, %error, "a commit is taken unchecked");
                    Ok(())
                }
            }
        });
        let mut checked = stream::iter(checked).buffered(ENDS_AT_ONCE);
        while let Some(check) = checked.next().await {
            check?;
        }
        Ok(())
    }

    /// The offsets to commit, and the member that commits them. A member takes
    /// UNKNOWN_PARTITION as the end of a partition, so a node that merely lags behind the
    /// metadata must not return it.
    async fn commits(
        &self,
        request: &v1::CommitOffsetsRequest,
        deadline: Instant,
    ) -> Result<(Committer, Vec<Commit>), ApiError> {
        match wire::commits(&self.image(), request) {
            Err(error) if error.reason == R::UnknownPartition => {
                wire::commits(&*self.context.metadata.current_image(deadline).await?, request)
            }
            commits => commits,
        }
    }

    /// Who may not read a topic has nothing to commit there.
    pub(crate) fn check_read(
        &self,
        caller: &Caller,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Result<(), ApiError> {
        let image = self.image();
        let topics: BTreeSet<_> = partitions.map(|id| id.topic).collect();
        let mut names = topics.iter().filter_map(|id| image.topics.get(id));
        names.try_for_each(|topic| caller.may(Operation::Read, Resource::topic(&topic.name)))
    }

    /// A commit that belongs to a transaction, whose coordinator is asked first.
    pub(crate) async fn in_transaction(
        &self,
        (id, group): (PartitionId, &GroupId),
        by: CommittedBy,
        (producer, of): (Producer, Membership),
        commits: Vec<Commit>,
        deadline: Instant,
    ) -> Result<TransactionalCommit, ApiError> {
        let (asked_at, coordinator_epoch) =
            self.transactions.admit_offsets(id, producer, &of, deadline).await?;
        let transaction =
            InTransaction { producer_id: producer.id, epoch: producer.epoch, coordinator_epoch };
        Ok(TransactionalCommit { group: Arc::clone(group), by, transaction, asked_at, commits })
    }

    /// What a group has committed, from another node, which coordinates it.
    pub(crate) async fn committed_at(
        &self,
        coordinator: &Leader,
        group: &str,
    ) -> Result<Committed, ApiError> {
        let asked = v1::FetchOffsetsRequest { group: group.to_owned(), ..Default::default() };
        let mut request = Request::new(asked);
        request.set_timeout(COORDINATOR_PATIENCE);
        let answer = self.leaders.groups(coordinator)?.fetch_offsets(request).await;
        let found = answer.map_err(|status| ApiError::from_status(&status))?.into_inner();
        let unstable = wire::wanted(&found.unstable)?;
        let offsets = found.offsets.into_iter().map(wire::fact).collect::<Result<_, _>>()?;
        Ok(Committed { offsets, unstable })
    }

    async fn group(&self, group: &str, deadline: Instant) -> Result<Answer, ApiError> {
        self.ask(group, deadline, Ask::Get(GroupId::from(group))).await
    }
}

#[tonic::async_trait]
impl GroupService for Groups {
    async fn find_coordinator(
        &self,
        request: Request<v1::FindCoordinatorRequest>,
    ) -> Result<Response<v1::FindCoordinatorResponse>, Status> {
        let group = Resource::group(&request.get_ref().group);
        self.context.caller(&request).may(Operation::Describe, group)?;
        let deadline = deadline::of(request.metadata(), 0);
        let id = self.place(&request.into_inner().group, deadline).await?;
        let image = self.image();
        let found = image.partitions.get(&id).and_then(|partition| {
            Some((image.brokers.get(&partition.leader?)?, partition.leader_epoch))
        });
        let (broker, epoch) = found.ok_or_else(|| {
            ApiError::new(R::CoordinatorNotAvailable, "the group has no coordinator at the moment")
        })?;
        let endpoint = v1::Endpoint { host: broker.host.clone(), port: u32::from(broker.port) };
        Ok(Response::new(v1::FindCoordinatorResponse {
            header: self.context.header(),
            node_id: broker.node_id.0,
            endpoint: Some(endpoint),
            coordinator_epoch: epoch.0,
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let caller = self.context.caller(&request);
        let session = request.extensions().get::<Arc<Session>>();
        let host = session.map_or_else(String::new, |session| session.host().to_string());
        let response = self.member_heartbeat(&caller, host, request.into_inner(), None, deadline);
        Ok(Response::new(response.await?))
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let caller = self.context.caller(&request);
        caller.may(Operation::Read, Resource::group(&request.get_ref().group))?;
        let deadline = deadline::of(request.metadata(), 0);
        let mut request = request.into_inner();
        let transaction = request.transaction.take();
        let group = GroupId::from(request.group.as_str());
        self.place(&group, deadline).await?;
        self.coordinator.check(&group)?;
        let (committer, commits) = self.commits(&request, deadline).await?;
        self.check_read(&caller, commits.iter().map(|commit| commit.partition))?;
        if let Err(beyond) = self.check_ends(&commits, deadline).await {
            // A member that may not commit at all learns that first, since it must join again.
            let nothing = Ask::Commit(Arc::clone(&group), committer, Vec::new());
            self.ask(&group, deadline, nothing).await?;
            return Err(beyond.into());
        }
        let ask = match transaction {
            None => Ask::Commit(Arc::clone(&group), committer, commits),
            Some(of) => {
                check_write(&caller, &of.transactional_id)?;
                let by = CommittedBy::Consumer(committer);
                let (id, of) = (self.place(&group, deadline).await?, transactional(of)?);
                Ask::CommitIn(self.in_transaction((id, &group), by, of, commits, deadline).await?)
            }
        };
        self.ask(&group, deadline, ask).await?;
        Ok(Response::new(v1::CommitOffsetsResponse { header: self.context.header() }))
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let caller = self.context.caller(&request);
        caller.may(Operation::Describe, Resource::group(&request.get_ref().group))?;
        let deadline = deadline::of(request.metadata(), 0);
        let request = request.into_inner();
        let wanted = wire::wanted(&request.partitions)?;
        let found = match self.group(&request.group, deadline).await {
            Ok(Answer::Group(group)) => group,
            Ok(_) => return Err(unexpected().into()),
            // No committed offset is no error for a new reader.
            Err(error) if error.reason == R::UnknownGroup => Box::default(),
            Err(error) => return Err(error.into()),
        };
        let image = self.image();
        let is_seen = |id: &PartitionId| {
            let topic = image.topics.get(&id.topic);
            topic.is_none_or(|topic| caller.sees(Resource::topic(&topic.name)))
        };
        let asked = |id: &PartitionId| (wanted.is_empty() || wanted.contains(id)) && is_seen(id);
        let offsets = found.offsets.iter().filter(|(id, _)| asked(id));
        let offsets = offsets.map(|(id, fact)| wire::committed(&image, *id, fact)).collect();
        let appeared = wire::partitions(&image, &wire::appeared(&found, &wanted));
        let unstable = found.pending.values().flat_map(|pending| pending.offsets.keys());
        let unstable = unstable.copied().filter(|id| asked(id)).collect();
        let unstable = wire::partitions(&image, &unstable);
        let header = self.context.header();
        Ok(Response::new(v1::FetchOffsetsResponse { header, offsets, appeared, unstable }))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let caller = self.context.caller(&request);
        let listed = |id: &GroupId, state: v1::GroupState, members: usize| v1::ListedGroup {
            group: id.to_string(),
            state: state.into(),
            members: u32::try_from(members).unwrap_or(u32::MAX),
        };
        let (groups, classic) = tokio::join!(
            self.coordinator.ask_all(|| Ask::List),
            self.coordinator.ask_all(|| Ask::ListClassic),
        );
        // A classic group's offsets are in the first list as those of a group without members.
        let mut all = BTreeMap::new();
        for answer in groups.into_iter().chain(classic) {
            match answer {
                Answer::Groups(groups) => all.extend(groups.iter().map(|(id, group)| {
                    (id.clone(), listed(id, wire::state(group), group.members.len()))
                })),
                Answer::ClassicGroups(groups) => all.extend(groups.iter().map(|(id, group)| {
                    (id.clone(), listed(id, wire::classic_state(group.state), group.members.len()))
                })),
                _ => return Err(unexpected().into()),
            }
        }
        let groups = all.into_values();
        let groups = groups.filter(|one| caller.sees(Resource::group(&one.group))).collect();
        Ok(Response::new(v1::ListGroupsResponse { header: self.context.header(), groups }))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        let group = Resource::group(&request.get_ref().group);
        self.context.caller(&request).may(Operation::Describe, group)?;
        let deadline = deadline::of(request.metadata(), 0);
        let name = request.into_inner().group;
        let classic = Ask::Classic(GroupId::from(name.as_str()), classic::Request::Describe);
        let classic = match self.ask(&name, deadline, classic).await? {
            Answer::Classic(classic::Answer::Described(group)) => group,
            _ => return Err(unexpected().into()),
        };
        let group = match self.group(&name, deadline).await {
            Ok(Answer::Group(group)) => group,
            Ok(_) => return Err(unexpected().into()),
            // It may have members, and have committed nothing.
            Err(error) if error.reason == R::UnknownGroup && !classic.members.is_empty() => {
                Box::default()
            }
            Err(error) => return Err(error.into()),
        };
        let mut described = wire::describe(&self.image(), &name, &group);
        wire::add_classic(&self.image(), &mut described, &classic);
        described.header = self.context.header();
        Ok(Response::new(described))
    }

    async fn describe_lag(
        &self,
        request: Request<v1::DescribeLagRequest>,
    ) -> Result<Response<v1::DescribeLagResponse>, Status> {
        let caller = self.context.caller(&request);
        let group = request.into_inner().group;
        if !group.is_empty() {
            caller.may(Operation::Describe, Resource::group(&group))?;
        }
        self.lags.measure().await;
        let lags = Arc::clone(&self.lags.shown().borrow());
        let is_asked = |lag: &&Lag| match group.is_empty() {
            true => caller.sees(Resource::group(&lag.group)),
            false => *lag.group == *group,
        };
        let told = |lag: &Lag| v1::PartitionLag {
            group: lag.group.to_string(),
            topic: lag.topic.clone(),
            partition: lag.partition,
            records: lag.records,
            seconds: lag.seconds,
            before: if group.is_empty() { Vec::new() } else { self.lag_history.of(lag) },
        };
        Ok(Response::new(v1::DescribeLagResponse {
            header: self.context.header(),
            partitions: lags.known.iter().filter(is_asked).map(told).collect(),
            left_out: lags.left_out as u64,
        }))
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let group = Resource::group(&request.get_ref().group);
        self.context.caller(&request).may(Operation::Delete, group)?;
        let deadline = deadline::of(request.metadata(), 0);
        let group = GroupId::from(request.into_inner().group);
        self.ask(&group, deadline, Ask::Delete(Arc::clone(&group))).await?;
        Ok(Response::new(v1::DeleteGroupResponse { header: self.context.header() }))
    }
}

/// The coordinator returned an answer of the wrong kind.
fn unexpected() -> ApiError {
    wire::refusal(&GroupError::Invalid("the coordinator gave another answer".to_owned()))
}
