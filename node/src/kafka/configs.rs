//! Options of topics and nodes.

use super::errors::code;
use super::options::{SETTLED, broker_name, from_broker_name, is_idle, is_settled, kind, type_of};
use super::{Call, Kafka, deadline, named_once, once, repeated};
use ottla_access::{Operation, Resource};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::controller::{DEFAULT_REPLICATION_FACTOR, check_topic_name};
use ottla_metadata::records::TopicSource;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, NodeId};
use std::collections::HashMap;

/// How long a change may take.
const WITHIN_MS: i32 = 10_000;

/// Kafka's numbers for kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Kafka's numbers for where an option was set.
mod source {
    pub(super) const TOPIC: i8 = 1;
    pub(super) const NODE: i8 = 2;
    pub(super) const CLUSTER: i8 = 3;
    pub(super) const FILE: i8 = 4;
    pub(super) const DEFAULT: i8 = 5;
}

/// Options to set, and options to unset.
type Changes = (HashMap<String, String>, Vec<String>);

impl Kafka {
    pub(super) async fn describe_configs(
        &self,
        call: &Call,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let parts =
            |one: DescribedResource| (one.resource_type, one.resource_name, one.configuration_keys);
        let resources = once(request.resources.into_iter().map(parts).collect());
        let describe = |(resource_type, resource_name, keys): (i8, String, Option<Vec<String>>)| {
            let resource = match resource_type {
                TOPIC => Resource::topic(&resource_name),
                _ => Resource::CLUSTER,
            };
            let allowed = call.caller.may(Operation::DescribeConfigs, resource);
            let found = allowed.and_then(|()| self.configs_of(resource_type, &resource_name));
            let (mut configs, error) = match found {
                Ok(configs) => (configs, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            // As for Kafka, none are all.
            if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
                configs.retain(|config| keys.contains(&config.name));
            }
            if request.include_synonyms {
                let defaults = self.cluster.options_of_cluster();
                configs.iter_mut().for_each(|config| name_sources(config, &defaults));
            }
            ResourceConfigs {
                error_code: error.as_ref().map_or(ErrorCode::None, code),
                error_message: error.map(|error| error.message),
                resource_type,
                resource_name,
                configs,
            }
        };
        let results = resources.into_iter().map(describe).collect();
        DescribeConfigsResponse { throttle_time_ms: 0, results }
    }

    fn configs_of(&self, resource_type: i8, name: &str) -> Result<Vec<Config>, ApiError> {
        match resource_type {
            TOPIC => self.topic_configs(name),
            BROKER => self.broker_configs(name),
            _ => Err(ApiError::new(R::InvalidRequest, "only topics and brokers have options")),
        }
    }

    pub(super) fn topic_configs(&self, name: &str) -> Result<Vec<Config>, ApiError> {
        let image = self.image();
        let topic = image.topic_by_name(name).ok_or_else(|| {
            let unknown = || ApiError::new(R::UnknownTopic, format!("there is no topic `{name}`"));
            check_topic_name(name).err().unwrap_or_else(unknown)
        })?;
        let config = |(name, value, source): (&str, String, TopicSource)| Config {
            config_type: type_of(name, Some(&value)),
            name: name.to_owned(),
            value: Some(value),
            config_source: match source {
                TopicSource::Topic => source::TOPIC,
                TopicSource::Cluster => source::CLUSTER,
                TopicSource::Default => source::DEFAULT,
            },
            ..Config::default()
        };
        let settled = SETTLED.map(|(name, value)| (name, value.to_owned(), TopicSource::Default));
        Ok(topic.config.entries().chain(settled).map(config).collect())
    }

    /// Those of a node, with the defaults of all topics. Without a name, those that are set for
    /// the whole cluster.
    fn broker_configs(&self, name: &str) -> Result<Vec<Config>, ApiError> {
        let topics = self.cluster.options_of_cluster();
        let options = match node(name)? {
            None => topics,
            Some(node) => {
                let mut options = self.cluster.options_of(node)?;
                let is_own = |one: &v1::ConfigOption| options.iter().any(|o| o.name == one.name);
                let defaults: Vec<_> = topics.into_iter().filter(|one| !is_own(one)).collect();
                options.extend(defaults);
                options
            }
        };
        let mut configs: Vec<_> = options.into_iter().map(broker_config).collect();
        if name.is_empty() {
            configs.retain(|config| config.config_source == source::CLUSTER);
        } else {
            configs.push(Config {
                name: "default.replication.factor".to_owned(),
                value: Some(DEFAULT_REPLICATION_FACTOR.to_string()),
                read_only: true,
                config_source: source::DEFAULT,
                config_type: kind::INT,
                ..Config::default()
            });
        }
        Ok(configs)
    }

    pub(super) async fn alter_configs(
        &self,
        call: &Call,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        self.apply_configs(call, || request).await
    }

    /// Replacements and changes of lists are derived from the image, so `request` is called only
    /// after this node has caught up with the controller.
    async fn apply_configs(
        &self,
        call: &Call,
        request: impl FnOnce() -> IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let stale = self.context.metadata.current_image(deadline(WITHIN_MS)).await.err();
        let _one_by_one = self.option_changes.lock().await;
        let request = request();
        let outcome = |(resource_type, resource_name), error: Option<ApiError>| AlteredConfigs {
            error_code: error.as_ref().map_or(ErrorCode::None, code),
            error_message: error.map(|error| error.message),
            resource_type,
            resource_name,
        };
        let place = |one: &IncrementalResource| (one.resource_type, one.resource_name.clone());
        let (singles, others) = named_once(request.resources, place);
        let mut responses: Vec<_> =
            others.into_iter().map(|place| outcome(place, Some(repeated()))).collect();
        for resource in singles {
            let place = place(&resource);
            if stale.is_some() {
                responses.push(outcome(place, stale.clone()));
                continue;
            }
            let (name, configs, validate_only) =
                (&place.1, resource.configs, request.validate_only);
            let altered = match place.0 {
                TOPIC => self.alter_topic(call, name, configs, validate_only).await,
                BROKER => self.alter_broker(call, name, configs, validate_only).await,
                _ => Err(ApiError::new(R::InvalidRequest, "only topics and brokers have options")),
            };
            responses.push(outcome(place, altered.err()));
        }
        IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses }
    }

