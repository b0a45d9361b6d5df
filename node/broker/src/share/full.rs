//! Rejects writes with jobs for queues that have reached their length limit. Partition leaders
//! do not know queues, so each node reports the full queues that it coordinates to all others.

use super::retention::send;
use crate::auth::{Permission, Principal};
use crate::{Broker, RequestContext, now_ms};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_access::Operation::Alter;
use ottla_commitlog::format::{ValidBatch, decode_records};
use ottla_coordinator::share::Notices;
use ottla_filter::{Filter, Match};
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, TopicId};
use prost::Message as _;
use std::sync::Arc;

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

/// The size of the queues in a report. Beyond it, all writes to their topics are rejected.
const MAX_REPORT_BYTES: usize = 2 * 1024 * 1024;

#[derive(Default)]
struct FullQueue {
    /// Empty if unknown.
    name: String,
    /// Empty: all records are its jobs.
    filters: Vec<Filter>,
}

struct Report {
    sequence: u64,
    received: Instant,
    topics: BTreeMap<TopicId, Vec<Arc<FullQueue>>>,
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
        let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for wire::FullQueue { group, topic_id, filters } in &report.queues {
            let Some(id) = TopicId::from_wire(topic_id) else { continue };
            let filters =
                filters.iter().map(Filter::parse).collect::<Result<_, _>>().unwrap_or_default();
            topics
                .entry(id)
                .or_default()
                .push(Arc::new(FullQueue { name: group.clone(), filters }));
        }
        for id in report.topic_ids.iter().filter_map(|id| TopicId::from_wire(id)) {
            topics.entry(id).or_insert_with(|| vec![Arc::default()]);
        }
        let mut reports = self.reports.lock();
        let is_newer = |known: &Report| {
            known.sequence > report.sequence && known.received.elapsed() < LIFETIME
        };
        if !reports.get(&report.node_id).is_some_and(is_newer) {
            let (sequence, received) = (report.sequence, Instant::now());
            reports.insert(report.node_id, Report { sequence, received, topics });
            self.has_any.store(true, Relaxed);
        }
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    /// Fails if a batch has a job for a full queue.
    pub(crate) async fn check(
        &self,
        broker: &Broker,
        context: &RequestContext,
        topic: &str,
        batch: &ValidBatch,
    ) -> Result<(), ApiError> {
        let id = broker.replicas.images().borrow().topic_by_name(topic).map(|topic| topic.id);
        let queues = id.map(|id| self.queues_of(id)).unwrap_or_default();
        let mut full = queues.iter().find(|queue| queue.filters.is_empty()).cloned();
        if full.is_none() && !queues.is_empty() {
            let bytes = Bytes::copy_from_slice(batch.as_bytes());
            let find = move || {
                decode_records(&bytes).map_while(Result::ok).find_map(|record| {
                    let matches = |filter: &Filter| filter.matches(&record) == Match::Yes;
                    queues.iter().find(|queue| queue.filters.iter().any(matches)).cloned()
                })
            };
            full = match batch.inflated_len() > batch.len() {
                true => broker.partitions.decompression.run(find).await?,
                false => ottla_host::blocking(find).await.unwrap_or_default(),
            };
        }
        let Some(FullQueue { name, .. }) = full.as_deref() else { return Ok(()) };
        let is_visible =
            !name.is_empty() && !context.principal().is_node() && context.can_list_group(name);
        let queue = if is_visible { format!("queue `{name}`") } else { "a queue".to_owned() };
        let message = format!("{queue} on topic `{topic}` has reached its length limit");
        Err(ApiError::new(ErrorReason::Overloaded, message)
            .with("queue_full", true)
            .with_retry_after(RETRY_AFTER))
    }

    fn queues_of(&self, topic: TopicId) -> Vec<Arc<FullQueue>> {
        let mut reports = self.reports.lock();
        reports.retain(|_, report| report.received.elapsed() < LIFETIME);
        self.has_any.store(!reports.is_empty(), Relaxed);
        reports.values().filter_map(|report| report.topics.get(&topic)).flatten().cloned().collect()
    }
}

/// Sends reports until the node stops: on every change, and periodically while a queue is full.
pub(crate) async fn run(broker: &Broker) {
    let mut notices = broker.shares.router.coordinator.notices();
    let (mut sequence, mut was_empty) = (now_ms().unsigned_abs(), true);
    // A frozen node must not delay the reports to the others.
    let mut sending = FuturesUnordered::new();
    loop {
        let mut queues = full_queues(broker, &notices.borrow_and_update());
        let is_empty = queues.is_empty();
        if !(std::mem::replace(&mut was_empty, is_empty) && is_empty) {
            sequence += 1;
            let topic_ids =
                Vec::from_iter(BTreeSet::from_iter(queues.iter().map(|it| it.topic_id.clone())));
            if queues.iter().map(wire::FullQueue::encoded_len).sum::<usize>() > MAX_REPORT_BYTES {
                queues.clear();
            }
            let report =
                wire::FullTopics { node_id: broker.node_id.0, sequence, topic_ids, queues };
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
fn full_queues(broker: &Broker, notices: &Notices) -> Vec<wire::FullQueue> {
    let (image, authorizer, mut queues) = (broker.metadata.image(), &broker.authorizer, Vec::new());
    for (group, (topics, user)) in
        notices.iter().filter_map(|(group, it)| Some((group, it.full.as_ref()?)))
    {
        let user = Principal::delegated(&user.name, &user.host);
        for (id, filters) in topics {
            let permission =
                image.topics.get(id).map(|topic| Permission::topic(Alter, &topic.name));
            if permission.is_some_and(|it| {
                !authorizer.is_enforced() || authorizer.missing(&user, &it).is_none()
            }) {
                let filters = filters.as_deref().unwrap_or_default().to_vec();
                queues.push(wire::FullQueue {
                    group: group.to_string(),
                    topic_id: id.to_wire().into(),
                    filters,
                });
            }
        }
    }
    queues
}
