//! Options of topics and brokers.

use crate::ErrorCode;

structures! {
    DescribeConfigsRequest {
        resources: Vec<DescribedResource>,
        include_synonyms: bool [1..],
        include_documentation: bool [3..],
    }
    DescribedResource {
        /// 2: a topic, 4: a broker, 32: a group.
        resource_type: i8,
        resource_name: String,
        /// Null: all.
        configuration_keys: Option<Vec<String>>,
    }
    DescribeConfigsResponse {
        throttle_time_ms: i32,
        results: Vec<ResourceConfigs>,
    }
    ResourceConfigs {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
        configs: Vec<Config>,
    }
    Config {
        name: String,
        value: Option<String>,
        read_only: bool,
        is_default: bool [..=0],
        config_source: i8 [1..] = -1,
        is_sensitive: bool,
        synonyms: Vec<ConfigSynonym> [1..],
        config_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    ConfigSynonym {
        name: String,
        value: Option<String>,
        source: i8,
    }

    AlterConfigsRequest {
        resources: Vec<AlteredResource>,
        validate_only: bool,
    }
    AlteredResource {
        resource_type: i8,
        resource_name: String,
        configs: Vec<AlteredConfig>,
    }
    AlteredConfig {
        name: String,
        value: Option<String>,
    }
    AlterConfigsResponse {
        throttle_time_ms: i32,
        responses: Vec<AlteredConfigs>,
    }
    AlteredConfigs {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
    }

    ListConfigResourcesRequest {
        /// Empty: all. Version 0 lists only client metrics subscriptions.
        resource_types: Vec<i8> [1..],
    }
    ListConfigResourcesResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        config_resources: Vec<ListedConfigResource>,
    }
    ListedConfigResource {
        resource_name: String,
        resource_type: i8 [1..] = 16,
    }

    IncrementalAlterConfigsRequest {
        resources: Vec<IncrementalResource>,
        validate_only: bool,
    }
    IncrementalResource {
        resource_type: i8,
        resource_name: String,
        configs: Vec<IncrementalConfig>,
    }
    IncrementalConfig {
        name: String,
        /// 0: set, 1: delete, 2: append to a list, 3: subtract from it.
        config_operation: i8,
        value: Option<String>,
    }
    IncrementalAlterConfigsResponse {
        throttle_time_ms: i32,
        responses: Vec<AlteredConfigs>,
    }
}
