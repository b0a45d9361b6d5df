//! Connects to the cluster's schema registry, or to an outside one.

use ottla_client::Client;
use ottla_client::v1::ErrorReason as R;
use ottla_schemas::RegistryClient;
use std::path::PathBuf;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

#[derive(clap::Args)]
pub(crate) struct RegistryArgs {
    /// URL of a Confluent-compatible schema registry to use instead of the cluster's own.
    #[arg(long, value_name = "URL", env = "OTTLA_SCHEMA_REGISTRY", hide_env_values = true)]
    schema_registry: Option<String>,

    /// File that contains USER:PASSWORD for that registry.
    #[arg(long, value_name = "FILE", env = "OTTLA_SCHEMA_REGISTRY_CREDENTIALS")]
    schema_registry_credentials: Option<PathBuf>,
}

impl RegistryArgs {
    pub(crate) fn connect(&self, client: &Client) -> anyhow::Result<RegistryClient> {
        match &self.schema_registry {
            Some(url) => {
                RegistryClient::new(url, self.schema_registry_credentials.as_deref(), None)
            }
            None => Ok(built_in(client)),
        }
    }
}

pub(crate) fn built_in(client: &Client) -> RegistryClient {
    let (admin, runtime) = (client.admin(), Handle::current());
    RegistryClient::built_in(move |method, path, body| {
        let error =
            match block_in_place(|| runtime.block_on(admin.call_registry(method, path, &body))) {
                Ok(response) => return Ok((response.status, response.body)),
                Err(error) => error,
            };
        let status = match error.reason() {
            Some(R::AccessDenied) => 403,
            // An older release has no registry.
            Some(R::FeatureLevelTooLow) => 404,
            Some(R::TopicReadOnly) => 422,
            _ => return Err(error.into()),
        };
        Ok((status, error.to_string()))
    })
}
