//! The broker's options, from the node's configuration.

use crate::config::{NodeConfig, Origin};
use crate::identity_provider::Provider;
use crate::live::InForce;
use crate::ports::Certificates;
use ottla_access::token::Expected;
use ottla_broker::admin::NodeSettings;
use ottla_broker::auth::{AuthOptions, CertificateRules, TokenOptions};
use ottla_coordinator::group::consumer::GroupOptions;
use ottla_http_api::push;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::NodeId;
use ottla_proto::v1::ConfigSource;
use regex::Regex;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn auth(config: &NodeConfig) -> anyhow::Result<AuthOptions> {
    let tokens =
        Provider::of(config).zip(config.oauth_audience.clone()).map(|(provider, audience)| {
            let (issuer, user_claim) =
                (config.oauth_issuer.clone(), config.oauth_user_claim.clone());
            TokenOptions {
                expected: Expected { audience, issuer, user_claim },
                load_keys: Arc::new(move || provider.keys()),
            }
        });
    Ok(AuthOptions {
        mode: config.access_control,
        certificates: CertificateRules {
            node_names: config.tls_node_names.clone(),
            voter_hosts: config.voters.values().map(|voter| voter.host.clone()).collect(),
            user_pattern: config.tls_user_pattern.as_deref().map(Regex::new).transpose()?,
        },
        tokens,
    })
}

pub(crate) fn settings(
    config: &NodeConfig,
    voters: BTreeMap<NodeId, (String, u16)>,
    certificates: Certificates,
    guard: Arc<push::Guard>,
) -> NodeSettings {
    let source = |origin| match origin {
        Origin::Default => ConfigSource::Default,
        Origin::File => ConfigSource::File,
        Origin::Environment => ConfigSource::Environment,
        Origin::Flag => ConfigSource::Flag,
    };
    let options = config
        .given
        .iter()
        .map(|(name, given)| (*name, (given.value.clone(), source(given.origin))));
    let (own, has_named_listeners) = (config.clone(), !config.named_listeners.is_empty());
    NodeSettings {
        options: options.collect(),
        voters,
        open_ports: config.open_ports(),
        expiring_certificates: {
            let certificates = certificates.clone();
            Box::new(move || {
                crate::expiry::conditions(
                    certificates.expiries(),
                    ottla_host::wall_clock_ms() / 1000,
                )
            })
        },
        warnings: Box::new(move |image| {
            let mut warnings = certificates.problems();
            if has_named_listeners && image.feature_level < FeatureLevel::LISTENERS {
                let message = "named listeners need `ottla cluster features --upgrade`";
                warnings.push(message.to_owned());
            }
            warnings
        }),
        check_push: Box::new(move |settings| push::check(&guard, settings)),
        auto_create_topics: {
            let own = own.clone();
            Box::new(move |image| InForce::of(&own, image).auto_create_topics)
        },
        deletion_grace_ms: {
            let own = own.clone();
            Box::new(move |image| InForce::of(&own, image).limits.deletion_grace.as_millis() as u64)
        },
        num_partitions: Box::new(move |image| InForce::of(&own, image).num_partitions),
    }
}

pub(crate) fn group_options(config: &NodeConfig) -> GroupOptions {
    GroupOptions {
        session_timeout_ms: config.group_session_timeout_ms,
        offsets_retention_ms: config.offsets_retention_ms,
        ..GroupOptions::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_of_groups_are_those_of_the_coordinator() {
        let pairs = [
            ("node_id", "1"),
            ("cluster_id", "east"),
            ("data_dir", "d"),
            ("voters", "1=127.0.0.1:7401"),
        ];
        let flags: Vec<_> = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let config = NodeConfig::load(None, &flags).expect("a good configuration");
        assert_eq!(group_options(&config), GroupOptions::default());
    }
}
