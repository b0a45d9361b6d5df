//! The client quota APIs. All quotas are stored in one option, `client_quotas`.

use super::Handler;
use super::errors::{code_and_message, failed};
use ottla_broker::admin::{AlterQuota, DescribeQuotas};
use ottla_broker::quotas::{ClientQuotas, Quota};
use ottla_kafka::messages::*;
use ottla_kafka::{Double, ErrorCode};
use ottla_proto::ApiError;
use std::collections::BTreeMap;

/// The supported entity types.
const CLIENT_ID: &str = "client-id";
const USER: &str = "user";

/// Kafka's other quotas. Setting one fails, because the cluster would only seem protected.
const UNSUPPORTED: [&str; 3] =
    ["request_percentage", "controller_mutation_rate", "connection_creation_rate"];

/// Kafka's value for no limit.
const UNLIMITED: f64 = i64::MAX as f64;

impl Handler {
    pub(super) async fn describe_quotas(
        &self,
        request: DescribeClientQuotasRequest,
    ) -> DescribeClientQuotasResponse {
        if request.components.iter().any(|filter| !(0..=2).contains(&filter.match_type)) {
            let error_code = ErrorCode::InvalidRequest;
            return DescribeClientQuotasResponse { error_code, ..Default::default() };
        }
        let quotas = match self.call(DescribeQuotas).await {
            Ok(quotas) => quotas,
            Err(error) => return failed!(DescribeClientQuotasResponse, error),
        };
        let mut found: BTreeMap<&str, Vec<QuotaValue>> = BTreeMap::new();
        for (id, quota, number) in quotas.iter() {
            let value = if number == 0 { UNLIMITED } else { number as f64 };
            let value = QuotaValue { key: quota.as_str().to_owned(), value: Double(value) };
            found.entry(id).or_default().push(value);
        }
        let is_selected = |id: &str| {
            let parts = entity(id);
            (!request.strict || parts.len() == request.components.len())
                && request
                    .components
                    .iter()
                    .all(|filter| parts.iter().any(|it| matches(filter, it)))
        };
        let entry = |(id, values): (&str, _)| QuotaEntry { entity: entity(id), values };
        let entries = found.into_iter().filter(|(id, _)| is_selected(id)).map(entry).collect();
        DescribeClientQuotasResponse { entries: Some(entries), ..Default::default() }
    }

    pub(super) async fn alter_quotas(
        &self,
        request: AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        let mut entries = Vec::new();
        for AlteredQuotas { entity, ops } in request.entries {
            let altered = self.alter_quota(&entity, &ops, request.validate_only).await.err();
            let (error_code, error_message) = code_and_message(altered);
            entries.push(AlteredQuotasOutcome { error_code, error_message, entity });
        }
        AlterClientQuotasResponse { throttle_time_ms: 0, entries }
    }

    async fn alter_quota(
        &self,
        entity: &[QuotaEntity],
        ops: &[QuotaOperation],
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let invalid = |message: String| self.rejected(ApiError::invalid(message));
        let (id, mut changes) = (entry_name(entity), Vec::new());
        for QuotaOperation { key, value: Double(value), remove } in ops {
            let quota = match Quota::ALL.into_iter().find(|quota| quota.as_str() == key) {
                Some(_) if id.is_none() => {
                    return Err(invalid(format!(
                        "{key} needs a user, a client id or both, with names that are not reserved"
                    )));
                }
                Some(quota) => quota,
                // Operators such as Strimzi remove every quota that is not set.
                None if *remove && UNSUPPORTED.contains(&key.as_str()) => continue,
                None => {
                    let known = Quota::ALL.map(Quota::as_str).join(", ");
                    return Err(invalid(format!("unknown quota `{key}`, expected one of {known}")));
                }
            };
            let number = match value {
                _ if *remove => None,
                value if *value >= UNLIMITED => Some(0),
                value if *value >= 1.0 => Some(quota.least().max(*value as u64)),
                _ => return Err(invalid(format!("{key} is {value}, expected more than 0"))),
            };
            changes.push((quota, number));
        }
        self.call(AlterQuota { id: id.unwrap_or_default(), changes, validate_only }).await
    }
}

/// The name of an entity in `client_quotas`, if it is supported.
fn entry_name(entity: &[QuotaEntity]) -> Option<String> {
    let name = |kind| {
        let part = entity.iter().find(|it| it.entity_type == kind)?;
        let Some(name) = part.name.as_deref() else { return Some(ClientQuotas::OTHERS) };
        // These would name another entry.
        (!["", ClientQuotas::OTHERS].contains(&name) && !name.contains(ClientQuotas::CLIENT))
            .then_some(name)
    };
    match (name(USER), name(CLIENT_ID), entity.len()) {
        (None, Some(id), 1) if !id.starts_with(ClientQuotas::USER) => Some(id.to_owned()),
        (Some(user), None, 1) => Some([ClientQuotas::USER, user].concat()),
        (Some(user), Some(id), 2) => {
            Some([ClientQuotas::USER, user, ClientQuotas::CLIENT, id].concat())
        }
        _ => None,
    }
}

fn entity(entry: &str) -> Vec<QuotaEntity> {
    let part = |kind: &str, name: &str| QuotaEntity {
        entity_type: kind.to_owned(),
        name: (name != ClientQuotas::OTHERS).then(|| name.to_owned()),
    };
    let Some(user) = entry.strip_prefix(ClientQuotas::USER) else {
        return vec![part(CLIENT_ID, entry)];
    };
    match user.split_once(ClientQuotas::CLIENT) {
        Some((user, id)) => vec![part(USER, user), part(CLIENT_ID, id)],
        None => vec![part(USER, user)],
    }
}

fn matches(filter: &QuotaFilter, QuotaEntity { entity_type, name }: &QuotaEntity) -> bool {
    let is_named = match filter.match_type {
        0 => filter.name.is_some() && filter.name == *name,
        1 => name.is_none(),
        _ => true,
    };
    filter.entity_type == *entity_type && is_named
}
