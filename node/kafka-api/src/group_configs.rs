//! The config admin APIs for groups.

use super::members::SESSION_TIMEOUT_MS;
use super::options::kind;
use super::{Handler, repeated};
use ottla_broker::group_config::{AlterGroupConfig, DescribeGroupConfig, GroupOption};
use ottla_kafka::messages::*;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;

/// Kafka's resource type code.
pub(super) const GROUP: i8 = 32;

/// Kafka's config source codes.
const DEFAULT_SOURCE: i8 = 5;
const GROUP_SOURCE: i8 = 8;

/// Kafka's operation codes for IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Handler {
    pub(super) async fn group_configs(
        &self,
        group: &str,
        with_synonyms: bool,
    ) -> Result<Vec<Config>, ApiError> {
        let describe =
            DescribeGroupConfig { group: group.to_owned(), default_session_ms: SESSION_TIMEOUT_MS };
        let options = self.call(describe).await?;
        Ok(options.into_iter().map(|option| config(option, with_synonyms)).collect())
    }

    /// Only a mirror requests this, by its name.
    pub(super) async fn queue_definition(&self, group: &str) -> Result<Vec<Config>, ApiError> {
        let request = ottla_proto::v1::DescribeShareGroupRequest { group: group.to_owned() };
        Ok(ottla_broker::encode_queue(self.call(request).await?))
    }

    pub(super) async fn alter_group_configs(
        &self,
        group: &str,
        configs: Vec<IncrementalConfig>,
        replace: bool,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let mut changes = BTreeMap::new();
        for IncrementalConfig { name, config_operation, value } in configs {
            let value = match (config_operation, value) {
                (SET, Some(value)) => Some(value),
                (SET, None) => return Err(ApiError::invalid(format!("{name} has no value"))),
                (DELETE, _) => None,
                _ => {
                    let message = format!("{name} can only be set or deleted");
                    return Err(ApiError::new(ErrorReason::InvalidConfig, message));
                }
            };
            if changes.insert(name, value).is_some() {
                return Err(repeated());
            }
        }
        self.call(AlterGroupConfig { group: group.to_owned(), changes, replace, validate_only })
            .await
    }
}

fn config(GroupOption { name, value, default }: GroupOption, with_synonyms: bool) -> Config {
    let config_source = if value.is_some() { GROUP_SOURCE } else { DEFAULT_SOURCE };
    let synonym = |(value, source): (&Option<String>, i8)| {
        value.is_some().then(|| ConfigSynonym {
            name: name.to_owned(),
            value: value.clone(),
            source,
        })
    };
    let sources = [(&value, GROUP_SOURCE), (&default, DEFAULT_SOURCE)];
    Config {
        name: name.to_owned(),
        synonyms: sources.into_iter().filter(|_| with_synonyms).filter_map(synonym).collect(),
        value: value.or(default),
        config_source,
        config_type: match name.rsplit('.').next() {
            Some("enable") => kind::BOOLEAN,
            Some("ms" | "limit" | "locks" | "replicas") => kind::INT,
            Some("lag") => kind::LONG,
            Some("tags") => kind::LIST,
            _ => kind::STRING,
        },
        ..Config::default()
    }
}
