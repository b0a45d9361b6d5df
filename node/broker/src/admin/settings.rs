//! Describes cluster and node options, each with its effective value and source.

use ottla_metadata::controller::unknown_node;
use ottla_metadata::image::Image;
use ottla_metadata::records::{
    ConfigResource, NodeOption, NodeOptions, OptionEntry, OptionInfo, TopicSource, node_options,
};
use ottla_proto::v1::ConfigSource as S;
use ottla_proto::{ApiError, NodeId, v1};
use std::collections::BTreeMap;

/// The value and source of each option in this node's own configuration.
type LocalOptions = BTreeMap<&'static str, (String, S)>;

type FromImage<T> = Box<dyn Fn(&Image) -> T + Send + Sync>;

/// What operations need to know of this node's configuration.
pub struct NodeSettings {
    pub options: LocalOptions,
    /// The configured addresses of the voters, which are known before they register.
    pub voters: BTreeMap<NodeId, (String, u16)>,
    /// Warnings about unprotected ports.
    pub open_ports: Vec<String>,
    /// Current problems with certificates and listeners.
    pub warnings: FromImage<Vec<String>>,
    pub expiring_certificates: Box<dyn Fn() -> Vec<v1::HealthCondition> + Send + Sync>,
    pub auto_create_topics: FromImage<bool>,
    /// The default partition count, which the metadata can override.
    pub num_partitions: FromImage<u32>,
    pub deletion_grace_ms: FromImage<u64>,
    pub check_push: crate::share::PushCheck,
}

/// Returns the options of `node` as `local_id` knows them, sorted by name.
pub(super) fn of_node(
    image: &Image,
    node: NodeId,
    local_id: NodeId,
    own: &LocalOptions,
) -> Result<Vec<v1::ConfigOption>, ApiError> {
    if !image.brokers.contains_key(&node) && node != local_id {
        return Err(unknown_node(node));
    }
    let [node_settings, cluster_settings] = [ConfigResource::Node(node), ConfigResource::Cluster]
        .map(|resource| image.settings_of(resource));
    let effective = |option: &NodeOption| {
        let set = node_settings.nodes.get(option.name).map(|value| (value, S::Node));
        let set = set.or_else(|| Some((cluster_settings.nodes.get(option.name)?, S::Cluster)));
        match (set, own.get(option.name)) {
            (Some((value, source)), _) => (Some(value), source),
            (None, Some((value, source))) if node == local_id => (Some(value.clone()), *source),
            (None, None) if node == local_id => (None, S::Default),
            // Another node's configuration file is unknown here.
            (None, _) => (None, S::Unspecified),
        }
    };
    let options = node_options().map(|option| to_option(option.info(), effective(option)));
    Ok(sorted(options.chain(kafka_tuning(&node_settings.nodes, S::Node)).collect()))
}

/// Returns the cluster-wide node and topic defaults, sorted by name.
pub(super) fn of_cluster(image: &Image) -> Vec<v1::ConfigOption> {
    let settings = image.settings_of(ConfigResource::Cluster);
    let mut options = Vec::from_iter(kafka_tuning(&settings.nodes, S::Cluster));
    for option in node_options().filter(|option| option.dynamic) {
        let info = option.info();
        let set = settings.nodes.get(option.name).map(|value| (Some(value), S::Cluster));
        let effective = set.unwrap_or_else(|| (info.default.clone(), S::Default));
        options.push(to_option(info, effective));
    }
    for entry in settings.topics.describe(None).into_iter().filter(OptionEntry::is_relevant) {
        let OptionEntry { info, value, source, no_effect } = entry;
        // These entries report cluster-wide values as `Topic`.
        let source = if source == TopicSource::Default { S::Default } else { S::Cluster };
        let topic_default = info.default.clone();
        let option = to_option(info, (Some(value), source));
        options.push(v1::ConfigOption { no_effect, topic_default, ..option });
    }
    sorted(options)
}

fn kafka_tuning(options: &NodeOptions, source: S) -> impl Iterator<Item = v1::ConfigOption> {
    options.unknown.iter().filter_map(move |(name, value)| {
        Some(v1::ConfigOption {
            name: NodeOptions::kafka_tuning(name)?.to_owned(),
            value: Some(value.clone()),
            source: source.into(),
            dynamic: true,
            no_effect: true,
            ..Default::default()
        })
    })
}

fn to_option(info: OptionInfo, (value, source): (Option<String>, S)) -> v1::ConfigOption {
    v1::ConfigOption {
        name: info.name.to_owned(),
        value,
        source: source.into(),
        dynamic: info.dynamic,
        unit: info.unit.to_owned(),
        takes: info.takes,
        ..Default::default()
    }
}

fn sorted(mut options: Vec<v1::ConfigOption>) -> Vec<v1::ConfigOption> {
    options.sort_by(|a, b| a.name.cmp(&b.name));
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::records::{ConfigChanged, NodeOptions, TopicConfig};

    fn set(resource: ConfigResource, topics: &[(&str, &str)], nodes: &[(&str, &str)]) -> Image {
        let mut options = NodeOptions::default();
        for (name, value) in nodes {
            options.set(name, value).expect("an option");
        }
        let topics = TopicConfig::parse(topics.iter().copied()).expect("options");
        let mut image = Image::default();
        let record = ConfigChanged { resource, topics, nodes: options };
        image.replay(&record.into()).expect("makes sense");
        image
    }

    fn find(options: &[v1::ConfigOption], name: &str) -> (Option<String>, S) {
        let option = options.iter().find(|option| option.name == name).expect("listed");
        (option.value.clone(), option.source())
    }

    /// Precedence: node, cluster, flag, environment, file, default.
    #[test]
    fn reports_effective_value_and_source() {
        let name = "replica_lag_max_ms";
        let own: LocalOptions = [
            (name, ("4".to_owned(), S::Environment)),
            ("listen", ("127.0.0.1:7401".to_owned(), S::File)),
        ]
        .into();
        let local_id = NodeId(1);
        let local_only = of_node(&Image::default(), local_id, local_id, &own).expect("this node");
        assert_eq!(find(&local_only, name), (Some("4".to_owned()), S::Environment));
        assert_eq!(find(&local_only, "listen"), (Some("127.0.0.1:7401".to_owned()), S::File));
        assert_eq!(find(&local_only, "rack"), (None, S::Default));

        let all = set(ConfigResource::Cluster, &[("retention.ms", "7")], &[(name, "5")]);
        let shown = of_node(&all, local_id, local_id, &own).expect("this node");
        assert_eq!(find(&shown, name), (Some("5".to_owned()), S::Cluster));
        let cluster = of_cluster(&all);
        assert_eq!(find(&cluster, name), (Some("5".to_owned()), S::Cluster));
        assert_eq!(find(&cluster, "retention.ms"), (Some("7".to_owned()), S::Cluster));
        assert_eq!(find(&cluster, "segment.ms"), (Some("604800000".to_owned()), S::Default));
        assert!(cluster.iter().all(|option| option.dynamic), "nothing that needs a restart");

        let one = set(ConfigResource::Node(local_id), &[], &[(name, "6")]);
        let shown = of_node(&one, local_id, local_id, &own).expect("this node");
        assert_eq!(find(&shown, name), (Some("6".to_owned()), S::Node));
    }

    #[test]
    fn unknown_node_is_rejected() {
        let (local_id, other) = (NodeId(1), NodeId(2));
        let image = Image::default();
        let error = of_node(&image, other, local_id, &LocalOptions::new()).expect_err("unknown");
        assert_eq!(error.reason, v1::ErrorReason::UnknownNode);
    }
}
