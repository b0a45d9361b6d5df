//! The config admin APIs for topics and nodes.

use super::errors::code_and_message;
use super::group_configs::GROUP;
use super::options::{
    UNMAPPED_THROTTLES, broker_name, from_broker_name, nearest_value, replace_deprecated, type_of,
};
use super::resources::{BROKER, BROKER_LOGGER, CLIENT_METRICS, TOPIC};
use super::{Handler, repeated, split_duplicates, unique};
use ottla_broker::admin::{
    AlterConfigs, ConfigEdit, ConfigTarget, DescribeNodeConfig, DescribeTopicConfig, OptionEntry,
    TopicSource,
};
use ottla_kafka::messages::*;
use ottla_proto::v1;
use ottla_proto::{ApiError, NodeId};
use std::collections::BTreeMap;

/// Kafka's config source codes.
pub(super) mod source {
    pub(crate) const TOPIC: i8 = 1;
    pub(crate) const NODE: i8 = 2;
    pub(crate) const CLUSTER: i8 = 3;
    pub(crate) const FILE: i8 = 4;
    pub(crate) const DEFAULT: i8 = 5;
    pub(crate) const LOGGER: i8 = 6;
}

/// The only logger, and the node option that sets its level.
const ROOT_LOGGER: &str = "root";
const LOG_LEVEL: &str = "log_level";

/// Kafka's operation codes for IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

impl Handler {
    pub(super) async fn describe_configs(
        &self,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let parts =
            |one: DescribedResource| (one.resource_type, one.resource_name, one.configuration_keys);
        let mut results = Vec::new();
        for (resource_type, resource_name, keys) in
            unique(request.resources.into_iter().map(parts).collect())
        {
            let found = match resource_type == GROUP
                && keys.as_ref().is_some_and(|it| *it == [ottla_broker::QUEUE_CONFIG])
            {
                true => self.queue_definition(&resource_name).await,
                false => {
                    self.configs_of(resource_type, &resource_name, request.include_synonyms).await
                }
            };
            let (mut configs, error) = match found {
                Ok(configs) => (configs, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            // As in Kafka, no keys means all.
            if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
                configs.retain(|config| keys.contains(&config.name));
            }
            configs.iter_mut().for_each(|it| it.is_default = it.config_source == source::DEFAULT);
            if !request.include_documentation {
                configs.iter_mut().for_each(|config| config.documentation = None);
            }
            let (error_code, error_message) = code_and_message(error);
            results.push(ResourceConfigs {
                error_code,
                error_message,
                resource_type,
                resource_name,
                configs,
            });
        }
        DescribeConfigsResponse { throttle_time_ms: 0, results }
    }

    async fn configs_of(
        &self,
        kind: i8,
        name: &str,
        with_synonyms: bool,
    ) -> Result<Vec<Config>, ApiError> {
        if kind == BROKER_LOGGER {
            let level = self
                .broker_configs(node(name)?)
                .await?
                .into_iter()
                .filter(|it| it.name == LOG_LEVEL);
            return Ok(Vec::from_iter(level.map(|it| Config {
                name: ROOT_LOGGER.to_owned(),
                value: it.value.map(|it| it.to_uppercase()),
                config_source: source::LOGGER,
                ..Config::default()
            })));
        }
        if kind == CLIENT_METRICS {
            // They have no options, but need the same permission as those of a broker.
            return self.broker_configs(None).await.map(|_| Vec::new());
        }
        if kind == GROUP {
            return self.group_configs(name, with_synonyms).await;
        }
        let (mut configs, defaults) = match target(kind, name)? {
            ConfigTarget::Topic(name) => {
                let (options, defaults) =
                    self.call(DescribeTopicConfig { name, with_defaults: with_synonyms }).await?;
                (topic_configs(options), defaults)
            }
            ConfigTarget::Node(node) => (self.broker_configs(node).await?, Vec::new()),
        };
        if with_synonyms {
            configs.iter_mut().for_each(|config| set_synonyms(config, &defaults));
        }
        Ok(configs)
    }

    /// The options of a node with the defaults of all topics, or those set for the whole cluster.
    async fn broker_configs(&self, node: Option<NodeId>) -> Result<Vec<Config>, ApiError> {
        let mut cluster = self.call(DescribeNodeConfig { node: None, local: true }).await?;
        let Some(id) = node else {
            cluster.retain(|option| option.source() == v1::ConfigSource::Cluster);
            return Ok(cluster.into_iter().map(broker_config).collect());
        };
        let own = self.call(DescribeNodeConfig { node, local: true }).await?;
        cluster.retain(|default| own.iter().all(|option| option.name != default.name));
        let mut configs: Vec<_> = own.into_iter().chain(cluster).map(broker_config).collect();
        configs.extend(self.derived_options(id, &configs));
        Ok(configs)
    }

    pub(super) async fn alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let responses = self.alter_all(request.resources, false, request.validate_only).await;
        IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses }
    }

    /// The older API: options that are not named return to their defaults.
    pub(super) async fn replace_configs(
        &self,
        request: AlterConfigsRequest,
    ) -> AlterConfigsResponse {
        let resources = request.resources.into_iter().map(
            |AlteredResource { resource_type, resource_name, configs }| {
                let configs = configs.into_iter().map(|one| IncrementalConfig {
                    name: one.name,
                    config_operation: SET,
                    value: one.value,
                });
                IncrementalResource { resource_type, resource_name, configs: configs.collect() }
            },
        );
        let responses = self.alter_all(resources.collect(), true, request.validate_only).await;
        AlterConfigsResponse { throttle_time_ms: 0, responses }
    }

    async fn alter_all(
        &self,
        resources: Vec<IncrementalResource>,
        replace: bool,
        validate_only: bool,
    ) -> Vec<AlteredConfigs> {
        let result = |(resource_type, resource_name), error| {
            let (error_code, error_message) = code_and_message(error);
            AlteredConfigs { error_code, error_message, resource_type, resource_name }
        };
        let (singles, duplicates) =
            split_duplicates(resources, |one| (one.resource_type, one.resource_name.clone()));
        let mut responses: Vec<_> =
            duplicates.into_iter().map(|key| result(key, Some(repeated()))).collect();
        for IncrementalResource { resource_type, resource_name, configs } in singles {
            let altered = async {
                if resource_type == GROUP {
                    let name = &resource_name;
                    return self.alter_group_configs(name, configs, replace, validate_only).await;
                }
                let target =
                    target(resource_type, &resource_name).map_err(|it| self.rejected(it))?;
                self.call(AlterConfigs {
                    edits: edits(resource_type, configs).map_err(|it| self.rejected(it))?,
                    target,
                    // The node's other options are no loggers.
                    replace: replace && resource_type != BROKER_LOGGER,
                    validate_only,
                })
                .await
            };
            let error = altered.await.err();
            responses.push(result((resource_type, resource_name), error));
        }
        responses
    }
}

