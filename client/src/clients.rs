//! Lists the clients of a cluster.

use crate::channel::Connection;
use crate::groups::partial;
use crate::{Admin, ClientError, HostPort};
use ottla_proto::v1;

impl Admin {
    /// Returns the clients of each node with their recent rejections, and the nodes that failed.
    ///
    /// # Errors
    ///
    /// Fails if no node returns its clients.
    pub async fn list_clients(
        &self,
    ) -> Result<(Vec<v1::ListClientsResponse>, Vec<HostPort>), ClientError> {
        let call = async |to: Connection, request| to.cluster().list_clients(request).await;
        partial(self.ask_every_node(v1::ListClientsRequest {}, call).await?)
    }
}
