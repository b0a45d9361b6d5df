//! The task that owns the groups of one partition while this node leads it.
//!
//! It takes the requests that wait, decides them one after the other, writes all results in
//! one batch, and answers when that is committed. So no answer tells of anything that could
//! still be lost, and thousands of groups share a write. After a failed write, whose outcome
//! is unknown, the groups are read from the log again.
//!
//! Answers that rely on this node still being the coordinator need proof that no other node
//! has taken over:
//!
//! - a heartbeat that changes nothing, by the coordinator's lease ([`Groups::coordinator_lease_expired`]);
//! - the state of a group, or a refusal, by asking each time. A coordinator that was frozen or
//!   cut off would answer with old state.

mod classic_requests;
mod turn;

use crate::classic::{self, ClassicGroups};
use crate::ended::Ended;
use crate::groups::{
    Commit, Committer, Fact, Group, GroupError, GroupId, GroupOptions, Groups, Heartbeat,
    HeartbeatAnswer, InTransaction, Now,
};
use crate::log::{Led, wall_ms};
use crate::markers::Marker;
use crate::node_members::{NodeMembers, Share};
use crate::records::{FactRecord, UnreadableFact};
use crate::refusal::{Refusal, not_coordinator};
use crate::shards::{self, until_led};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, GROUPS_TOPIC, MAX_BATCH_BYTES, Offset, PartitionId};
use ottla_replication::{LocalPartition, Replicas};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use turn::{Turn, bytes};

/// Requests decided in one turn: as many as arrive during a disk sync at some 100,000 a
/// second.
const REQUESTS_PER_TURN: usize = 512;

/// Facts of one turn that follow from time or from topics: some hundred kilobytes. The rest
/// comes in the next turn.
const FACTS_PER_TURN: usize = 4096;

/// Largest facts of one request, in bytes. On top of an almost full turn they still fit into
/// one batch.
const REQUEST_BYTES: usize = MAX_BATCH_BYTES / 2;

/// Pause before groups are read again after a failed read or write.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// How often old offsets are looked for. They are days old, so seldom is enough.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// A request to a shard.
#[derive(Debug)]
pub enum Request {
    /// A member joins, stays or leaves.
    Heartbeat(Heartbeat),
    /// Commit offsets of a group.
    Commit(GroupId, Committer, Vec<Commit>),
    /// Commit offsets of a group once a transaction is committed.
    CommitIn(TransactionalCommit),
    /// A transaction has ended: its offsets count, or do not.
    EndTransaction(Marker),
    /// A member of a classic group.
    Classic(GroupId, classic::Request),
    /// Describe a group.
    Get(GroupId),
    /// Describe all groups.
    List,
    /// The classic groups that have members.
    ListClassic,
    /// All committed offsets, for the lag.
    Offsets,
    /// Delete committed offsets of a group.
    DeleteOffsets(GroupId, BTreeSet<PartitionId>),
    /// Delete a group.
    Delete(GroupId),
}

/// Offsets that belong to a transaction.
#[derive(Debug)]
pub struct TransactionalCommit {
    /// The group.
    pub group: GroupId,
    /// Who says so.
    pub by: CommittedBy,
    /// The transaction, which its coordinator says is open.
    pub transaction: InTransaction,
    /// When it was asked.
    pub asked_at: Instant,
    /// The offsets.
    pub commits: Vec<Commit>,
}

/// A consumer whose offsets a transaction commits.
#[derive(Debug)]
pub enum CommittedBy {
    /// As it names itself with us.
    Consumer(Committer),
    /// As a member names itself in Kafka's protocol, whichever kind of group it is in.
    Member(classic::Member),
}

/// What a shard answers.
#[derive(Debug)]
pub enum Answer {
    /// To a heartbeat, with the milliseconds until the next one is due.
    Heartbeat(HeartbeatAnswer, u32),
    /// The change was made, and there is no more to say.
    Done,
    /// The transaction has no offsets here any more that wait for its end.
    Ended,
    /// To a member of a classic group.
    Classic(classic::Answer),
    /// The group that was asked for.
    Group(Box<Group>),
    /// All groups, by name.
    Groups(Vec<(GroupId, Group)>),
    ClassicGroups(Vec<(GroupId, classic::Described)>),
    /// What is committed, by group and partition.
    Offsets(Vec<(GroupId, PartitionId, Offset)>),
}

type Caller = shards::Caller<Answer, Refusal>;

