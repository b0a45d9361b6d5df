//! Kafka's group configuration. A consumer group's options are stored in the metadata, and a share
//! group's are those of its queue.

mod options;

use crate::group::{check_group, default_session_ms};
use crate::operation::{Call, Operation};
use crate::share::send;
use options::{DEAD_LETTER_TOPIC, OPTIONS, Options, Target};
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::share::{Describe, GroupOptions as QueueConfig, ShareCoordinator};
use ottla_metadata::controller::check_topic_name;
use ottla_metadata::image::Image;
use ottla_metadata::records::GroupConfig;
use ottla_proto::ApiError;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::{self, ErrorReason as R};
use std::collections::BTreeMap;

/// Returns all options of a group, which need not exist.
pub struct DescribeGroupConfig {
    pub group: String,
    /// The default session timeout of the caller's protocol.
    pub default_session_ms: u32,
}

pub struct GroupOption {
    pub name: &'static str,
    /// The group's own value. A queue option that has its default value counts as not set.
    pub value: Option<String>,
    pub default: Option<String>,
}

impl Operation for DescribeGroupConfig {
    type Response = Vec<GroupOption>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        check_group(&self.group)?;
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let queue = queue_options(call, &image, &self.group).await?;
        let own = Options { consumer: image.group_config(&self.group), queue };
        let node = call.broker.groups.options();
        let consumer = GroupConfig {
            session_timeout_ms: Some(default_session_ms(node, Some(self.default_session_ms))),
            heartbeat_interval_ms: Some(node.heartbeat_interval_ms),
        };
        let defaults = Options { consumer, queue: QueueConfig::default().told() };
        let describe = |&(name, target): &(&'static str, Target)| {
            let default = defaults.get(target);
            let is_set = |value: &String| target.is_consumer() || Some(value) != default.as_ref();
            GroupOption { name, value: own.get(target).filter(is_set), default }
        };
        Ok(OPTIONS.iter().map(describe).collect())
    }
}

#[derive(Debug)]
pub struct AlterGroupConfig {
    pub group: String,
    /// `None` deletes an option.
    pub changes: BTreeMap<String, Option<String>>,
    /// Whether the options that are not named return to their defaults.
    pub replace: bool,
    pub validate_only: bool,
}

impl AlterGroupConfig {
    /// Returns the topic to which the nodes would write on the caller's behalf.
    pub(crate) fn dead_letter_topic(&self) -> Option<&String> {
        self.changes.get(DEAD_LETTER_TOPIC)?.as_ref().filter(|topic| !topic.is_empty())
    }
}

impl Operation for AlterGroupConfig {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<(), ApiError> {
        check_group(&self.group)?;
        self.dead_letter_topic().map_or(Ok(()), |topic| check_topic_name(topic))?;
        let Self { group, changes, replace, validate_only } = self;
        let changes = options::resolve(changes, replace)?;
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let queue = match changes.iter().any(|change| change.target.is_queue()) {
            true => queue_options(call, &image, &group).await?,
            false => QueueConfig::default().told(),
        };
        let before = Options { consumer: image.group_config(&group), queue };
        let after = before.clone().with(&changes)?;

        // The stores differ, so both parts are validated before either changes.
        let queue = options::queue_change(&before.queue, after.queue, &changes)?;
        let changed = |old: Option<u32>, new: Option<u32>| (old != new).then_some(new.unwrap_or(0));
        let (old, new) = (before.consumer, after.consumer);
        let consumer = |validate_only| internal::AlterGroupConfigRequest {
            group: group.clone(),
            session_timeout_ms: changed(old.session_timeout_ms, new.session_timeout_ms),
            heartbeat_interval_ms: changed(old.heartbeat_interval_ms, new.heartbeat_interval_ms),
            validate_only,
            ..Default::default()
        };
        if let Some((options, replace)) = queue.filter(|_| !validate_only) {
            if old != new {
                call.broker.metadata.administer(consumer(true), call.deadline).await?;
            }
            let request = v1::AlterShareGroupRequest {
                group: group.clone(),
                options: Some(options),
                replace,
                ..Default::default()
            };
            // Kafka's permission for this is AlterConfigs, so that request's own does not apply.
            Box::pin(request.execute(call)).await?;
        }
        if old != new {
            call.broker.metadata.administer(consumer(validate_only), call.deadline).await?;
        }
        Ok(())
    }
}

/// Returns the effective options of a queue, or the defaults if there is none.
async fn queue_options(
    call: Call<'_>,
    image: &Image,
    group: &str,
) -> Result<v1::ShareGroupOptions, ApiError> {
    // A request to the coordinator would create its topic.
    let options = match ShareCoordinator::partition_of(image, group) {
        None => None,
        Some(_) => match Box::pin(send(call, group, Describe)).await {
            Err(error) if error.reason == R::UnknownGroup => None,
            found => found?.options,
        },
    };
    Ok(options.unwrap_or_else(|| QueueConfig::default().told()))
}
