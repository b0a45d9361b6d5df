//! Reads and changes single entries of `client_quotas`.

use crate::Broker;
use crate::operation::{Call, Operation};
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::Image;
use ottla_metadata::records::{ClientQuotas, ConfigResource, Quota};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason};

pub struct DescribeQuotas;

impl Operation for DescribeQuotas {
    type Response = ClientQuotas;

    async fn execute(self, Call { broker, .. }: Call<'_>) -> Result<Self::Response, ApiError> {
        Ok(client_quotas(broker, &broker.metadata.image()))
    }
}

/// Changes the quotas of one client id or user, and leaves the others as they are.
#[derive(Debug)]
pub struct AlterQuota {
    pub id: String,
    /// `None` removes a quota, and 0 means unlimited.
    pub changes: Vec<(Quota, Option<u64>)>,
    pub validate_only: bool,
}

impl Operation for AlterQuota {
    type Response = ();

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let _exclusive = broker.config_changes.lock().await;
        // Compare and swap: another node may change the quotas of other clients concurrently.
        let mut image = broker.metadata.image();
        loop {
            let mut quotas = client_quotas(broker, &image);
            self.changes.iter().for_each(|&(quota, rate)| quotas.set(&self.id, quota, rate));
            let request = v1::AlterConfigRequest {
                set: [("client_quotas".to_owned(), quotas.to_string())].into(),
                validate_only: self.validate_only,
                ..Default::default()
            };
            let base = Precondition::client_quotas(&image);
            let error =
                match broker.metadata.administer_if(request, Some(base.clone()), deadline).await {
                    Err(error) if error.reason == ErrorReason::InvalidRequest => error,
                    result => return result.map(drop),
                };
            image = broker.metadata.current_image(deadline).await?;
            if Precondition::client_quotas(&image) == base {
                return Err(error);
            }
        }
    }
}

/// The quotas of the cluster, or else those of this node's configuration.
fn client_quotas(broker: &Broker, image: &Image) -> ClientQuotas {
    let set = image.settings_of(ConfigResource::Cluster).nodes.client_quotas.clone();
    set.unwrap_or_else(|| broker.quotas.in_force())
}

impl Operation for v1::ListQuotasRequest {
    type Response = v1::ListQuotasResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let all = client_quotas(broker, &*broker.metadata.current_image(deadline).await?);
        let entries = Vec::from_iter(all.iter());
        let quotas = entries.chunk_by(|a, b| a.0 == b.0).map(|of_id| v1::ClientQuota {
            id: of_id[0].0.to_owned(),
            rates: of_id
                .iter()
                .map(|(_, quota, rate)| (quota.as_str().to_owned(), *rate))
                .collect(),
        });
        Ok(v1::ListQuotasResponse { header: broker.header(), quotas: quotas.collect() })
    }
}

impl Operation for v1::SetQuotaRequest {
    type Response = v1::SetQuotaResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let v1::ClientQuota { id, mut rates } = self.quota.unwrap_or_default();
        let changes = Quota::ALL.map(|it| (it, rates.remove(it.as_str()))).into();
        if let Some(name) = rates.keys().min() {
            return Err(ApiError::invalid(format!("unknown quota `{name:.64}`")));
        }
        call.run(AlterQuota { id, changes, validate_only: false }).await?;
        Ok(v1::SetQuotaResponse { header: call.broker.header() })
    }
}
