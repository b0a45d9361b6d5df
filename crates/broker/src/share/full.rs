//! Rejects writes to the topics of queues that have reached their length limit. Partition leaders
//! do not know queues, so each node reports the full queues that it coordinates to all others.

use super::retention::send;
use crate::auth::{Permission, Principal};
use crate::{Broker, now_ms};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_access::Operation::Alter;
use ottla_coordinator::share::Notices;
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, TopicId};
use ottla_replication::Replicas;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time between reports, at least and at most.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// How long a report holds. A failed node must not block writes.
const LIFETIME: Duration = Duration::from_secs(5);

const RETRY_AFTER: Duration = Duration::from_millis(200);

struct Report {
    sequence: u64,
    received: Instant,
    topics: BTreeSet<TopicId>,
}

/// The latest report of each node.
#[derive(Default)]
pub(crate) struct FullTopics {
    reports: Mutex<BTreeMap<u64, Report>>,
    /// Spares writes the lock.
    has_any: AtomicBool,
}

impl FullTopics {
    pub(super) fn receive(&self, report: &wire::FullTopics) {
        let mut reports = self.reports.lock();
        let is_newer = |known: &Report| {
            known.sequence > report.sequence && known.received.elapsed() < LIFETIME
        };
        if !reports.get(&report.node_id).is_some_and(is_newer) {
            let topics = report.topic_ids.iter().filter_map(|id| TopicId::from_wire(id)).collect();
            let (sequence, received) = (report.sequence, Instant::now());
            reports.insert(report.node_id, Report { sequence, received, topics });
            self.has_any.store(true, Relaxed);
        }
    }

    pub(crate) fn check(&self, replicas: &Replicas, topic: &str) -> Result<(), ApiError> {
        if !self.has_any.load(Relaxed) {
            return Ok(());
        }
        let id = replicas.images().borrow().topic_by_name(topic).map(|topic| topic.id);
        let mut reports = self.reports.lock();
        reports.retain(|_, report| report.received.elapsed() < LIFETIME);
        self.has_any.store(!reports.is_empty(), Relaxed);
        if !reports.values().any(|report| id.is_some_and(|id| report.topics.contains(&id))) {
            return Ok(());
        }
        let message = format!("a queue on topic `{topic}` has reached its length limit");
        Err(ApiError::new(ErrorReason::Overloaded, message)
            .with("queue_full", true)
            .with_retry_after(RETRY_AFTER))
    }
}

/// Sends reports until the node stops: on every change, and periodically while a queue is full.
pub(crate) async fn run(broker: &Broker) {
    let mut notices = broker.shares.router.coordinator.notices();
    let (mut sequence, mut was_empty) = (now_ms().unsigned_abs(), true);
    // A frozen node must not delay the reports to the others.
    let mut sending = FuturesUnordered::new();
    loop {
        let topics = full_topics(broker, &notices.borrow_and_update());
        let is_empty = topics.is_empty();
        if !(std::mem::replace(&mut was_empty, is_empty) && is_empty) {
            sequence += 1;
            let topic_ids = topics.into_iter().map(|id| id.to_wire().into()).collect();
            let report = wire::FullTopics { node_id: broker.node_id.0, sequence, topic_ids };
            broker.shares.full.receive(&report);
            sending
                .push(send(broker, wire::HoldRequest { full: Some(report), ..Default::default() }));
        }
        let mut next = std::pin::pin!(async {
            sleep(MIN_INTERVAL).await;
            tokio::select! {
                biased;
                Ok(()) = notices.changed() => {}
                () = sleep(MAX_INTERVAL) => {}
            }
        });
        loop {
            tokio::select! {
                biased;
                Some(()) = sending.next() => {}
                () = &mut next => break,
            }
        }
    }
}

/// A limit blocks only the topics that the user who set it may alter.
fn full_topics(broker: &Broker, notices: &Notices) -> BTreeSet<TopicId> {
    let (image, authorizer) = (broker.metadata.image(), &broker.authorizer);
    let full = notices.values().filter_map(|notice| notice.full.as_ref());
    let blocked = full.flat_map(|(topics, user)| {
        let (user, image) = (Principal::delegated(&user.name, &user.host), &image);
        topics.iter().copied().filter(move |id| {
            let permission =
                image.topics.get(id).map(|topic| Permission::topic(Alter, &topic.name));
            permission.is_some_and(|it| {
                !authorizer.is_enforced() || authorizer.missing(&user, &it).is_none()
            })
        })
    });
    blocked.collect()
}
