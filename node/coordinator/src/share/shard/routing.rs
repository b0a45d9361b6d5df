//! Changes a group's bindings, and where its jobs are pushed.

use super::handlers::unknown_group;
use super::reads::discard_reads;
use super::{PendingFetch, ShareShard};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{MAX_BINDINGS_BYTES, Millis, ShareRecord, bindings};
use crate::share::requests::Subscribe;
use crate::share::requests::read_partition;
use crate::share::state::{Entry, PARKED_PREFIX, needs_level_5};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, TopicId};
use prost::Message as _;
use subtle::ConstantTimeEq as _;

type Result<T> = std::result::Result<T, ApiError>;

impl ShareShard {
    pub(crate) fn bind(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: wire::ShareBind,
    ) -> Result<v1::BindShareGroupResponse> {
        let (image, change) =
            (self.image_at_level_5("bindings")?, request.change.unwrap_or_default());
        batch.check_capacity()?;
        let range =
            |one: wire::ShareOffsets| Ok((read_partition(one.partition)?, one.start..one.end));
        let partitions = request.partitions.into_iter().map(range).collect::<Result<Vec<_>>>()?;
        let topic = image.topic_by_name(&change.topic).filter(|topic| {
            partitions.len() == topic.partitions as usize
                && partitions.iter().all(|(id, _)| id.topic == topic.id)
        });
        let changed = || ApiError::new(R::UnknownTopic, "the topic has changed meanwhile");
        let topic = topic.ok_or_else(changed)?.id;
        self.check_fence(id, None, change.fencing_token)?;

        let none = Entry::default();
        let entry = self.groups.get(id).unwrap_or(&none);
        let next = |partition| entry.group.look(partition).map(|queue| queue.first_unread());
        let is_new = partitions.iter().all(|(partition, _)| next(*partition).is_none());
        let positions =
            partitions.iter().map(|(id, offsets)| (next(*id).unwrap_or(0), offsets.end));
        let positions: Vec<_> = positions.filter(|_| !is_new).collect();
        let before = entry.bindings.get(&change.topic).map(|bound| &bound.bindings);
        let binds = !change.add.is_empty() || change.replace && change.remove.is_empty();
        if before.is_none() && is_new && !binds {
            let message = format!("share group `{id}` does not have topic `{}`", change.topic);
            return Err(ApiError::invalid(message));
        }
        let after = bindings::apply(before, &change, &positions)?;
        let filters = after.filters.clone();
        let record = entry.bindings_record(topic, after)?;

        let entry = self.groups.entry(id.clone()).or_default();
        // First, because the record omits the filters of what has been read.
        for (partition, _) in &partitions {
            entry.write_changes(batch, id, *partition, image.feature_level);
            entry.group.touch(*partition);
        }
        entry.set(batch, id, [record], self.clock.now());
        partitions
            .iter()
            .for_each(|(partition, _)| discard_reads(&mut self.reading, &(id.clone(), *partition)));
        self.subscribe(batch, id, Subscribe { partitions })?;
        Ok(v1::BindShareGroupResponse { header: None, filters })
    }

    pub(crate) fn alter_push(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: wire::ShareAlterPush,
    ) -> Result<()> {
        self.image_at_level_5("push subscriptions")?;
        let change = request.change.unwrap_or_default();
        self.check_fence(id, None, change.fencing_token)?;
        let entry = self.groups.get_mut(id).ok_or_else(|| unknown_group(id))?;
        let wire::SharePushValue { push: old, user } =
            entry.push.as_deref().cloned().unwrap_or_default();
        let old = old.unwrap_or_default();
        // Otherwise a user could read them by directing the push to a receiver of their own.
        if let Some(new) = &change.push
            && new.headers.is_none()
            && old.headers.is_some()
            && (new.url.is_some() && new.url != old.url || new.ca.is_some() && new.ca() != old.ca())
        {
            return Err(ApiError::invalid(
                "set the push's headers again when you change its URL or CA",
            ));
        }
        let push = change.push.map(|new| v1::Push {
            url: new.url.or(old.url),
            secrets: if new.secrets.is_empty() { old.secrets } else { new.secrets },
            paused: new.paused.or(old.paused),
            max_concurrency: new.max_concurrency.or(old.max_concurrency),
            ca: new.ca.or(old.ca),
            headers: new.headers.or(old.headers).filter(|headers| !headers.is_empty()),
        });
        if push.as_ref().is_some_and(|push| push.url.is_none() || push.secrets.is_empty()) {
            let message = format!("share group `{id}` has no push yet: set a URL and a secret");
            return Err(ApiError::invalid(message));
        }
        let value =
            push.map(|push| wire::SharePushValue { push: Some(push), user: request.user.or(user) });
        entry.set(batch, id, [ShareRecord::Push(value.map(Box::new))], self.clock.now());
        Ok(())
    }

