//! ListConfigResources, and the types of resources that have options.

use super::Handler;
use super::errors::code;
use ottla_broker::admin::ListConfigResources;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;

/// Kafka's resource type codes.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

const ALL: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

impl Handler {
    pub(super) async fn list_config_resources(
        &self,
        request: ListConfigResourcesRequest,
    ) -> ListConfigResourcesResponse {
        let failed = |error_code| ListConfigResourcesResponse { error_code, ..Default::default() };
        let types = match request.resource_types {
            _ if self.version == 0 => vec![CLIENT_METRICS],
            types if types.is_empty() => ALL.to_vec(),
            types => types,
        };
        let with_groups = types.contains(&GROUP);
        let found = match self.call(ListConfigResources { with_groups }).await {
            Ok(found) => found,
            Err(error) => return failed(code(&error)),
        };
        if types.iter().any(|kind| !ALL.contains(kind)) {
            return failed(ErrorCode::UnsupportedVersion);
        }
        let nodes = found.catalog.nodes().filter(|node| !node.fenced);
        let nodes: Vec<String> =
            nodes.filter_map(|node| self.endpoint(node)).map(|(id, ..)| id.to_string()).collect();
        // There are no client metrics subscriptions.
        let names = [
            (TOPIC, found.topics),
            (BROKER, nodes.clone()),
            (BROKER_LOGGER, nodes),
            (GROUP, Vec::from_iter(found.groups)),
        ];
        let mut config_resources = Vec::new();
        for (resource_type, names) in names.into_iter().filter(|(kind, _)| types.contains(kind)) {
            let listed = |resource_name| ListedConfigResource { resource_name, resource_type };
            config_resources.extend(names.into_iter().map(listed));
        }
        ListConfigResourcesResponse { config_resources, ..Default::default() }
    }
}
