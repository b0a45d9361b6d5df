//! Options of the cluster and of single nodes: reading and changing them.

use crate::admin::{Admin, request_id};
use crate::channel::Connection;
use crate::client::{Asked, with_timeout};
use crate::{ClientError, HostPort};
use ottla_proto::v1;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use tonic::Response;

/// How long a node may take to report its own options. After that, values known only to it are
/// omitted.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// A change to the configuration of the cluster or of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigChange {
    /// The node, or `None` for the cluster-wide defaults of all nodes and topics.
    pub node: Option<u64>,
    /// Options to set, such as `replica_lag_max_ms`.
    pub set: HashMap<String, String>,
    /// Options to remove, so that their defaults apply.
    pub unset: Vec<String>,
    /// Check the request without changing anything.
    pub validate_only: bool,
}

impl Admin {
    /// Returns the options of the cluster or of one node, with their effective values and sources.
    ///
    /// A node's options are requested from that node. If it does not respond, another node serves
    /// the request and omits the values that only the first one knows.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_NODE`, or if no node responds.
    pub async fn describe_config(
        &self,
        node: Option<u64>,
    ) -> Result<Vec<v1::ConfigOption>, ClientError> {
        let request = v1::DescribeConfigRequest { node_id: node };
        if let Some(node) = node
            && let Some(options) = self.options_of(node, request).await?
        {
            return Ok(options);
        }
        let call = async |to: Connection, request| to.cluster().describe_config(request).await;
        Ok(self.ask("reading the options", Asked::ToTell, request, call).await?.options)
    }

    /// The options that a node reports; `None` if it does not answer.
    async fn options_of(
        &self,
        node: u64,
        request: v1::DescribeConfigRequest,
    ) -> Result<Option<Vec<v1::ConfigOption>>, ClientError> {
        // An address needs no confirmation, and options are asked for in an outage, too.
        let info = self.local_cluster_info().await?;
        let known = info.nodes.iter().find(|known| known.node_id == node);
        let endpoint = known.and_then(|known| known.endpoint.as_ref());
        let Some(endpoint) = endpoint.and_then(HostPort::from_wire) else { return Ok(None) };
        let request = with_timeout(request, NODE_TIMEOUT);
        let call = |connection: Connection| async move {
            connection.cluster().describe_config(request).await.map(Response::into_inner)
        };
        let answer = self.client().pool().attempt(&endpoint, NODE_TIMEOUT, call).await;
        Ok(answer.ok().map(|answer| answer.options))
    }

    /// Lists the quotas of client IDs and users.
    ///
    /// # Errors
    ///
    /// Fails with `ACCESS_DENIED` without `DescribeConfigs` on the cluster.
    pub async fn list_quotas(&self) -> Result<Vec<v1::ClientQuota>, ClientError> {
        let call = async |to: Connection, request| to.cluster().list_quotas(request).await;
        Ok(self.ask("listing quotas", Asked::ToTell, v1::ListQuotasRequest {}, call).await?.quotas)
    }

    /// Replaces the quotas of one client ID or user.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `INVALID_CONFIG`.
    pub async fn set_quota(&self, quota: v1::ClientQuota) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.cluster().set_quota(request).await;
        self.administer(
            "setting the quota",
            Asked::ToChange,
            v1::SetQuotaRequest { quota: Some(quota) },
            call,
        )
        .await
        .map(drop)
    }

    /// Sets or removes options of the cluster or of one node. Running nodes apply the change
    /// immediately. Returns the options now set at that level.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_NODE` or `INVALID_CONFIG`. A rejected request changes
    /// nothing.
    pub async fn alter_config(
        &self,
        change: ConfigChange,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let request = v1::AlterConfigRequest {
            node_id: change.node,
            set: change.set,
            unset: change.unset,
            validate_only: change.validate_only,
            request_id: request_id(),
        };
        let call = async |to: Connection, request| to.cluster().alter_config(request).await;
        let answer = self.administer("changing options", Asked::ToChange, request, call).await?;
        Ok(answer.options.into_iter().collect())
    }
}