    pub(crate) fn compare_push(
        &mut self,
        _: &mut WriteBatch,
        id: &GroupId,
        request: v1::ValidatePushRequest,
    ) -> Result<v1::ValidatePushResponse> {
        let old =
            self.groups.get(id).and_then(|it| it.push.as_ref()?.push.clone()).unwrap_or_default();
        let new = request.push.unwrap_or_default();
        let differ = |a: &str, b: &str| bool::from(a.as_bytes().ct_ne(b.as_bytes()));
        Ok(v1::ValidatePushResponse {
            header: None,
            changes_secrets: !new.secrets.is_empty()
                && differ(&new.secrets.join("\n"), &old.secrets.join("\n")),
            changes_headers: new.headers.is_some() && differ(new.headers(), old.headers()),
        })
    }

    pub(super) fn image_at_level_5(&self, what: &str) -> Result<std::sync::Arc<Image>> {
        let image = self.image();
        if image.feature_level < FeatureLevel::QUEUE_ROUTING {
            return Err(needs_level_5(what));
        }
        Ok(image)
    }
}

impl Entry<PendingFetch> {
    /// Returns the record of a topic's bindings, unless the group's would become too large.
    pub(super) fn bindings_record(
        &self,
        topic: TopicId,
        bindings: v1::TopicBindings,
    ) -> Result<ShareRecord> {
        let size = |bindings: &v1::TopicBindings| bindings.encoded_len();
        let all: usize = self.bindings.values().map(|bound| size(&bound.bindings)).sum();
        let replaced = self.bindings.get(&bindings.topic).map_or(0, |bound| size(&bound.bindings));
        let bytes = all - replaced + size(&bindings);
        if bytes > MAX_BINDINGS_BYTES {
            let message = format!(
                "the queue's bindings would have {bytes} bytes, and the limit is \
                 {MAX_BINDINGS_BYTES}; replaced bindings count until their records are read"
            );
            return Err(ApiError::new(R::InvalidConfig, message));
        }
        Ok(record(bindings.topic.clone(), Some(topic), bindings))
    }

    /// Updates the bindings of topics that were re-created, or restored under another name.
    pub(super) fn sync_bindings(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        image: &Image,
        now: Millis,
    ) {
        for step in [Self::detach_bindings, Self::resume_bindings] {
            let records = step(self, image);
            if !records.is_empty() {
                self.set(batch, id, records, now);
            }
        }
    }

    /// A name keeps its filters for its next topic, except the replaced ones, because offsets start
    /// again. The previous topic's bindings are parked for its restore.
    fn detach_bindings(&self, image: &Image) -> Vec<ShareRecord> {
        let mut records = Vec::new();
        for (name, bound) in &self.bindings {
            let current = image.topic_ids.get(name).copied();
            let exists = bound.topic.is_some_and(|topic| image.topics.contains_key(&topic));
            if current == bound.topic || (current.is_none() && !exists) {
                continue;
            }
            if let Some(previous) = bound.topic.filter(|topic| image.retains(*topic)) {
                let key = format!("{PARKED_PREFIX}{previous}");
                records.push(record(key, bound.topic, bound.bindings.clone()));
            }
            let bindings = v1::TopicBindings { earlier: Vec::new(), ..bound.bindings.clone() };
            records.push(record(name.clone(), current, bindings));
        }
        records
    }

    /// Moves parked bindings to the name of their restored topic, unless that name has its own.
    /// Removes those whose queues are gone.
    fn resume_bindings(&self, image: &Image) -> Vec<ShareRecord> {
        let mut records = Vec::new();
        for (key, value) in &self.parked_bindings {
            let mut queues =
                self.group.queues().map(|(id, _)| id).chain(self.parked.keys().copied());
            let id = TopicId::from_wire(&value.topic_id);
            if let Some(id) = id.filter(|id| queues.any(|queue| queue.topic == *id)) {
                let Some(name) = image.topics.get(&id).map(|topic| &topic.name) else { continue };
                if !self.bindings.contains_key(name) {
                    let parked = value.bindings.clone().unwrap_or_default();
                    let bindings = v1::TopicBindings { topic: name.clone(), ..parked };
                    records.push(record(name.clone(), Some(id), bindings));
                }
            }
            records.push(ShareRecord::Bindings(key.clone(), None));
        }
        records
    }
}

fn record(key: String, topic: Option<TopicId>, bindings: v1::TopicBindings) -> ShareRecord {
    let topic_id = topic.map(|id| id.to_wire().into()).unwrap_or_default();
    let value = wire::ShareBindingsValue { topic_id, bindings: Some(bindings) };
    ShareRecord::Bindings(key, Some(Box::new(value)))
}
