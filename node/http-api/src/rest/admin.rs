//! Creates topics, and creates, binds, describes and deletes queues.

use super::body::respond;
use super::error::Failure;
use super::{Api, Call, Named, TIMEOUT};
use axum::extract::{Path, Request, State};
use axum::response::Response;
use ottla_broker::RequestContext;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tokio::time::Instant;

/// Declares the JSON form of [`v1::ShareGroupOptions`].
macro_rules! options {
    ($($field:ident: $kind:ty,)*) => {
        #[derive(Default, Deserialize, Serialize)]
        #[serde(deny_unknown_fields)]
        struct Options {
            $($field: Option<$kind>,)*
            overflow: Option<Overflow>,
        }

        impl From<Options> for v1::ShareGroupOptions {
            fn from(options: Options) -> Self {
                Self { overflow: options.overflow.map(|it| it as i32), $($field: options.$field,)* }
            }
        }

        impl From<v1::ShareGroupOptions> for Options {
            fn from(options: v1::ShareGroupOptions) -> Self {
                let overflow = match options.overflow() {
                    v1::Overflow::DeadLetter => Overflow::DeadLetter,
                    _ => Overflow::Reject,
                };
                Self { overflow: Some(overflow), $($field: options.$field,)* }
            }
        }
    };
}

