//! Creates internal topics on first use.

use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, v1};
use std::sync::Arc;
use tokio::time::Instant;

/// Creates a topic unless it exists, and returns an image that contains it. Fails if the controller
/// rejects it or misses the deadline.
pub(crate) async fn ensure(
    metadata: &Metadata,
    name: &str,
    deadline: Instant,
) -> Result<Arc<Image>, ApiError> {
    ensure_with(metadata, name, Default::default, deadline).await
}

/// Like [`ensure`], but creates the topic from a template.
pub(crate) async fn ensure_with(
    metadata: &Metadata,
    name: &str,
    template: impl FnOnce() -> v1::CreateTopicRequest,
    deadline: Instant,
) -> Result<Arc<Image>, ApiError> {
    let image = metadata.image();
    if image.topic_by_name(name).is_some() {
        return Ok(image);
    }
    let request = v1::CreateTopicRequest { name: name.to_owned(), ..template() };
    match metadata.administer(request, deadline).await {
        Ok(_) => {}
        Err(error) if error.reason == R::TopicAlreadyExists => {}
        Err(error) => return Err(error),
    }
    let image = metadata.current_image(deadline).await?;
    if image.topic_by_name(name).is_none() {
        let message = format!("`{name}` was created but is not in the metadata");
        return Err(ApiError::new(R::CoordinatorNotAvailable, message));
    }
    Ok(image)
}
