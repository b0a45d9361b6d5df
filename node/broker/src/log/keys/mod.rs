//! Conditional appends and reads by key.

mod append;
pub(crate) mod enable;
pub(crate) mod placement;
mod put;
mod read;

pub use append::Append;
pub use put::{HISTORY_INCOMPLETE, ID_REUSED, PutKey};

use crate::operation::Call;
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{FeatureLevel, KEY_INDEX, KeyIndex};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::sync::Arc;
use tokio::time::timeout_at;

/// Finds the topic of a request, and checks that its keys can be looked up if `needs_index`.
async fn open_topic(
    call: Call<'_>,
    name: &str,
    id: &[u8],
    needs_index: bool,
) -> Result<Arc<Topic>, ApiError> {
    let topic = find_topic(call, name, id, needs_index).await?;
    if needs_index && topic.config.key_index == KeyIndex::Checking {
        Box::pin(call.broker.key_placement.check(call.broker, &topic, call.deadline)).await?;
    }
    Ok(topic)
}

async fn find_topic(
    Call { broker, deadline, .. }: Call<'_>,
    name: &str,
    id: &[u8],
    needs_index: bool,
) -> Result<Arc<Topic>, ApiError> {
    broker.check_not_stale()?;
    if let Ok(topic) = topic_in(&broker.metadata.image(), name, id, needs_index) {
        return Ok(topic);
    }
    // Clients do not retry most of these errors, so they must not result from stale metadata.
    let current = Box::pin(broker.metadata.current_image(deadline)).await?;
    let mut images = broker.replicas.images();
    drop(Box::pin(timeout_at(deadline, images.wait_for(|it| it.offset >= current.offset))).await);
    topic_in(&current, name, id, needs_index)
}

fn topic_in(
    image: &Image,
    name: &str,
    id: &[u8],
    needs_index: bool,
) -> Result<Arc<Topic>, ApiError> {
    if image.feature_level < FeatureLevel::KEYS {
        let message = format!(
            "conditional appends and reads by key need feature level {}",
            FeatureLevel::KEYS
        );
        return Err(ApiError::new(R::FeatureLevelTooLow, message));
    }
    let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
    if !id.is_empty() && *id != topic.id.to_wire()[..] {
        let message = format!("topic `{name}` was deleted and created again since it was read");
        return Err(ApiError::new(R::UnknownTopic, message).with("topic_id_now", topic.id));
    }
    // A restore sets the option last.
    image.check_restored(name)?;
    if needs_index && !topic.config.key_index.is_enabled() {
        let message = format!("topic `{name}` has no key index: set {KEY_INDEX}=true on it");
        return Err(ApiError::new(R::InvalidConfig, message).with("option", KEY_INDEX));
    }
    Ok(Arc::clone(topic))
}
