//! What an operation requires of its caller.

use ottla_access::{Operation, Resource};
use ottla_proto::SCHEMAS_TOPIC;

/// A requirement that the ACLs must meet.
pub enum Permission<'a> {
    /// An ACL operation on a resource.
    On(Operation, Resource<'a>),
    /// An ACL operation on the cluster, or else on this resource.
    OnClusterOr(Operation, Resource<'a>),
    /// Write on at least one topic, or IdempotentWrite on the cluster.
    Idempotence,
    /// Each of these, checked in order.
    All(Vec<Self>),
    /// The caller is a node of this cluster.
    Node,
    /// Nothing for the request as a whole: the operation authorizes each resource, and rejects or
    /// omits it individually.
    PerResource,
    /// Nothing: the operation only gives up what the caller already holds.
    Release,
}

impl<'a> Permission<'a> {
    pub(crate) fn cluster(operation: Operation) -> Self {
        Self::On(operation, Resource::CLUSTER)
    }

    pub(crate) fn topic(operation: Operation, name: &'a str) -> Self {
        let on_topic = Self::On(operation, Resource::topic(name));
        // A wildcard on topics must reveal neither the secrets of webhooks, nor the copy of a denied topic.
        let is_restricted = name == ottla_proto::SHARES_TOPIC
            || name.starts_with(ottla_mirror::UNREPLICATED_PREFIX);
        let changes_registry = name == SCHEMAS_TOPIC
            && !matches!(
                operation,
                Operation::Read | Operation::Describe | Operation::DescribeConfigs
            );
        match operation == Operation::Read && is_restricted || changes_registry {
            true => on_topic.and(Self::cluster(Operation::Alter)),
            false => on_topic,
        }
    }

    pub(crate) fn create_topic(name: &'a str) -> Self {
        let create = Self::OnClusterOr(Operation::Create, Resource::topic(name));
        if name == SCHEMAS_TOPIC { create.and(Self::cluster(Operation::Alter)) } else { create }
    }

    pub(crate) fn group(operation: Operation, name: &'a str) -> Self {
        Self::On(operation, Resource::group(name))
    }

    pub(crate) fn transactional_id(operation: Operation, id: &'a str) -> Self {
        Self::On(operation, Resource::transactional_id(id))
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self::All(vec![self, other])
    }

    /// Adds an ACL operation on each of the topics.
    pub(crate) fn and_topics(
        self,
        operation: Operation,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        let topics = names.into_iter().map(|name| Self::topic(operation, name));
        Self::All([self].into_iter().chain(topics).collect())
    }
}