    /// The older way: what is not named goes back to its default.
    pub(super) async fn replace_configs(
        &self,
        call: &Call,
        request: AlterConfigsRequest,
    ) -> AlterConfigsResponse {
        let replace = |resource: AlteredResource| {
            let AlteredResource { resource_type, resource_name, configs } = resource;
            let set_here = match (resource_type, &resource_name[..]) {
                (TOPIC, _) => source::TOPIC,
                (_, "") => source::CLUSTER,
                _ => source::NODE,
            };
            let is_set = self.configs_of(resource_type, &resource_name).unwrap_or_default();
            let is_set = is_set.into_iter().filter(|config| config.config_source == set_here);
            let gone = is_set.filter(|old| configs.iter().all(|new| new.name != old.name));
            let operation =
                |config_operation, name, value| IncrementalConfig { name, config_operation, value };
            let gone: Vec<_> = gone.map(|old| operation(1, old.name, None)).collect();
            let set = configs.into_iter().map(|new| operation(0, new.name, new.value));
            let configs = gone.into_iter().chain(set).collect();
            IncrementalResource { resource_type, resource_name, configs }
        };
        let altered = || IncrementalAlterConfigsRequest {
            resources: request.resources.into_iter().map(replace).collect(),
            validate_only: request.validate_only,
        };
        let responses = self.apply_configs(call, altered).await.responses;
        AlterConfigsResponse { throttle_time_ms: 0, responses }
    }

