//! The gRPC services of `ottla.v1`. They map requests to the internal API and validate input.
//! They make no decisions.

mod access;
mod cluster;
mod coordinate;
mod group_wire;
mod groups;
mod log;
mod metadata;
mod producer;
mod reassignments;
mod settings;
mod shares;
mod topic;
mod transactions;

pub(crate) use access::Users;
pub(crate) use cluster::Cluster;
pub(crate) use coordinate::Coordinate;
pub(crate) use group_wire::{check_group, refusal as group_refusal};
pub(crate) use groups::{Committed, Groups};
pub(crate) use log::{Enqueued, Log, Wanted};
pub(crate) use metadata::MetadataWatch;
pub(crate) use producer::Producers;
pub(crate) use shares::{BetweenNodes, ShareGroups};
pub(crate) use topic::Topics;
pub(crate) use transactions::{TransactionCalls, check_write, partitions as partitions_of};

use crate::access::{Administrative, Caller, Control, Principal};
use crate::config::NodeConfig;
use crate::deadline;
use crate::live::InForce;
use crate::quotas::{Account, Quotas};
use ottla_metadata::Metadata;
use ottla_metadata::controller::Precondition;
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, NodeId, v1};
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// Shared by all services.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) cluster_id: String,
    pub(crate) node_id: NodeId,
    pub(crate) metadata: Metadata,
    /// This node's own, which the metadata's options go before.
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) control: Arc<Control>,
    pub(crate) quotas: Arc<Quotas>,
    /// Ends every open stream when the node stops.
    pub(crate) stop: tokio_util::sync::CancellationToken,
}

impl Context {
    /// The header of a response: the node that answers, and its metadata version.
    pub(crate) fn header(&self) -> Option<v1::ResponseHeader> {
        Some(v1::ResponseHeader {
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id.0,
            metadata_offset: self.metadata.image().offset.0,
        })
    }

    /// The metadata with everything that was committed when this was called, such as changes
    /// that any node has confirmed to an operator.
    pub(crate) async fn current_image(&self, asked: &MetadataMap) -> Result<Arc<Image>, Status> {
        Ok(self.metadata.current_image(deadline::of(asked, 0)).await?)
    }

    /// The same; with `local`, this node's current metadata without a wait.
    pub(crate) async fn image(
        &self,
        local: bool,
        asked: &MetadataMap,
    ) -> Result<Arc<Image>, Status> {
        if local { Ok(self.metadata.image()) } else { self.current_image(asked).await }
    }

    /// Who makes a request.
    pub(crate) fn caller<T>(&self, request: &Request<T>) -> Caller {
        let who = request.extensions().get::<Arc<Principal>>().cloned();
        self.caller_as(
            who.unwrap_or_else(Principal::nobody),
            self.quotas.account(request.metadata()),
        )
    }

    /// The same for one that is known otherwise.
    pub(crate) fn caller_as(&self, who: Arc<Principal>, quota: Account) -> Caller {
        Caller::new(quota.of_user(who.quota_name()), who, Arc::clone(&self.control))
    }

    /// Has the controller create a topic, with this node's defaults.
    pub(crate) async fn create_topic(
        &self,
        caller: &Caller,
        mut request: v1::CreateTopicRequest,
        deadline: Instant,
    ) -> Result<v1::CreateTopicResponse, ApiError> {
        if request.partitions == 0 && request.assignments.is_empty() {
            request.partitions = InForce::of(&self.config, &self.metadata.image()).num_partitions;
        }
        self.administer_for(caller, request, deadline).await
    }

    /// Forwards an operator's call to the active controller, if the caller may make it.
    pub(crate) async fn administer_for<C: Administrative>(
        &self,
        caller: &Caller,
        call: C,
        deadline: Instant,
    ) -> Result<C::Response, ApiError> {
        self.administer_if(caller, call, None, deadline).await
    }

    /// The same for a call that was derived from this node's metadata.
    pub(crate) async fn administer_if<C: Administrative>(
        &self,
        caller: &Caller,
        call: C,
        precondition: Option<Precondition>,
        deadline: Instant,
    ) -> Result<C::Response, ApiError> {
        call.check(caller)?;
        let told = call.told();
        let outcome = self.metadata.administer_if(call, precondition, deadline).await;
        if let Some(change) = told {
            caller.audit(&change, &outcome);
        }
        outcome
    }

    /// The same for a call as it arrives.
    pub(crate) async fn administer<C: Administrative>(
        &self,
        request: Request<C>,
    ) -> Result<Response<C::Response>, Status> {
        let (caller, deadline) = (self.caller(&request), deadline::of(request.metadata(), 0));
        Ok(Response::new(self.administer_for(&caller, request.into_inner(), deadline).await?))
    }
}

pub(crate) type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
