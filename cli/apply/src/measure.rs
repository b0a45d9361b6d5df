//! Asks the leaders of a topic how many records a change affects.

use crate::core::plan::{Extent, Field, Impact};
use crate::core::state::State;
use crate::core::topics::{Shape, amount, compare_shapes};
use anyhow::Result;
use ottla_client::{Admin, ClientError, TopicDescription, v1};

/// Validates a change with `validate`. Also returns its consequence, if the cluster needs consent.
///
/// # Errors
/// The cluster would reject the change even with consent.
pub async fn rehearse<T>(
    admin: &Admin,
    validate: impl AsyncFn(&Admin) -> Result<T, ClientError>,
) -> Result<(T, Option<String>), ClientError> {
    let result = validate(admin).await;
    match result.as_ref().err().and_then(consequence) {
        Some(text) => Ok((validate(&admin.with_consent()).await?, Some(text))),
        None => Ok((result?, None)),
    }
}

pub(crate) fn consequence(error: &ClientError) -> Option<String> {
    error.api()?.consequence().map(str::to_owned)
}

/// Describes the existing records that become jobs of a queue, if there are any.
pub(crate) async fn new_jobs(admin: &Admin, topic: &v1::TopicSummary) -> Result<Option<String>> {
    let logs = admin.describe_logs(std::slice::from_ref(&topic.name), None).await?.found;
    let is_empty = logs.len() == topic.partitions as usize
        && logs.iter().all(|it| it.high_watermark == it.log_start_offset);
    let (name, records) = (&topic.name, amount(Extent::All, &logs, topic.partitions));
    Ok((!is_empty).then(|| {
        format!(
            "existing records of {name} become jobs, even if another queue has finished them: up to \
             {records}. `begin = \"end\"` skips them, and `renamed_from` keeps a queue's progress"
        )
    }))
}

pub(crate) async fn measure(
    admin: &Admin,
    topic: &str,
    partitions: u32,
    impacts: &[Impact],
) -> Result<Vec<String>> {
    if impacts.is_empty() {
        return Ok(Vec::new());
    }
    let age_ms = impacts
        .iter()
        .find_map(|it| if let Extent::OlderThanMs(ms) = it.1 { Some(ms) } else { None });
    let since_ms = age_ms.map(|it| ottla_host::wall_clock_ms().saturating_sub_unsigned(it).max(0));
    let logs = admin.describe_logs(&[topic.to_owned()], since_ms).await?.found;
    Ok(impacts
        .iter()
        .map(|(text, extent)| format!("{text} {}", amount(*extent, &logs, partitions)))
        .collect())
}

/// Returns the fields and impacts of a plan that makes a topic like `planned`, or gives it `factor`
/// replicas.
///
/// # Errors
/// The topic cannot be described.
pub async fn preview_topic(
    admin: &Admin,
    name: &str,
    planned: Option<&v1::TopicMetadata>,
    factor: Option<u32>,
) -> Result<(Vec<Field>, Vec<String>)> {
    let TopicDescription { topic: found, options } = admin.describe_topic(name).await?;
    // Nodes before 0.5 report a default of the cluster only where a topic uses it.
    let inherited = options
        .into_iter()
        .filter(|it| it.source() == v1::topic_option::Source::Cluster)
        .map(|it| (it.name, it.value));
    let state = State {
        topic_defaults: inherited
            .chain(admin.list_topic_configs().await?.default_configs)
            .collect(),
        ..State::default()
    };
    let replicas = found
        .partitions
        .iter()
        .map(|it| it.replicas.len().saturating_sub(it.removing_replicas.len()) as u32)
        .min();
    let shape = |topic: &v1::TopicMetadata, factor: Option<u32>| Shape {
        partitions: topic.partitions.len() as u32,
        factor: factor.or(replicas).unwrap_or(0),
        options: topic.configs.clone().into_iter().collect(),
    };
    let old = shape(&found, None);
    let (fields, impacts) =
        compare_shapes(&state, &old, &shape(planned.unwrap_or(&found), factor))?;
    Ok((fields, measure(admin, name, old.partitions, &impacts).await?))
}