pub(super) fn topic_configs(options: Vec<OptionEntry>) -> Vec<Config> {
    let config = |OptionEntry { info, value, source, .. }: OptionEntry| Config {
        config_type: type_of(info.name, Some(&value)),
        name: info.name.to_owned(),
        value: Some(value),
        documentation: Some(info.what.to_owned()),
        config_source: match source {
            TopicSource::Topic => source::TOPIC,
            TopicSource::Cluster => source::CLUSTER,
            TopicSource::Default => source::DEFAULT,
        },
        ..Config::default()
    };
    options.into_iter().map(config).collect()
}

fn target(kind: i8, name: &str) -> Result<ConfigTarget, ApiError> {
    match kind {
        TOPIC => Ok(ConfigTarget::Topic(name.to_owned())),
        BROKER | BROKER_LOGGER => node(name).map(ConfigTarget::Node),
        CLIENT_METRICS => Err(ApiError::invalid("client metrics (KIP-714) are not supported")),
        _ => Err(ApiError::invalid("only topics, brokers and groups have options")),
    }
}

/// `None` for the whole cluster.
fn node(name: &str) -> Result<Option<NodeId>, ApiError> {
    let wrong = || ApiError::invalid(format!("a broker id must be a number, got `{name}`"));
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
        documentation: option.no_effect.then(|| "Has no effect.".to_owned()),
        name: broker_name(&option.name).to_owned(),
        value: option.value,
        ..Config::default()
    }
}

/// Sets the synonyms: the effective value and, for a topic override, the cluster's default.
fn set_synonyms(config: &mut Config, defaults: &[v1::ConfigOption]) {
    let synonym =
        |Config { name, value, config_source: source, .. }| ConfigSynonym { name, value, source };
    let is_own = config.config_source == source::TOPIC;
    let default = defaults.iter().find(|option| is_own && option.name == config.name);
    let default = default.map(|option| broker_config(option.clone()));
    let name = if is_own { &config.name } else { broker_name(&config.name) };
    let effective = Config { name: name.to_owned(), ..config.clone() };
    config.synonyms = [effective].into_iter().chain(default).map(synonym).collect();
}

/// Translates changes to Ottla's option names, and drops throttles without a counterpart.
fn edits(
    resource_type: i8,
    configs: Vec<IncrementalConfig>,
) -> Result<BTreeMap<String, ConfigEdit>, ApiError> {
    let (configs, duplicates) = split_duplicates(configs, |config| config.name.clone());
    if !duplicates.is_empty() {
        return Err(repeated());
    }
    let (mut edits, mut values) = (BTreeMap::new(), BTreeMap::new());
    for IncrementalConfig { name, config_operation, value } in
        configs.into_iter().filter(|config| !UNMAPPED_THROTTLES.contains(&config.name.as_str()))
    {
        let (name, value) = match resource_type {
            BROKER => (from_broker_name(&name).to_owned(), value),
            BROKER_LOGGER if name == ROOT_LOGGER => {
                (LOG_LEVEL.to_owned(), value.map(|it| it.to_lowercase().replace("fatal", "error")))
            }
            BROKER_LOGGER => {
                return Err(ApiError::new(
                    v1::ErrorReason::InvalidConfig,
                    "the only logger is `root`",
                ));
            }
            _ => (name, value),
        };
        let edit = match (config_operation, value) {
            (SET, Some(value)) => {
                let value = nearest_value(&name, value);
                values.insert(name, value);
                continue;
            }
            (DELETE, _) => ConfigEdit::Delete,
            (APPEND, Some(item)) => ConfigEdit::Append(item),
            (SUBTRACT, Some(item)) => ConfigEdit::Subtract(item),
            (operation, _) => {
                let message = format!("operation {operation} on {name} is unknown or has no value");
                return Err(ApiError::invalid(message));
            }
        };
        edits.insert(name, edit);
    }
    replace_deprecated(&mut values);
    edits.extend(values.into_iter().map(|(name, value)| (name, ConfigEdit::Set(value))));
    Ok(edits)
}
