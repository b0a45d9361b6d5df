//! ApiVersions, and the Kafka release that tools detect.

use super::{Handler, node_number, offset_number};
use ottla_kafka::messages::*;
use ottla_kafka::{APIS, Api, ErrorCode, Request as _};

/// The newest Kafka release whose request versions are served, and its `metadata.version`.
pub(super) const KAFKA_RELEASE: &str = "4.4-IV2";
const METADATA_VERSION: i16 = 33;

/// The first version whose clients accept a minimum feature level of 0 (KAFKA-17011).
const MIN_FEATURES_VERSION: i16 = 4;

impl Handler {
    pub(super) fn api_versions(&self, request: &ApiVersionsRequest) -> ApiVersionsResponse {
        let is_misrouted =
            request.cluster_id.as_ref().is_some_and(|id| id != self.broker.cluster_id())
                || (request.node_id >= 0 && request.node_id != node_number(self.broker.node_id()));
        if is_misrouted {
            return ApiVersionsResponse {
                error_code: ErrorCode::RebootstrapRequired,
                ..Default::default()
            };
        }
        let catalog = self.broker.catalog();
        let mut features = vec![("metadata.version", METADATA_VERSION, METADATA_VERSION)];
        if self.version >= MIN_FEATURES_VERSION && catalog.supports_transactions() {
            // The consumer protocol (KIP-848), share groups (KIP-932), and an epoch for each
            // transaction (KIP-890).
            features.extend([
                ("group.version", 0, 1),
                ("share.version", 0, 2),
                ("transaction.version", 0, 2),
            ]);
        }
        let mut response = ApiVersionsResponse {
            api_keys: APIS.iter().map(versions).collect(),
            finalized_features_epoch: offset_number(catalog.version()),
            ..Default::default()
        };
        for (name, min_version, level) in features {
            response.supported_features.push(SupportedFeature {
                name: name.to_owned(),
                min_version,
                max_version: level,
            });
            response.finalized_features.push(FinalizedFeature {
                name: name.to_owned(),
                max_version_level: level,
                min_version_level: level,
            });
        }
        response
    }
}

/// The response to a newer version of ApiVersions. The client retries with one that it lists.
pub(super) fn unsupported_version() -> ApiVersionsResponse {
    let api_keys = vec![versions(&ApiVersionsRequest::API)];
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion,
        api_keys,
        ..Default::default()
    }
}

fn versions(api: &Api) -> ApiVersion {
    ApiVersion {
        api_key: api.key,
        min_version: *api.versions.start(),
        max_version: *api.versions.end(),
    }
}
