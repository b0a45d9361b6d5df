//! Preconditions of operators' requests.
//!
//! A node derives some calls from its own image: a topic's name from its id, or all quotas from a
//! change to one. That image may be stale, and the call may be delayed, so the controller checks
//! what the node assumed.

use crate::image::Image;
use crate::records::ConfigResource;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, TopicId};

/// What must still be true when a request is executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The topic exists, so its name does not belong to a newer topic.
    TopicExists(TopicId),
    /// The cluster's `client_quotas` has this value; empty if it is not set.
    ClientQuotas(String),
}

impl Precondition {
    /// The cluster's quotas are as in `image`.
    #[must_use]
    pub fn client_quotas(image: &Image) -> Self {
        let settings = image.settings_of(ConfigResource::Cluster);
        let quotas = settings.nodes.client_quotas.as_ref();
        Self::ClientQuotas(quotas.map(ToString::to_string).unwrap_or_default())
    }

    pub(super) fn check(&self, image: &Image) -> Result<(), ApiError> {
        match self {
            Self::TopicExists(id) if !image.topics.contains_key(id) => {
                Err(ApiError::new(ErrorReason::UnknownTopic, format!("topic {id} was deleted")))
            }
            Self::ClientQuotas(_) if *self != Self::client_quotas(image) => {
                let message = "the quotas were changed concurrently";
                Err(ApiError::invalid(message))
            }
            Self::TopicExists(_) | Self::ClientQuotas(_) => Ok(()),
        }
    }
}
