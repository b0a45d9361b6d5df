//! Lists and gives up the records that no running replica has.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1;

impl Admin {
    /// Gives up the records in `accept`, which come from the `pending` list of an earlier call. With an
    /// empty list, it changes nothing.
    ///
    /// # Errors
    /// `FEATURE_LEVEL_TOO_LOW` below feature level 7.
    pub async fn accept_loss(
        &self,
        accept: Vec<v1::PartitionLoss>,
    ) -> Result<v1::AcceptLossResponse, ClientError> {
        let call = async |to: Connection, request| to.topics().accept_loss(request).await;
        self.administer("accepting a loss", Asked::ToChange, v1::AcceptLossRequest { accept }, call)
            .await
    }
}
