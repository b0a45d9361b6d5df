//! Helpers shared by the examples. Each run creates its own topics.

#![allow(dead_code)] // each uses a part

use ottla_client::{Client, ClientError, NewTopic};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How often who waits for records looks whether it is done.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A new topic, so that each run begins with nothing.
pub(crate) async fn topic(
    client: &Client,
    name: &str,
    partitions: u32,
) -> Result<String, ClientError> {
    topic_with(client, name, partitions, &[]).await
}

/// The same with topic options.
pub(crate) async fn topic_with(
    client: &Client,
    name: &str,
    partitions: u32,
    options: &[(&str, &str)],
) -> Result<String, ClientError> {
    let configs = options.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let name = format!("{name}-{now}");
    let nodes = client.admin().cluster_info().await?.nodes.len();
    let replication_factor = u32::try_from(nodes.min(3)).unwrap_or(1);
    let topic = NewTopic { replication_factor, configs, ..NewTopic::new(&name, partitions) };
    client.admin().create_topic(topic).await?;
    Ok(name)
}
