//! Creates, finds, describes and deletes topics.

use super::configs::discard_unstorable;
use super::metadata::describe;
use super::unknown_topic;
use crate::auth::Permission;
use crate::clients::Reason;
use crate::operation::{Call, Operation};
use crate::{Catalog, Topic};
use ottla_access::{Operation::Describe, Resource};
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::Image;
use ottla_metadata::records::{ConfigResource, OptionEntry, TopicConfig, TopicSource};
use ottla_proto::v1::{self, ErrorReason as R, topic_option::Source};
use ottla_proto::{ApiError, TopicId, is_internal_topic};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long to wait for the leaders of an auto-created topic.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(5);

impl Operation for v1::CreateTopicRequest {
    type Response = v1::CreateTopicResponse;

    async fn execute(mut self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Call { broker, deadline, .. } = call;
        broker.check_tiering(&self.configs)?;
        discard_unstorable(call, &mut self.configs, &mut Vec::new()).await?;
        if self.partitions == 0 && self.assignments.is_empty() {
            self.partitions = (broker.settings.num_partitions)(&broker.metadata.image());
        }
        broker.metadata.administer(self, deadline).await
    }
}

/// Deletes a topic only if its name still has this id, so that a newer topic survives.
#[derive(Debug)]
pub struct DeleteTopicById {
    pub name: String,
    /// `None` if the topic is unknown. The caller learns that only if it may delete the topic.
    pub id: Option<TopicId>,
}

impl Operation for DeleteTopicById {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let exists = Precondition::TopicExists(self.id.ok_or_else(|| unknown_topic(&self.name))?);
        let request = v1::DeleteTopicRequest { name: self.name, ..Default::default() };
        call.broker.metadata.administer_if(request, Some(exists), call.deadline).await.map(drop)
    }
}

impl Operation for v1::ListTopicsRequest {
    type Response = v1::ListTopicsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.image(self.local, call.deadline).await?;
        let configs = |config: &TopicConfig| {
            self.with_configs.then(|| config.set_options()).into_iter().flatten().collect()
        };
        let topics = image
            .topic_ids
            .values()
            .filter_map(|id| image.topics.get(id))
            .filter(|topic| call.context.can_describe(Resource::topic(&topic.name)))
            .map(|topic| v1::TopicSummary {
                name: topic.name.clone(),
                topic_id: topic.id.to_wire().into(),
                partitions: topic.partitions,
                configs: configs(&topic.config),
                is_mirrored: image.mirrors.following(topic.id).is_some(),
                restore: image.restore_of(topic.id).map(Into::into),
                replication_factor: image
                    .partitions_of(topic.id)
                    .map(|(_, it)| it.replication_factor().min(it.target().len()) as u32)
                    .min()
                    .unwrap_or(0),
                target_replication_factor: image
                    .placement
                    .target_factor(topic.id)
                    .map(|it| it as u32),
            })
            .collect();
        let default_configs = configs(&image.settings_of(ConfigResource::Cluster).topics);
        Ok(v1::ListTopicsResponse { header: call.broker.header(), topics, default_configs })
    }
}

impl Operation for v1::DescribeTopicRequest {
    type Response = v1::DescribeTopicResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.image(self.local, call.deadline).await?;
        let topic = image.topic_by_name(&self.name).ok_or_else(|| unknown_topic(&self.name))?;
        let option = |OptionEntry { info, value, source, no_effect }: OptionEntry| {
            let source = match source {
                TopicSource::Topic => Source::Topic,
                TopicSource::Cluster => Source::Cluster,
                TopicSource::Default => Source::Default,
            };
            v1::TopicOption {
                name: info.name.to_owned(),
                value,
                source: source.into(),
                about: info.what.to_owned(),
                takes: info.takes,
                no_effect,
            }
        };
        let options = image.describe_options(topic).into_iter().filter(OptionEntry::is_relevant);
        Ok(v1::DescribeTopicResponse {
            header: call.broker.header(),
            topic: Some(describe(&image, topic)),
            options: options.map(option).collect(),
        })
    }
}

/// Returns the topics that the caller may describe, from this node's metadata.
pub struct ListVisibleTopics;

impl Operation for ListVisibleTopics {
    type Response = (Catalog, Vec<Arc<Topic>>);

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let catalog = call.broker.catalog();
        let visible = catalog
            .0
            .topics
            .values()
            .filter(|topic| call.context.can_describe(Resource::topic(&topic.name)));
        let topics = visible.cloned().collect();
        Ok((catalog, topics))
    }
}

pub enum TopicRef {
    Name(String),
    Id(TopicId),
}

/// Looks a topic up in this node's metadata.
pub struct FindTopic {
    pub topic: TopicRef,
    /// Whether to create a missing topic, if `auto_create_topics` allows it.
    pub create: bool,
}

impl Operation for FindTopic {
    type Response = Option<(Catalog, Arc<Topic>)>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (broker, catalog) = (call.broker, call.broker.catalog());
        let (found, name) = match &self.topic {
            TopicRef::Name(name) => (catalog.topic(name), name),
            TopicRef::Id(id) => match catalog.topic_by_id(*id) {
                Some(topic) => (Some(topic), &topic.name),
                None => return Ok(None),
            },
        };
        call.context.authorize(&Permission::topic(Describe, name))?;
        if found.is_none() && !is_internal_topic(name) {
            super::check_topic_name(name)?;
            if !self.create {
                call.context.record_error(&unknown_topic(name));
            }
        }
        if found.is_some() || !self.create || is_internal_topic(name) {
            return Ok(found.map(|topic| (catalog.clone(), Arc::clone(topic))));
        }
        if !(broker.settings.auto_create_topics)(&catalog.0) {
            let message =
                format!("topic `{name}` does not exist, and is not created automatically");
            call.context.record_rejection(Reason::AUTO_CREATE_DISABLED, &message);
            return Ok(None);
        }
        if let Err(error) =
            call.run(v1::CreateTopicRequest { name: name.clone(), ..Default::default() }).await
            && error.reason != R::TopicAlreadyExists
        {
            return Err(error);
        }
        let has_leaders = |image: &Arc<Image>| {
            let topic = image.topic_by_name(name);
            topic.is_some_and(|topic| {
                image.partitions_of(topic.id).all(|(_, one)| one.leader.is_some())
            })
        };
        // Without leaders the topic is returned as it is, and the client retries.
        drop(timeout(LEADERS_TIMEOUT, broker.metadata.images().wait_for(has_leaders)).await);
        let catalog = broker.catalog();
        let creating = || ApiError::new(R::LeaderNotAvailable, "the topic is being created");
        let topic = Arc::clone(catalog.topic(name).ok_or_else(creating)?);
        Ok(Some((catalog, topic)))
    }
}
