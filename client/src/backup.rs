//! The calls that only backups and their restores need.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use bytes::Bytes;
use ottla_proto::queue_export::QueueExport;
use ottla_proto::v1;
use std::collections::BTreeSet;

const ENTRIES_PER_REQUEST: usize = 1_000;

impl Admin {
    /// Reads the jobs of the partitions in a queue's description. Also returns the name and id of their topics.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_GROUP`.
    pub async fn export_share_group(
        &self,
        name: &str,
        queue: &v1::DescribeShareGroupResponse,
    ) -> Result<(QueueExport, BTreeSet<(String, Bytes)>), ClientError> {
        let (mut export, mut topic_ids) = (QueueExport::new(name, queue), BTreeSet::new());
        for &v1::SharePartition { ref topic, partition, .. } in &queue.partitions {
            let (mut pages, mut resume) = (Vec::new(), Some(0));
            while let Some(offset) = resume {
                let group = name.to_owned();
                let page = v1::ListJobsRequest { group, topic: topic.clone(), partition, offset };
                let page = self.list_jobs(page).await?;
                resume = page.resume_offset;
                topic_ids.insert((topic.clone(), page.topic_id.clone()));
                pages.push(page);
            }
            export.add_jobs(topic, partition, pages);
        }
        Ok((export, topic_ids))
    }

    /// Creates topics that reject clients until [`finish_restore`](Self::finish_restore), and returns
    /// their ids. Topics of the same restore may already exist.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `TOPIC_ALREADY_EXISTS`, or `INVALID_REPLICA_ASSIGNMENT` if they do not fit.
    pub async fn begin_restore(
        &self,
        request: v1::BeginRestoreRequest,
    ) -> Result<Vec<Bytes>, ClientError> {
        let call = async |to: Connection, request| to.topics().begin_restore(request).await;
        Ok(self
            .administer("starting the restore", Asked::SlowChange, request, call)
            .await?
            .topic_ids)
    }

    /// Sets a group's offsets in topics that are being restored. The group may have members.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST` if a topic is not being restored.
    pub async fn restore_offsets(
        &self,
        group: &str,
        offsets: &[v1::OffsetCommit],
    ) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.topics().restore_offsets(request).await;
        for offsets in offsets.chunks(ENTRIES_PER_REQUEST) {
            let request =
                v1::RestoreOffsetsRequest { group: group.to_owned(), offsets: offsets.to_vec() };
            self.administer("restoring offsets", Asked::SlowChange, request, call).await?;
        }
        Ok(())
    }

    /// Opens restored topics to clients.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` if one was deleted.
    pub async fn finish_restore(&self, topic_ids: Vec<Bytes>) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.topics().finish_restore(request).await;
        let request = v1::FinishRestoreRequest { topic_ids };
        self.ask("finishing the restore", Asked::ToChange, request, call).await.map(drop)
    }

    /// Returns the end offset of a partition that is being restored.
    ///
    /// # Errors
    ///
    /// Fails like [`import_batches`](Self::import_batches).
    pub async fn imported_end(
        &self,
        topic: &str,
        topic_id: Bytes,
        partition: u32,
    ) -> Result<u64, ClientError> {
        let call = async |to: Connection, request| to.log().import_batches(request).await;
        let request = v1::ImportBatchesRequest {
            topic: topic.to_owned(),
            topic_id,
            partition,
            ..Default::default()
        };
        Ok(self.ask("finding the restored records", Asked::ToTell, request, call).await?.end_offset)
    }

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
                self.administer("importing users and ACLs", Asked::ToChange, request, call)
                    .await?
                    .kept_users,
            );
        }
        Ok(kept)
    }
}
