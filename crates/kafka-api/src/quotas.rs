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
            let strictly = !request.strict || !request.components.is_empty();
            strictly && request.components.iter().all(|filter| matches(filter, id))
        };
        let entry = |(id, values): (&str, _)| QuotaEntry { entity: vec![entity(id)], values };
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
        let invalid = |message: String| ApiError::invalid(message);
        let [QuotaEntity { entity_type, name }] = entity else {
            return Err(invalid("a quota must apply to one client id or one user".to_owned()));
        };
        let id = match (&**entity_type, name) {
            (CLIENT_ID, Some(id)) if !id.starts_with(ClientQuotas::USER) => id.clone(),
            (CLIENT_ID, None) => ClientQuotas::OTHERS.to_owned(),
            (USER, Some(user)) => format!("{}{user}", ClientQuotas::USER),
            _ => return Err(invalid(format!("quotas are not supported for this {entity_type}"))),
        };
        let mut changes = Vec::new();
        for QuotaOperation { key, value: Double(value), remove } in ops {
            let quota = Quota::ALL.into_iter().find(|quota| quota.as_str() == key);
            let quota = quota.ok_or_else(|| {
                let known = Quota::ALL.map(Quota::as_str).join(", ");
                invalid(format!("unknown quota `{key}`, expected one of {known}"))
            })?;
            let number = match value {
                _ if *remove => None,
                value if *value >= UNLIMITED => Some(0),
                value if *value >= 1.0 => Some(*value as u64),
                _ => return Err(invalid(format!("{key} is {value}, expected more than 0"))),
            };
            changes.push((quota, number));
        }
        self.call(AlterQuota { id, changes, validate_only }).await
    }
}

fn entity(id: &str) -> QuotaEntity {
    if let Some(user) = id.strip_prefix(ClientQuotas::USER) {
        return QuotaEntity { entity_type: USER.to_owned(), name: Some(user.to_owned()) };
    }
    let name = (id != ClientQuotas::OTHERS).then(|| id.to_owned());
    QuotaEntity { entity_type: CLIENT_ID.to_owned(), name }
}

fn matches(filter: &QuotaFilter, id: &str) -> bool {
    let QuotaEntity { entity_type, name } = entity(id);
    let is_named = match filter.match_type {
        0 => filter.name.is_some() && filter.name == name,
        1 => name.is_none(),
        _ => true,
    };
    filter.entity_type == entity_type && is_named
}
