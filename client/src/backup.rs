//! The calls that only backups and their restores need.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use bytes::Bytes;
use ottla_proto::v1;

const ENTRIES_PER_REQUEST: usize = 1_000;

impl Admin {
    /// Appends record batches at their own offsets. Repeating it changes nothing.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST` if the partition has other records at those offsets.
    pub async fn import_batches(
        &self,
        request: v1::ImportBatchesRequest,
    ) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.log().import_batches(request).await;
        self.ask("importing records", Asked::SlowChange, request, call).await.map(drop)
    }

    /// Returns all users and ACLs in an opaque form, which includes password hashes.
    ///
    /// # Errors
    ///
    /// Fails with `ACCESS_DENIED` without `Alter` on the cluster.
    pub async fn export_access(&self) -> Result<Vec<Bytes>, ClientError> {
        let call = async |to: Connection, request| to.access().export_access(request).await;
        let request = v1::ExportAccessRequest {};
        Ok(self.ask("exporting users and ACLs", Asked::ToTell, request, call).await?.entries)
    }

    /// Adds exported users and ACLs. Returns the users that already exist with other settings.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `ACCESS_DENIED`, or `INVALID_REQUEST` for a damaged entry.
    pub async fn import_access(
        &self,
        entries: &[Bytes],
        validate_only: bool,
    ) -> Result<Vec<String>, ClientError> {
        let call = async |to: Connection, request| to.access().import_access(request).await;
        let mut kept = Vec::new();
        for entries in entries.chunks(ENTRIES_PER_REQUEST) {
            let request = v1::ImportAccessRequest { entries: entries.to_vec(), validate_only };
            kept.extend(
                self.ask("importing users and ACLs", Asked::ToChange, request, call)
                    .await?
                    .kept_users,
            );
        }
        Ok(kept)
    }
}