pub(crate) struct Asked {
    pub(crate) request: Request,
    pub(crate) reply: Caller,
}

/// Serves whenever this node leads the partition. Ends when the node does not host it any
/// more.
pub(crate) async fn run(
    replicas: Replicas,
    id: PartitionId,
    options: GroupOptions,
    members: NodeMembers,
    mut mailbox: mpsc::Receiver<Asked>,
) {
    let begun = Instant::now();
    // Fails when the caller has stopped waiting.
    let refuse = |asked: Asked, error: ApiError| drop(asked.reply.send(Err(error.into())));
    while let Some(mut state) = replicas.watch(id) {
        let led = until_led(&replicas, id, &mut state, &mut mailbox, refuse).await;
        let Some(epoch) = led else { return };
        let led = Led { replicas: replicas.clone(), topic: GROUPS_TOPIC, id, epoch };
        let mut groups = Groups::new(options);
        let mut classic = ClassicGroups::new(options.max_members);
        let replay = |key: &[u8], value: Option<&[u8]>| match Fact::decode(key, value) {
            Err(UnreadableFact::Unknown) => classic.replay(key, value),
            fact => fact.map(|fact| groups.replay(&fact)),
        };
        match led.read(&mut state, replay).await {
            Ok(()) => {
                groups.begin(now(begun));
                let (members, images) = (members.share(), replicas.images());
                // The previous coordinator may accept heartbeats until its lease expires.
                classic.resume(now(begun).monotonic + u64::from(options.coordinator_lease_ms));
                let ended = Ended::since(Instant::now());
                let shard = Shard { led, groups, classic, ended, members, state, images, begun };
                if shard.serve(&mut mailbox).await {
                    return;
                }
            }
            Err(error) => {
                if led.status(&state).is_some() {
                    tracing::warn!(partition = %id, %error, "groups cannot be read");
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

fn now(begun: Instant) -> Now {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Now {
        monotonic: millis(begun.elapsed()),
        boottime: millis(ottla_host::boottime()),
        wall_ms: wall_ms(),
    }
}

/// One leadership of the partition.
struct Shard {
    led: Led,
    groups: Groups,
    classic: ClassicGroups<Caller>,
    ended: Ended,
    members: Share,
    state: watch::Receiver<LocalPartition>,
    images: watch::Receiver<Arc<Image>>,
    begun: Instant,
}

enum Woken {
    Asked,
    Topics,
    Time,
    Expiry,
    Ended { for_good: bool },
}

impl Shard {
    /// Runs until the leadership is over or a write failed. True: the node stops.
    async fn serve(mut self, mailbox: &mut mpsc::Receiver<Asked>) -> bool {
        self.images.mark_changed();
        let mut asked = Vec::new();
        let mut expiry = Instant::now() + EXPIRY_INTERVAL;
        loop {
            let mut turn = Turn::default();
            self.members.set(self.groups.members());
            match self.wait(mailbox, &mut asked, expiry).await {
                Woken::Ended { for_good } => return for_good,
                Woken::Asked | Woken::Time => {}
                Woken::Topics => {
                    let image = Arc::clone(&self.images.borrow_and_update());
                    let facts = self.groups.follow_topics(&*image, self.now(), FACTS_PER_TURN);
                    self.decide(&mut turn, &facts);
                    if !facts.is_empty() {
                        self.images.mark_changed();
                    }
                }
                Woken::Expiry => {
                    expiry = Instant::now() + EXPIRY_INTERVAL;
                    let is_active = |id: &GroupId| self.classic.members(id) > 0;
                    let facts =
                        self.groups.forget_old_offsets(is_active, self.now(), FACTS_PER_TURN);
                    self.decide(&mut turn, &facts);
                }
            }
            let image = Arc::clone(&self.images.borrow());
            let facts = self.groups.expire(&*image, self.now(), FACTS_PER_TURN);
            self.decide(&mut turn, &facts);
            let answered = self.classic.expire(self.now().monotonic);
            self.store_classic(&mut turn, answered);
            for Asked { request, reply } in asked.drain(..) {
                let request = match request {
                    Request::Classic(group, request) => {
                        self.ask_classic(&mut turn, &group, request, reply);
                        continue;
                    }
                    request => request,
                };
                let answer = self.answer(&mut turn, request, &image);
                turn.tells |= matches!(
                    answer,
                    Err(Refusal::Group(_) | Refusal::Classic(_))
                        | Ok(Answer::Group(_)
                            | Answer::Groups(_)
                            | Answer::ClassicGroups(_)
                            | Answer::Ended)
                );
                turn.replies.push((reply, answer));
            }
            if !self.end(turn).await {
                return false;
            }
        }
    }

    async fn wait(
        &mut self,
        mailbox: &mut mpsc::Receiver<Asked>,
        asked: &mut Vec<Asked>,
        expiry: Instant,
    ) -> Woken {
        let deadlines = [self.groups.next_deadline(), self.classic.next_deadline()];
        let deadline = deadlines.into_iter().flatten().min();
        let deadline = deadline.map(|at| self.begun + Duration::from_millis(at));
        let epoch = self.led.epoch;
        let ended =
            |now: &LocalPartition| now.leading().is_none_or(|status| status.leader_epoch != epoch);
        tokio::select! {
            biased;
            _ = self.state.wait_for(ended) => Woken::Ended { for_good: false },
            _ = self.images.changed() => {
                self.images.mark_changed();
                Woken::Topics
            }
            count = mailbox.recv_many(asked, REQUESTS_PER_TURN) => match count {
                0 => Woken::Ended { for_good: true },
                _ => Woken::Asked,
            },
            () = async { tokio::time::sleep_until(deadline.expect("guarded")).await },
                if deadline.is_some() => Woken::Time,
            () = tokio::time::sleep_until(expiry) => Woken::Expiry,
        }
    }

    fn now(&self) -> Now {
        now(self.begun)
    }

    /// Applies facts, and adds them to what this turn writes.
    fn decide(&mut self, turn: &mut Turn, facts: &[Fact]) {
        self.remember(turn, facts, self.encode(facts));
    }

    /// The same for a request, unless its facts are too large.
    fn grant(&mut self, turn: &mut Turn, facts: &[Fact]) -> Result<(), GroupError> {
        let records = self.encode(facts);
        let (got, limit) = (bytes(&records), REQUEST_BYTES);
        if got > limit {
            return Err(GroupError::TooLarge { got, limit });
        }
        self.remember(turn, facts, records);
        Ok(())
    }

    fn encode(&self, facts: &[Fact]) -> Vec<FactRecord> {
        let level = self.images.borrow().feature_level;
        facts.iter().map(|fact| fact.encode_at(level)).collect()
    }

    fn remember(&mut self, turn: &mut Turn, facts: &[Fact], records: Vec<FactRecord>) {
        facts.iter().for_each(|fact| self.groups.replay(fact));
        self.groups.settle(facts, self.now());
        turn.append(records);
    }

    fn answer(
        &mut self,
        turn: &mut Turn,
        request: Request,
        image: &Image,
    ) -> Result<Answer, Refusal> {
        turn.check_capacity()?;
        let now = self.now();
        match request {
            Request::Heartbeat(beat) => {
                self.check_not_classic(&beat.group)?;
                let (facts, answer) = self.groups.heartbeat(&beat, image, now)?;
                if let Err(error) = self.grant(turn, &facts) {
                    self.groups.forget_unused_patterns();
                    return Err(error.into());
                }
                turn.breaks_silence |= self.groups.stands_as_silent(&beat);
                self.groups.heard(&beat, now);
                turn.extends_leases = true;
                let members = self.members.of_node();
                let next_ms = self.groups.next_heartbeat_ms(&beat.group, members, now);
                Ok(Answer::Heartbeat(answer, next_ms))
            }
            Request::Commit(group, committer, commits) => {
                self.check_not_classic(&group)?;
                let facts = self.groups.commit(&group, &committer, commits, now)?;
                self.grant(turn, &facts)?;
                Ok(Answer::Done)
            }
            Request::CommitIn(commit) => {
                let TransactionalCommit { group, by, transaction, asked_at, commits } = commit;
                if !self.ended.none_since(transaction.producer_id, asked_at) {
                    let message = "the transaction may have ended meanwhile: ask its coordinator";
                    return Err(ApiError::new(R::CoordinatorNotAvailable, message).into());
                }
                let committer = match by {
                    CommittedBy::Consumer(Committer::Producer) => Committer::Producer,
                    CommittedBy::Consumer(committer) => {
                        self.check_not_classic(&group)?;
                        committer
                    }
                    CommittedBy::Member(member) => {
                        self.committer(&group, &member, &commits, true)?
                    }
                };
                let facts = self.groups.commit_in(transaction, &group, &committer, commits, now)?;
                self.grant(turn, &facts)?;
                Ok(Answer::Done)
            }
            Request::EndTransaction(marker) => {
                self.ended.note(marker.producer.id, Instant::now());
                let Marker { producer, epoch, coordinator_epoch, .. } = marker;
                let of = InTransaction { producer_id: producer.id, epoch, coordinator_epoch };
                for facts in self.groups.end_transaction(of, marker.commit, now) {
                    turn.check_capacity()?;
                    self.decide(turn, &facts);
                }
                Ok(Answer::Ended)
            }
            Request::DeleteOffsets(group, partitions) => {
                let facts = self.groups.delete_offsets(&group, &partitions);
                self.grant(turn, &facts)?;
                Ok(Answer::Done)
            }
            Request::Delete(group) => {
                self.check_not_classic(&group)?;
                let facts = self.groups.delete(&group)?;
                self.grant(turn, &facts)?;
                Ok(Answer::Done)
            }
            Request::Get(group) => Ok(Answer::Group(Box::new(self.groups.get(&group)?.clone()))),
            Request::List => {
                let all = self.groups.iter().map(|(id, group)| (id.clone(), group.clone()));
                Ok(Answer::Groups(all.collect()))
            }
            Request::ListClassic => Ok(Answer::ClassicGroups(self.classic.describe_all())),
            Request::Offsets => Ok(Answer::Offsets(self.groups.committed().collect())),
            Request::Classic(..) => unreachable!("may be answered later"),
        }
    }

    /// A group is of one kind while it has members.
    fn check_not_classic(&self, group: &GroupId) -> Result<(), GroupError> {
        match self.classic.members(group) {
            0 => Ok(()),
            members => Err(GroupError::NotEmpty { members }),
        }
    }

    /// Writes the turn's facts, then answers. False: the groups have to be read again.
    async fn end(&mut self, mut turn: Turn) -> bool {
        let now = self.now();
        let decided_nothing = turn.batches.is_empty();
        let silence = self.silence(&turn, now);
        turn.append(self.encode(silence.as_slice()));
        let written = if !turn.batches.is_empty() {
            self.write(turn.batches, now).await
        } else if turn.tells {
            self.still_coordinates(now).await
        } else {
            Ok(())
        };
        if let Some(silence) = silence {
            self.groups.told_silence(silence, written.is_ok(), now);
        }
        for (reply, answer) in turn.replies {
            let answer = match &written {
                Ok(()) => answer,
                Err(error) => Err(Refusal::Node(error.clone())),
            };
            // Fails when the caller has stopped waiting.
            let _ = reply.send(answer);
        }
        if let Err(error) = &written {
            tracing::warn!(partition = %self.led.id, %error, "groups cannot be decided on");
        }
        // A record without facts about groups leaves them valid, even if its fate is unknown.
        written.is_ok() || decided_nothing
    }

    /// The record of silent members, if one is to be written now. It also renews the
    /// coordinator's lease when nothing else is written.
    fn silence(&self, turn: &Turn, now: Now) -> Option<Fact> {
        let writes = !turn.batches.is_empty();
        let confirms = !writes && turn.extends_leases && self.groups.coordinator_lease_expired(now);
        let must = turn.breaks_silence || confirms;
        let may = writes && self.groups.is_silence_due(now);
        if !(must || may) {
            return None;
        }
        let silence = self.groups.silence(self.members.of_node(), now);
        (must || !self.groups.is_no_news(&silence)).then_some(silence)
    }

    async fn write(&mut self, batches: Vec<Vec<FactRecord>>, now: Now) -> Result<(), ApiError> {
        for records in batches {
            self.led.write(records).await.map_err(|error| match error.reason {
                R::NotLeader => not_coordinator(&self.led.replicas, self.led.id),
                _ => error,
            })?;
        }
        self.groups.confirmed(now);
        Ok(())
    }

    /// Checks that no other node has begun to coordinate.
    async fn still_coordinates(&mut self, now: Now) -> Result<(), ApiError> {
        match self.led.replicas.still_leads(self.led.id, self.led.epoch).await {
            Ok(()) => Ok(()),
            Err(error) if error.reason == R::NotLeader => {
                Err(not_coordinator(&self.led.replicas, self.led.id))
            }
            // Without a metadata quorum the partition's own replicas can still confirm it.
            Err(_) => {
                let silence = self.groups.silence(self.members.of_node(), now);
                let written = self.write(vec![vec![silence.encode()]], now).await;
                self.groups.told_silence(silence, written.is_ok(), now);
                written
            }
        }
    }
}
