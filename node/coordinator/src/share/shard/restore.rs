//! Lists the state of a group's jobs, and restores it from a backup.

use super::ShareShard;
use super::handlers::unknown_group;
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Queue, ShareRecord};
use crate::share::requests::read_partition;
use crate::share::requests::{Restore, SetStart};
use ottla_filter::Bindings;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};

impl ShareShard {
    pub(crate) fn list_jobs(
        &mut self,
        _: &mut WriteBatch,
        id: &GroupId,
        request: wire::ShareListJobs,
    ) -> Result<v1::ListJobsResponse, ApiError> {
        let partition = read_partition(request.partition)?;
        let entry = self.groups.get(id).ok_or_else(|| unknown_group(id))?;
        let absent =
            || ApiError::invalid(format!("share group `{id}` does not have this partition"));
        let (mut jobs, resume_offset) =
            entry.group.look(partition).ok_or_else(absent)?.list(request.offset);
        let image = self.image();
        for letter in jobs.jobs.iter_mut().flat_map(|job| &mut job.letter) {
            let topic = TopicId::from_wire(&letter.topic_id).and_then(|id| image.topics.get(&id));
            letter.topic = topic.map(|it| it.name.clone()).unwrap_or_default();
        }
        let topic_id = partition.topic.to_wire().into();
        Ok(v1::ListJobsResponse { header: None, jobs: Some(jobs), resume_offset, topic_id })
    }

    pub(crate) fn mirror(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        (start, definition): (SetStart, Option<v1::RestoreShareGroupRequest>),
    ) -> Result<(), ApiError> {
        let image = self.image_at_level_5("mirrors")?;
        batch.check_capacity()?;
        if let Some(v1::RestoreShareGroupRequest { options: Some(options), bindings, .. }) =
            definition
        {
            let entry = self.groups.entry(id.clone()).or_default();
            entry.idle_since = None;
            if entry.group.options().told() != options {
                let options = entry.altered(&options, true, image.feature_level)?;
                entry.set(batch, id, [options], self.clock.now());
            }
            let topics = std::collections::BTreeSet::from_iter(
                start.partitions.iter().map(|(it, _)| it.topic),
            );
            for topic in topics.iter().filter_map(|topic| image.topics.get(topic)) {
                let record = match bindings.iter().find(|it| it.topic == topic.name) {
                    found if found == entry.bindings.get(&topic.name).map(|it| &it.bindings) => {
                        continue;
                    }
                    Some(bindings) => {
                        Bindings::parse(bindings)?;
                        entry.bindings_record(topic.id, bindings.clone())?
                    }
                    None => ShareRecord::Bindings(topic.name.clone(), None),
                };
                entry.set(batch, id, [record], self.clock.now());
            }
        }
        self.reset_queues(batch, id, start)
    }

    pub(crate) fn restore(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        Restore { mut request, user }: Restore,
    ) -> Result<(), ApiError> {
        let image = self.image_at_level_5("restores of queues")?;
        // Workers cannot hold jobs of a topic that is being restored.
        if image.restores().next().is_none()
            || request.topics().any(|it| image.check_restored(it).is_ok())
        {
            self.check_no_workers(id)?;
        }
        batch.check_capacity()?;
        let topic_id = |name: &str| {
            let unknown =
                || ApiError::new(R::UnknownTopic, format!("topic {name:?} does not exist"));
            image.topic_by_name(name).map(|topic| topic.id).ok_or_else(unknown)
        };
        request.jobs.as_ref().map_or(Ok(()), Queue::check_page).map_err(ApiError::invalid)?;
        if image.feature_level < FeatureLevel::DISASTER_RECOVERY
            && request.jobs.iter().any(|page| !page.gaps.is_empty())
        {
            return Err(ApiError::new(
                R::FeatureLevelTooLow,
                "a queue with gaps requires feature level 6",
            ));
        }
        let jobs = request.jobs.iter_mut().flat_map(|page| &mut page.jobs);
        for letter in jobs.flat_map(|job| &mut job.letter) {
            if image.feature_level < FeatureLevel::KEYS_WITH_QUEUES {
                let message = "a queue with redriven jobs requires feature level 7";
                return Err(ApiError::new(R::FeatureLevelTooLow, message));
            }
            letter.topic_id = topic_id(&letter.topic)?.to_wire().into();
        }
        self.check_fence(id, None, request.fencing_token)?;
        let entry = self.groups.entry(id.clone()).or_default();
        if let Some(options) = &request.options {
            let options = entry.altered(options, true, image.feature_level)?;
            entry.set(batch, id, [options, ShareRecord::LimitSetBy(user)], self.clock.now());
        }
        for bindings in request.bindings {
            Bindings::parse(&bindings)?;
            let record = entry.bindings_record(topic_id(&bindings.topic)?, bindings)?;
            entry.set(batch, id, [record], self.clock.now());
        }
        let Some(page) = request.jobs else { return Ok(()) };
        let partition = PartitionId { topic: topic_id(&request.topic)?, index: request.partition };
        if !request.append {
            self.reset_queues(batch, id, SetStart { partitions: vec![(partition, page.next)] })?;
        }
        let now = self.clock.now();
        let restored =
            self.update_queue(&(id.clone(), partition), |queue| queue.restore(page, now));
        restored
            .ok_or_else(|| ApiError::invalid("`append` needs an earlier request without it"))?
            .map_err(ApiError::invalid)
    }
}
