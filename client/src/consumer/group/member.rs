//! The task of a group member, which carries out what [`Membership`] decides.

use crate::ClientError;
use crate::backoff::Backoff;
use crate::consumer::fetch::shelf::Held;
use crate::consumer::group::coordinator::CoordinatorLink;
use crate::consumer::group::membership::{
    Beat, Departure, Effect, End, Event, Membership, Millis, Partitions, Refused, Told,
};
use crate::consumer::group::reset_position::{begin, ids, listed};
use crate::consumer::shared::{Asked, Command, Shared};
use crate::consumer::types::Subscription;
use crate::consumer::types::{ConsumerError, ConsumerEvent, TopicPartition};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use ottla_proto::v1::{self, ErrorReason as R, heartbeat_request};
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Queue length for commands from the application and the commit task. Both wait while it is
/// full.
pub(crate) const COMMANDS_WAITING: usize = 64;

/// Session timeout if the coordinator sends none: its default.
const DEFAULT_SESSION: Duration = Duration::from_secs(10);

/// Pause before a static member retries while its instance id is still in use.
const NAME_AGAIN: Duration = Duration::from_millis(500);

/// How long a member may take to leave the group.
pub(crate) const LEAVE_PATIENCE: Duration = Duration::from_secs(10);

type Answer = Result<v1::HeartbeatResponse, ClientError>;

pub(crate) struct MemberTask {
    shared: Arc<Shared>,
    link: CoordinatorLink,
    group: Arc<str>,
    core: Membership,
    commands: mpsc::Receiver<Command>,
    names: HashMap<TopicId, Arc<str>>,
    /// Tasks that request start offsets or queue released partitions.
    starts: JoinSet<()>,
    beat: Option<BoxFuture<'static, Answer>>,
    /// Number of the last heartbeat. A late answer to one that was given up is ignored.
    sequence: u64,
    backoff: Backoff,
    /// When it began, by the clock of its lease.
    begun: Duration,
    /// The coordinator's last refusal.
    refusal: Option<ClientError>,
    leaving: Option<Instant>,
}

impl MemberTask {
    pub(crate) fn new(
        shared: Arc<Shared>,
        link: CoordinatorLink,
        group: Arc<str>,
        subscription: Subscription,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        let (is_static, begun) = (shared.options.instance_id.is_some(), (shared.clock)());
        Self {
            shared,
            link,
            group,
            core: Membership::new(subscription, is_static, 0),
            commands,
            names: HashMap::new(),
            starts: JoinSet::new(),
            beat: None,
            sequence: 0,
            backoff: Backoff::default(),
            begun,
            refusal: None,
            leaving: None,
        }
    }

    /// Runs until the member has left, or the group refuses it for good.
    pub(crate) async fn run(mut self) {
        let mut event = Event::Time;
        loop {
            let effects = self.core.on(event, self.now());
            let lease = self.begun + Duration::from_millis(self.core.lease());
            self.shared.lease.send_replace(Some(lease));
            self.shared.epoch.send_replace(self.core.epoch());
            self.shared.news.notify_one();
            for effect in effects {
                if self.carry_out(effect).await {
                    return self.end();
                }
            }
            if self.leaving.is_some() {
                let held = self.shared.shelf.lock().give_up_telling();
                self.shared.give_back(held);
            }
            event = match self.next().await {
                Some(event) => event,
                None => return self.end(),
            };
        }
    }

    fn end(self) {
        let held = self.shared.shelf.lock().held();
        self.shared.remove(&held);
        self.shared.epoch.send_replace(None);
        self.shared.closed.send_replace(true);
        self.shared.news.notify_one();
    }

    fn now(&self) -> Millis {
        let elapsed = (self.shared.clock)().saturating_sub(self.begun);
        u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
    }

