//! Operations on the cluster's metadata: topics, nodes, configuration, users and ACLs.

mod access;
pub(crate) mod access_backup;
mod addresses;
mod cluster;
mod conditions;
mod configs;
mod consent;
pub(crate) mod deleted;
mod forecast;
mod health;
mod metadata;
pub(crate) mod monitors;
mod quotas;
mod reassignments;
mod redundancy;
mod resources;
mod restores;
mod settings;
mod topics;

pub(crate) use access::describe_change;
pub use access::{CreateAcls, DeleteAcls, ListAcls, ListUsers};
pub use cluster::DescribeLogDirs;
pub use configs::{
    AlterConfigs, ConfigEdit, ConfigTarget, DescribeNodeConfig, DescribeTopicConfig,
};
pub use metadata::MetadataWatch;
pub use ottla_metadata::access_wire::acl_to_wire;
pub use ottla_metadata::controller::{DEFAULT_REPLICATION_FACTOR, check_topic_name};
pub use ottla_metadata::records::{
    MAX_MAX_MESSAGE_BYTES, MIN_MAX_MESSAGE_BYTES, MIN_SEGMENT_BYTES, OptionEntry, TopicSource,
    ignored_option, node_option, topic_options,
};
pub use quotas::{AlterQuota, DescribeQuotas};
pub use reassignments::{ListAssignments, MoveReplicas};
pub use resources::{ConfigResources, ListConfigResources};
pub use settings::NodeSettings;
pub use topics::{DeleteTopicById, FindTopic, ListVisibleTopics, TopicRef};

use crate::operation::{Call, Operation};
use ottla_metadata::AdminCall;
use ottla_metadata::controller::unknown_topic;
use ottla_proto::{ApiError, v1};

/// Implements the operations that the active controller executes unchanged.
macro_rules! controller_operations {
    ($($request:ident)*) => {
        $(impl Operation for v1::$request {
            type Response = <Self as AdminCall>::Response;

            async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
                call.broker.metadata.administer(self, call.deadline).await
            }
        })*
    };
}

controller_operations! {
    DeleteTopicRequest PurgeTopicRequest RestoreTopicRequest
    ElectLeaderRequest AcceptLossRequest
    CancelReassignmentsRequest DescribeQuorumRequest AddVoterRequest
    RemoveNodeRequest ReplaceDiskRequest DrainNodeRequest UpgradeFeaturesRequest
    DescribeAutopilotRequest AlterAutopilotRequest
    AlterUserRequest DeleteUserRequest
}