    async fn alter_topic(
        &self,
        call: &Call,
        name: &str,
        configs: Vec<IncrementalConfig>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let (mut set, mut unset) = changes(configs, || self.topic_configs(name))?;
        for (option, _) in SETTLED {
            if let Some(value) = set.remove(option) {
                is_settled(option, &value)?;
            }
            unset.retain(|name| name != option);
        }
        let name = name.to_owned();
        let alter =
            v1::AlterTopicConfigRequest { name, validate_only, set, unset, ..Default::default() };
        self.context.administer_for(&call.caller, alter, deadline(WITHIN_MS)).await.map(drop)
    }

    async fn alter_broker(
        &self,
        call: &Call,
        name: &str,
        configs: Vec<IncrementalConfig>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let (set, unset) = changes(configs, || self.broker_configs(name))?;
        let ours = |name: String| from_broker_name(&name).to_owned();
        let alter = v1::AlterConfigRequest {
            node_id: node(name)?.map(|node| node.0),
            set: set.into_iter().map(|(name, value)| (ours(name), value)).collect(),
            unset: unset.into_iter().map(ours).collect(),
            validate_only,
            ..Default::default()
        };
        self.context.administer_for(&call.caller, alter, deadline(WITHIN_MS)).await.map(drop)
    }
}

/// `None` for the whole cluster.
fn node(name: &str) -> Result<Option<NodeId>, ApiError> {
    let wrong = || ApiError::new(R::InvalidRequest, format!("a broker has a number, not `{name}`"));
    let number = (!name.is_empty()).then(|| name.parse().map_err(|_| wrong()));
    Ok(number.transpose()?.map(NodeId))
}

fn broker_config(option: v1::ConfigOption) -> Config {
    use v1::ConfigSource as S;
    Config {
        config_source: match option.source() {
            S::Node => source::NODE,
            S::Cluster => source::CLUSTER,
            S::Default | S::Unspecified => source::DEFAULT,
            _ => source::FILE,
        },
        config_type: type_of(&option.name, option.value.as_deref()),
        read_only: !option.dynamic,
        name: broker_name(&option.name).to_owned(),
        value: option.value,
        ..Config::default()
    }
}

/// Where the value in force was set; and for a topic's own, what is the cluster's.
fn name_sources(config: &mut Config, defaults: &[v1::ConfigOption]) {
    let synonym =
        |Config { name, value, config_source: source, .. }| ConfigSynonym { name, value, source };
    let is_own = config.config_source == source::TOPIC;
    let default = defaults.iter().find(|option| is_own && option.name == config.name);
    let default = default.map(|option| broker_config(option.clone()));
    let name = if is_own { &config.name } else { broker_name(&config.name) };
    let in_force = Config { name: name.to_owned(), ..config.clone() };
    config.synonyms = [in_force].into_iter().chain(default).map(synonym).collect();
}

fn changes(
    configs: Vec<IncrementalConfig>,
    now: impl Fn() -> Result<Vec<Config>, ApiError>,
) -> Result<Changes, ApiError> {
    let (mut set, mut unset) = Changes::default();
    let (mut configs, others) = named_once(configs, |config| config.name.clone());
    configs.retain(|config| !is_idle(&config.name));
    if !others.is_empty() {
        return Err(repeated());
    }
    for IncrementalConfig { name, config_operation, value } in configs {
        match (config_operation, value) {
            (0, Some(value)) => drop(set.insert(name, value)),
            (1, _) => unset.push(name),
            (operation @ (2 | 3), Some(value)) => {
                let is_now = now()?.into_iter().find(|config| config.name == name);
                let is_now = is_now.and_then(|config| config.value).unwrap_or_default();
                let others = is_now.split(',').filter(|part| !part.is_empty() && *part != value);
                let added = Some(value.as_str()).filter(|_| operation == 2);
                let list = others.chain(added).collect::<Vec<_>>().join(",");
                set.insert(name, list);
            }
            (operation, _) => {
                // Or there is no such operation.
                let message = format!("operation {operation} on {name} without a value");
                return Err(ApiError::new(R::InvalidRequest, message));
            }
        }
    }
    Ok((set, unset))
}
