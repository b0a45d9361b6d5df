//! Calls the schema registry.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1;

impl Admin {
    /// Sends a request of Confluent's REST API, such as `GET /subjects`, and returns its HTTP status
    /// and body. A request with an unknown result is repeated, so delete versions by number.
    ///
    /// # Errors
    ///
    /// Fails if the request is denied, or if the registry is unavailable.
    pub async fn call_registry(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<v1::CallRegistryResponse, ClientError> {
        let request = v1::CallRegistryRequest {
            method: method.to_owned(),
            path: path.to_owned(),
            body: body.to_owned(),
        };
        let call = async |to: Connection, request| to.cluster().call_registry(request).await;
        let what = "calling the schema registry";
        match method {
            "GET" => self.ask(what, Asked::ToTell, request, call).await,
            _ => self.administer(what, Asked::ToChange, request, call).await,
        }
    }
}
