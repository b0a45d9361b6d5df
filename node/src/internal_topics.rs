//! Topics in which nodes keep what they decide. They are created when they are first needed.

use futures::FutureExt as _;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, v1};
use std::sync::Arc;
use tokio::time::Instant;

/// Metadata in which the topic exists.
///
/// # Errors
/// The controller did not create it by the deadline, or refused.
pub(crate) async fn existing(
    metadata: &Metadata,
    name: &str,
    deadline: Instant,
) -> Result<Arc<Image>, ApiError> {
    existing_with(metadata, name, &[], deadline).await
}

/// The same. If the topic has to be created, it gets these options.
pub(crate) async fn existing_with(
    metadata: &Metadata,
    name: &str,
    options: &[(&str, String)],
    deadline: Instant,
) -> Result<Arc<Image>, ApiError> {
    let image = metadata.image();
    if image.topic_by_name(name).is_some() {
        return Ok(image);
    }
    let configs = options.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
    let request = v1::CreateTopicRequest { name: name.to_owned(), configs, ..Default::default() };
    // Boxed: it is rare, and would nest every caller's future deeper than the compiler follows.
    match metadata.administer(request, deadline).boxed().await {
        Ok(_) => {}
        Err(error) if error.reason == R::TopicAlreadyExists => {}
        Err(error) => return Err(error),
    }
    let image = metadata.current_image(deadline).boxed().await?;
    if image.topic_by_name(name).is_none() {
        let message = format!("`{name}` was created, and is not there");
        return Err(ApiError::new(R::CoordinatorNotAvailable, message));
    }
    Ok(image)
}