    /// Waits for the next event. `None` when leaving has taken too long.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let now = self.now();
            let wait = |at: Millis| Duration::from_millis(at.saturating_sub(now));
            let deadline = self.core.next_deadline().map(|at| Instant::now() + wait(at));
            let absent = self.absent_at();
            let at = |at: Option<Instant>| OptionFuture::from(at.map(sleep_until));
            tokio::select! {
                biased;
                command = self.commands.recv() => match command? {
                    Command::Released(ids) => return Some(Event::Released(ids.into_iter().collect())),
                    Command::Subscribe(subscription) => return Some(Event::Subscribe(subscription)),
                    Command::Present => return Some(Event::Present),
                    Command::Leave => {
                        self.leaving = Some(Instant::now() + LEAVE_PATIENCE);
                        return Some(Event::Leave);
                    }
                },
                answer = async { self.beat.as_mut().expect("guarded").await },
                    if self.beat.is_some() => {
                    self.beat = None;
                    return Some(self.heard(answer));
                }
                Some(_) = self.starts.join_next() => {}
                Some(()) = at(deadline) => return Some(Event::Time),
                Some(()) = at(self.leaving) => return None,
                Some(()) = at(absent) => if self.gives_up_waiting() {
                    return Some(Event::Absent);
                },
            }
        }
    }

    /// When the application will have been silent for longer than `max_poll_interval`.
    fn absent_at(&self) -> Option<Instant> {
        let presence = self.shared.presence.lock();
        let is_here = presence.waiting > 0 || presence.absent || self.leaving.is_some();
        let limit = self.shared.options.max_poll_interval;
        // While the application waits for records this is only a later time to check again.
        Some(if is_here { Instant::now() + limit } else { presence.last + limit })
    }

    fn gives_up_waiting(&self) -> bool {
        let limit = self.shared.options.max_poll_interval;
        let mut presence = self.shared.presence.lock();
        let is_absent =
            presence.waiting == 0 && !presence.absent && presence.last.elapsed() >= limit;
        presence.absent |= is_absent;
        if is_absent {
            tracing::warn!(group = %self.group, "not polled in time; leaving the group");
        }
        is_absent
    }

    fn heard(&mut self, answer: Answer) -> Event {
        let error = match answer {
            Ok(answer) => {
                self.backoff = Backoff::default();
                return Event::Told(self.told(answer));
            }
            Err(error) => error,
        };
        let group = &self.group;
        tracing::debug!(%group, %error, "no response to a heartbeat");
        let wait = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let refused = match error.reason() {
            Some(R::UnknownMember | R::FencedMemberEpoch | R::UnknownGroup) => {
                tracing::info!(%group, %error, "removed from the group; rejoining");
                Event::Refused(Refused::PutOut, 0)
            }
            Some(R::UnreleasedInstance) => Event::Refused(Refused::NameTaken, wait(NAME_AGAIN)),
            _ if error.is_retriable() || matches!(error, ClientError::DeadlineExceeded { .. }) => {
                let pause = self.backoff.next().max(error.retry_after().unwrap_or_default());
                return Event::Lost { wait: wait(pause) };
            }
            _ => Event::Refused(Refused::ForGood, 0),
        };
        self.refusal = Some(error);
        refused
    }

    fn told(&mut self, answer: v1::HeartbeatResponse) -> Told {
        let assigned = answer.assignment.map(|assignment| {
            for listed in &assignment.topics {
                let Some(topic) = TopicId::from_wire(&listed.topic_id) else { continue };
                self.names.insert(topic, listed.topic.as_str().into());
            }
            ids(&assignment.topics).collect()
        });
        let session = match answer.session_timeout_ms {
            0 => DEFAULT_SESSION.as_secs() * 1_000,
            ms => ms.into(),
        };
        let interval = answer.heartbeat_interval_ms.into();
        Told { epoch: answer.member_epoch, interval, session, assigned }
    }

    /// Returns true if the membership has ended.
    async fn carry_out(&mut self, effect: Effect) -> bool {
        match effect {
            Effect::Send(beat) => {
                self.sequence += 1;
                let (link, request) = (self.link.clone(), self.request(beat));
                self.beat = Some(async move { link.heartbeat(request).await }.boxed());
            }
            Effect::Start(ids) => self.start(&ids),
            Effect::Stop(ids) => {
                let ids: Vec<PartitionId> = ids.into_iter().collect();
                let free = self.shared.shelf.lock().stop(&ids);
                self.shared.news.notify_one();
                self.released(free);
            }
            Effect::Lose(ids) => {
                let ids: Vec<PartitionId> = ids.into_iter().collect();
                self.shared.tell(|shelf| shelf.lose(&ids));
                self.shared.share_window();
                self.released(ids);
            }
            Effect::Ended(End::Left) => return true,
            Effect::Ended(End::Refused) => {
                let group = self.group.to_string();
                let error = self.refusal.take().unwrap_or(ClientError::Closed);
                self.shared.tell(|shelf| shelf.error(ConsumerError::Group { group, error }));
                return true;
            }
        }
        false
    }

    /// Queues the event that these partitions are released.
    fn released(&mut self, ids: Vec<PartitionId>) {
        if ids.is_empty() {
            return;
        }
        let commands = self.shared.commands.clone();
        self.starts.spawn(async move {
            // Fails if the member task has ended.
            let _ = commands.send(Command::Released(ids)).await;
        });
    }

    /// Takes over the assigned partitions, and asks the coordinator where to begin.
    fn start(&mut self, ids: &Partitions) {
        let mut begins = BTreeMap::new();
        for id in ids {
            // A topic that was just deleted has no name. Its partitions will be revoked.
            let Some(name) = self.names.get(&id.topic).filter(|name| !name.is_empty()) else {
                continue;
            };
            let partition = TopicPartition::new(Arc::clone(name), id.index);
            begins.insert(*id, self.shared.add(partition, Some(*id)));
        }
        let partitions = begins.values().map(|held| held.partition.clone()).collect();
        self.shared.tell(|shelf| shelf.event(ConsumerEvent::Assigned(partitions)));
        self.starts.spawn(begin(Arc::clone(&self.shared), self.link.clone(), begins));
    }

    fn request(&self, beat: Beat) -> v1::HeartbeatRequest {
        let (options, joins) = (&self.shared.options, beat.epoch == 0);
        let departure = beat.departure.map(|departure| match departure {
            Departure::Leave => heartbeat_request::Departure::Leave(true),
            Departure::Pause => heartbeat_request::Departure::Pause(true),
        });
        let patience = options.max_poll_interval.as_millis();
        v1::HeartbeatRequest {
            group: self.group.to_string(),
            member_id: self.shared.member_id.clone(),
            member_epoch: beat.epoch,
            instance_id: options.instance_id.clone(),
            rack: options.rack.clone(),
            rebalance_timeout_ms: u32::try_from(patience).unwrap_or(u32::MAX).max(1),
            subscription: beat
                .subscription
                .map(|wanted| v1::Subscription { topics: wanted.topics, pattern: wanted.pattern }),
            assignor: options.assignor.clone().filter(|_| joins),
            owned: beat.held.map(|held| v1::OwnedPartitions { topics: listed(&held) }),
            client_id: options.client_id.clone(),
            departure,
            sequence: self.sequence,
            session_timeout_ms: self.shared.session_timeout_ms,
            fencing_token: None,
        }
    }
}

impl Shared {
    /// Releases partitions after the application was told of their revocation.
    pub(crate) fn give_back(self: &Arc<Self>, held: Vec<Held>) {
        if held.is_empty() {
            return;
        }
        let commits = self.commits.clone();
        tokio::spawn(async move {
            // Fails if the consumer has ended, and has released everything with it.
            let _ = commits.send(Asked::Release(held)).await;
        });
    }
}