options! {
    lease_ms: u32,
    max_deliveries: u32,
    first_pause_ms: u32,
    longest_pause_ms: u32,
    ordered: bool,
    priorities: bool,
    priority_step_ms: u32,
    repeat_window_ms: u32,
    dead_letter_topic: String,
    begins_at_end: bool,
    begin_within_ms: u64,
    keep_ms: u64,
    ttl_ms: u64,
    max_length: u32,
    idle_timeout_ms: u64,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Overflow {
    Reject = v1::Overflow::Reject as isize,
    DeadLetter = v1::Overflow::DeadLetter as isize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Binding {
    /// Optional where the path has it.
    topic: Option<String>,
    key: Option<String>,
    pattern: Option<String>,
    headers: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
}

impl From<Binding> for v1::RecordFilter {
    fn from(Binding { key, pattern, headers, value, .. }: Binding) -> Self {
        let [headers, value] = [headers, value]
            .map(|policy| policy.map_or_else(String::new, |it| it.get().to_owned()));
        Self { key, pattern, headers, value }
    }
}

impl TryFrom<Binding> for v1::TopicBindings {
    type Error = ApiError;

    fn try_from(mut binding: Binding) -> Result<Self, ApiError> {
        let topic =
            binding.topic.take().ok_or_else(|| ApiError::invalid("a binding needs a `topic`"))?;
        Ok(Self { topic, filters: vec![binding.into()], earlier: Vec::new() })
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct NewTopic {
    partitions: u32,
    configs: HashMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct QueueSettings {
    options: Options,
    topics: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filters {
    filters: Vec<Binding>,
}

pub(super) async fn create_topic(
    (State(api), Path(name)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body, connection, .. } = api.receive(request).await?;
    let created = api.ensure_topic(&context, name, body).await?;
    Ok(respond(&connection, &json!({ "created": created })))
}

pub(super) async fn configure(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: QueueSettings { options, topics }, connection, .. } =
        api.receive(request).await?;
    let needs_topic = topics.is_none()
        && match api.queue(&context, &group).await {
            Ok(queue) => queue.partitions.is_empty() && queue.bindings.is_empty(),
            Err(error) if error.reason == R::UnknownGroup => true,
            Err(error) => return Err(error.into()),
        };
    if needs_topic && api.broker.catalog().topic(&group).is_none() {
        api.ensure_topic(&context, group.clone(), NewTopic::default()).await?;
    }
    let topics = topics.unwrap_or_else(|| Vec::from_iter(needs_topic.then(|| group.clone())));
    let change = v1::AlterShareGroupRequest {
        group: group.clone(),
        options: Some(options.into()),
        topics,
        ..Default::default()
    };
    api.broker.call(&context, change, Instant::now() + TIMEOUT).await?;
    Ok(respond(&connection, &to_json(api.queue(&context, &group).await?)))
}

pub(super) async fn bind(
    State(api): State<Arc<Api>>,
    Path((group, topic)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: Filters { filters }, connection, .. } = api.receive(request).await?;
    if filters.iter().flat_map(|filter| &filter.topic).any(|other| *other != topic) {
        return Err(ApiError::invalid("a filter has another `topic` than the path").into());
    }
    let add = filters.into_iter().map(Into::into).collect();
    let change = v1::BindShareGroupRequest {
        group: group.clone(),
        topic,
        add,
        replace: true,
        ..Default::default()
    };
    api.broker.call(&context, change, Instant::now() + TIMEOUT).await?;
    Ok(respond(&connection, &to_json(api.queue(&context, &group).await?)))
}

pub(super) async fn describe(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: IgnoredAny, connection, .. } = api.receive(request).await?;
    Ok(respond(&connection, &to_json(api.queue(&context, &group).await?)))
}

pub(super) async fn delete(
    (State(api), Path(group)): Named,
    request: Request,
) -> Result<Response, Failure> {
    let Call { context, body: IgnoredAny, connection, .. } = api.receive(request).await?;
    let request = v1::DeleteShareGroupRequest { group, fencing_token: None };
    api.broker.call(&context, request, Instant::now() + TIMEOUT).await?;
    Ok(respond(&connection, &json!({})))
}

impl Api {
    /// Returns false if the topic exists already.
    async fn ensure_topic(
        &self,
        context: &RequestContext,
        name: String,
        NewTopic { partitions, configs }: NewTopic,
    ) -> Result<bool, ApiError> {
        let request = v1::CreateTopicRequest { name, partitions, configs, ..Default::default() };
        match self.broker.call(context, request, Instant::now() + TIMEOUT).await {
            Err(ApiError { reason: R::TopicAlreadyExists, .. }) => Ok(false),
            created => created.map(|_| true),
        }
    }

    async fn queue(
        &self,
        context: &RequestContext,
        group: &str,
    ) -> Result<v1::DescribeShareGroupResponse, ApiError> {
        let request = v1::DescribeShareGroupRequest { group: group.to_owned() };
        self.broker.call(context, request, Instant::now() + TIMEOUT).await
    }
}

fn to_json(described: v1::DescribeShareGroupResponse) -> Value {
    let filter = |filter: &v1::RecordFilter| {
        let [headers, value] =
            [&filter.headers, &filter.value].map(|text| serde_json::from_str(text).ok());
        let [key, pattern] =
            [&filter.key, &filter.pattern].map(|text| text.as_deref().map(Value::from));
        let parts = [("key", key), ("pattern", pattern), ("headers", headers), ("value", value)];
        Value::from_iter(parts.into_iter().filter_map(|(name, part)| Some((name, part?))))
    };
    let bindings = described
        .bindings
        .iter()
        .map(|it| (&it.topic, Value::from_iter(it.filters.iter().map(filter))));
    let queue = described.group.unwrap_or_default();
    json!({
        "queue": queue.group,
        "topics": BTreeSet::from_iter(described.partitions.iter().map(|it| &it.topic)),
        "bindings": Value::from_iter(bindings),
        "options": Options::from(described.options.unwrap_or_default()),
        "workers": queue.workers,
        "waiting": queue.ready + queue.unread,
        "ready": queue.ready,
        "delayed": queue.later,
        "leased": queue.leased,
        "uncounted": queue.unread,
        "unmeasured_partitions": queue.unmeasured_partitions,
        "oldest_ms": queue.oldest_ms,
        "full": queue.full,
        "problems": queue.problems,
        "totals": Value::from_iter(crate::json::totals(&queue)),
    })
}
