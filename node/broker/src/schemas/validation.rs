//! Validates clients' batches against the schemas of their topic.

use super::replay::{BACKOFF, Snapshot, internal};
use crate::{Broker, RequestContext, Topic};
use ottla_commitlog::format::{Compression, ValidBatch, for_each_record};
use ottla_metadata::records::{SchemaValidation, ViolationAction};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, Offset};
use ottla_replication::INVALID_RECORDS;
use ottla_schemas::{KEY_HEADER, Rule, VALUE_HEADER, Validator};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A write that waits for the registry delays those behind it on its connection.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a violation that is only counted waits for the registry, in the background.
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory of a task that waits so, without its batch.
const TASK_BYTES: usize = 4096;

struct Violations {
    /// Describes the first.
    error: ApiError,
    records: u64,
    depend_on_registry: bool,
}

impl Broker {
    /// A retry of a stored batch must succeed even if the schemas have changed. So an idempotent batch
    /// with a violation is not rejected here: it gets a condition that fails unless the log knows it,
    /// and is returned with the error for that failure.
    pub(crate) async fn validate(
        self: &Arc<Self>,
        context: &RequestContext,
        (topic, partition): (&Arc<Topic>, u32),
        batch: ValidBatch,
        deadline: Instant,
    ) -> Result<(ValidBatch, Option<Box<ApiError>>), ApiError> {
        let arrived = Instant::now();
        let (mut batch, violations) =
            self.find_violations(self.schemas.local(self), topic, batch).await?;
        let Some(mut violations) = violations else { return Ok((batch, None)) };
        // This fails on a follower, so only the leader counts.
        let request = v1::AppendRequest {
            topic: topic.name.clone(),
            expected_end: Some(Offset::MAX),
            ..Default::default()
        };
        let only_as_retry = self.replicas.prepare_conditions(&request, partition, deadline).await?;

        if topic.config.schema_validation_action == ViolationAction::Count {
            self.count_once_confirmed(context, topic, &batch, violations, arrived);
            return Ok((batch, None));
        }
        if violations.depend_on_registry {
            let deadline = deadline.min(Instant::now() + REGISTRY_TIMEOUT);
            let snapshot = self.schemas.current(self, arrived, deadline).await?;
            (batch, violations) = match self.find_violations(snapshot, topic, batch).await? {
                (batch, None) => return Ok((batch, None)),
                (batch, Some(violations)) => (batch, violations),
            };
        }
        self.count_violations(topic, violations.records);
        let error = violations.error;
        if batch.header().producer().is_none() {
            return Err(error);
        }
        batch.set_conditions(only_as_retry);
        Ok((batch, Some(error.into())))
    }

    /// This node may not have read a new schema yet. The write does not wait for it, but the count does.
    fn count_once_confirmed(
        self: &Arc<Self>,
        context: &RequestContext,
        topic: &Arc<Topic>,
        batch: &ValidBatch,
        violations: Violations,
        arrived: Instant,
    ) {
        let bytes = u32::try_from(batch.len() + TASK_BYTES).unwrap_or(u32::MAX);
        let memory = Arc::clone(&self.schemas.unconfirmed_bytes).try_acquire_many_owned(bytes);
        let (true, Ok(memory)) = (violations.depend_on_registry, memory) else {
            return self.count_accepted(context, topic, violations);
        };
        let (broker, context, topic, batch) =
            (Arc::clone(self), context.clone(), Arc::clone(topic), batch.clone());
        tokio::spawn(async move {
            // Lets a stream of such batches share their reads of the registry.
            sleep(BACKOFF).await;
            let snapshot = broker.schemas.current(&broker, arrived, arrived + COUNT_TIMEOUT).await;
            let snapshot = snapshot.unwrap_or_else(|_| broker.schemas.local(&broker));
            if let Ok((_, Some(violations))) = broker.find_violations(snapshot, &topic, batch).await
            {
                broker.count_accepted(&context, &topic, violations);
            }
            drop(memory);
        });
    }

    fn count_accepted(&self, context: &RequestContext, topic: &Topic, violations: Violations) {
        let Violations { error, records, .. } = violations;
        let message = format!("counted, not rejected: {}", error.message);
        context.record_error(&ApiError { message, ..error });
        self.count_violations(topic, records);
    }

    async fn find_violations(
        &self,
        snapshot: Arc<Snapshot>,
        topic: &Arc<Topic>,
        batch: ValidBatch,
    ) -> Result<(ValidBatch, Option<Violations>), ApiError> {
        let is_cheap = batch.header().compression() == Ok(Compression::None)
            && rules(topic).iter().flatten().all(|it| *it == Rule::Id);
        let topic = Arc::clone(topic);
        let work = move || check(&snapshot, &topic, &batch).map(|found| (batch, found));
        if is_cheap { work() } else { self.partitions.decompression.run(work).await? }
    }

    fn count_violations(&self, topic: &Topic, records: u64) {
        let mut counts = self.metrics.schema_violations.lock();
        if !counts.contains_key(&topic.name) {
            let image = self.metadata.image();
            counts.retain(|name, _| image.topic_ids.contains_key(name));
        }
        *counts.entry(topic.name.clone()).or_default() += records;
    }
}

/// For the key and the value.
fn rules(Topic { config, .. }: &Topic) -> [Option<Rule>; 2] {
    let options = [
        (config.schema_key_validation, config.schema_key_version),
        (config.schema_value_validation, config.schema_value_version),
    ];
    options.map(|(validation, version)| match validation {
        SchemaValidation::None => None,
        SchemaValidation::Id => Some(Rule::Id),
        SchemaValidation::Full => Some(Rule::Full),
        SchemaValidation::Json => {
            Some(Rule::Json(i32::try_from(version).ok().filter(|it| *it > 0)))
        }
    })
}

fn check(
    Snapshot { state, cache, .. }: &Snapshot,
    topic: &Topic,
    batch: &ValidBatch,
) -> Result<Option<Violations>, ApiError> {
    let (name, [key, value]) = (&topic.name, rules(topic));
    let mut validators =
        [("key", KEY_HEADER, key), ("value", VALUE_HEADER, value)].map(|(part, header, rule)| {
            rule.map(|rule| {
                (part, header, Validator::new(state, cache, &format!("{name}-{part}"), rule))
            })
        });
    let mut found = None;
    for_each_record(batch.header(), batch.as_bytes(), |index, record| {
        let rejected =
            validators.iter_mut().zip([record.key, record.value]).find_map(|(validator, data)| {
                let (part, header, validator) = validator.as_mut()?;
                Some((*part, validator.check(data?, record.header(header)).err()?))
            });
        let Some((part, rejection)) = rejected else { return };
        let found = found.get_or_insert_with(|| {
            let message = format!(
                "record {index} of the batch has an invalid {part} for topic `{name}`: {}",
                rejection.message
            );
            let error =
                ApiError::new(ErrorReason::InvalidRecord, message).with(INVALID_RECORDS, index);
            Violations { error, records: 0, depend_on_registry: false }
        });
        found.records += 1;
        found.depend_on_registry |= rejection.depends_on_registry;
    })
    .map_err(internal)?;
    Ok(found)
}
