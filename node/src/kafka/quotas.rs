//! Quotas of client ids and users, which are one option here (`client_quotas`): see [`crate::quotas`].

use super::errors::code;
use super::{Call, Kafka, deadline};
use ottla_access::{Operation, Resource};
use ottla_kafka::messages::*;
use ottla_kafka::{Double, ErrorCode};
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::Image;
use ottla_metadata::records::{ClientQuotas, ConfigResource, Quota};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, v1};
use std::collections::BTreeMap;

/// How long a change may take.
const WITHIN_MS: i32 = 10_000;

/// The kinds of entities that have quotas here.
const CLIENT_ID: &str = "client-id";
const USER: &str = "user";

/// What Kafka has for no limit.
const UNLIMITED: f64 = i64::MAX as f64;

impl Kafka {
    pub(super) async fn describe_quotas(
        &self,
        call: &Call,
        request: DescribeClientQuotasRequest,
    ) -> DescribeClientQuotasResponse {
        if request.components.iter().any(|filter| !(0..=2).contains(&filter.match_type)) {
            let error_code = ErrorCode::InvalidRequest;
            return DescribeClientQuotasResponse { error_code, ..Default::default() };
        }
        if let Err(error) = call.caller.may(Operation::DescribeConfigs, Resource::CLUSTER) {
            let (error_code, error_message) = (code(&error), Some(error.message));
            return DescribeClientQuotasResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        }
        let quotas = self.client_quotas(&self.image());
        let mut found: BTreeMap<&str, Vec<QuotaValue>> = BTreeMap::new();
        for (id, quota, number) in quotas.iter() {
            let value = if number == 0 { UNLIMITED } else { number as f64 };
            let value = QuotaValue { key: quota.as_str().to_owned(), value: Double(value) };
            found.entry(id).or_default().push(value);
        }
        let is_wanted = |id: &str| {
            let strictly = !request.strict || !request.components.is_empty();
            strictly && request.components.iter().all(|filter| matches(filter, id))
        };
        let entry = |(id, values): (&str, _)| QuotaEntry { entity: vec![entity(id)], values };
        let entries = found.into_iter().filter(|(id, _)| is_wanted(id)).map(entry).collect();
        DescribeClientQuotasResponse { entries: Some(entries), ..Default::default() }
    }

    pub(super) async fn alter_quotas(
        &self,
        call: &Call,
        request: AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        // Each change writes all quotas anew, so no two may begin with the same ones.
        let _one_by_one = self.option_changes.lock().await;
        let mut entries = Vec::new();
        for AlteredQuotas { entity, ops } in request.entries {
            let altered = self.alter_quota(call, &entity, &ops, request.validate_only).await.err();
            entries.push(AlteredQuotasOutcome {
                error_code: altered.as_ref().map_or(ErrorCode::None, code),
                error_message: altered.map(|error| error.message),
                entity,
            });
        }
        AlterClientQuotasResponse { throttle_time_ms: 0, entries }
    }

    async fn alter_quota(
        &self,
        call: &Call,
        entity: &[QuotaEntity],
        ops: &[QuotaOperation],
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let invalid = |message: String| ApiError::new(R::InvalidRequest, message);
        let [QuotaEntity { entity_type, name }] = entity else {
            return Err(invalid("a quota is for one client id or one user".to_owned()));
        };
        let id = match (&**entity_type, name) {
            (CLIENT_ID, Some(id)) if !id.starts_with(ClientQuotas::USER) => id.clone(),
            (CLIENT_ID, None) => ClientQuotas::OTHERS.to_owned(),
            (USER, Some(user)) => format!("{}{user}", ClientQuotas::USER),
            _ => return Err(invalid(format!("there are no quotas for this {entity_type}"))),
        };
        let mut changes = Vec::new();
        for QuotaOperation { key, value: Double(value), remove } in ops {
            let quota = Quota::ALL.into_iter().find(|quota| quota.as_str() == key);
            let quota = quota.ok_or_else(|| {
                let known = Quota::ALL.map(Quota::as_str).join(", ");
                invalid(format!("there is no quota `{key}`, expected one of {known}"))
            })?;
            let number = match value {
                _ if *remove => None,
                value if *value >= UNLIMITED => Some(0),
                value if *value >= 1.0 => Some(*value as u64),
                _ => return Err(invalid(format!("a {key} of {value}, expected more than 0"))),
            };
            changes.push((quota, number));
        }
        // Compare and swap: another node may change the quotas of other clients concurrently.
        let (deadline, mut image) = (deadline(WITHIN_MS), self.image());
        loop {
            let mut quotas = self.client_quotas(&image);
            for &(quota, number) in &changes {
                quotas.set(&id, quota, number);
            }
            let alter = v1::AlterConfigRequest {
                set: [("client_quotas".to_owned(), quotas.to_string())].into(),
                validate_only,
                ..Default::default()
            };
            let base = Precondition::client_quotas(&image);
            let altered =
                self.context.administer_if(&call.caller, alter, Some(base.clone()), deadline);
            let error = match altered.await {
                Err(error) if error.reason == R::InvalidRequest => error,
                outcome => return outcome.map(drop),
            };
            image = self.context.metadata.current_image(deadline).await?;
            if Precondition::client_quotas(&image) == base {
                return Err(error);
            }
        }
    }

    /// What is set for the cluster, or else in this node's configuration.
    fn client_quotas(&self, image: &Image) -> ClientQuotas {
        let set = image.settings_of(ConfigResource::Cluster).nodes.client_quotas.clone();
        set.unwrap_or_else(|| self.context.quotas.in_force())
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
