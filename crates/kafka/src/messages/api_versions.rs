//! The API versions of a broker, and the features of its cluster (KIP-584).

use crate::ErrorCode;

structures! {
    ApiVersionsRequest {
        client_software_name: String [3..],
        client_software_version: String [3..],
        /// The cluster and node that the client expects (KIP-1242).
        cluster_id: Option<String> [5..],
        node_id: i32 [5..] = -1,
    }
    ApiVersionsResponse {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        throttle_time_ms: i32 [1..],
        @0 supported_features: Vec<SupportedFeature> [3..],
        @1 finalized_features_epoch: i64 [3..] = -1,
        @2 finalized_features: Vec<FinalizedFeature> [3..],
    }
    ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }
    SupportedFeature {
        name: String,
        min_version: i16,
        max_version: i16,
    }
    FinalizedFeature {
        name: String,
        max_version_level: i16,
        min_version_level: i16,
    }
}
