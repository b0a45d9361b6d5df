//! What clients are served by, whichever protocol they speak.

use crate::kafka::Kafka;
use crate::node::{Node, voters};
use crate::services::{
    BetweenNodes, Cluster, Context, Coordinate, Groups, Log, MetadataWatch, Producers, ShareGroups,
    Topics, TransactionCalls, Users,
};
use crate::transactions::Transactions;
use ottla_proto::internal::v1::share_coordinator_service_server::ShareCoordinatorServiceServer;
use ottla_proto::internal::v1::transaction_service_server as internal;
use ottla_proto::v1::access_service_server::AccessServiceServer;
use ottla_proto::v1::cluster_service_server::ClusterServiceServer;
use ottla_proto::v1::group_service_server::GroupServiceServer;
use ottla_proto::v1::log_service_server::LogServiceServer;
use ottla_proto::v1::metadata_service_server::MetadataServiceServer;
use ottla_proto::v1::producer_service_server::ProducerServiceServer;
use ottla_proto::v1::share_group_service_server::ShareGroupServiceServer;
use ottla_proto::v1::topic_service_server::TopicServiceServer;
use ottla_proto::v1::transaction_service_server::TransactionServiceServer;
use ottla_proto::{FILE_DESCRIPTOR_SET, MAX_GRPC_MESSAGE_BYTES, NodeId};
use ottla_trace::Exporter;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;

pub(crate) struct Services {
    pub(crate) context: Context,
    pub(crate) log: Log,
    pub(crate) groups: Groups,
    pub(crate) cluster: Cluster,
    pub(crate) transactions: Transactions,
    pub(crate) shares: ShareGroups,
}

impl Services {
    /// `clients` ends their calls.
    pub(crate) fn of(node: &Node, clients: &CancellationToken) -> anyhow::Result<Self> {
        let context = Context {
            cluster_id: node.config.cluster_id.clone(),
            node_id: NodeId(node.config.node_id),
            metadata: node.metadata.clone(),
            config: Arc::new(node.config.clone()),
            control: Arc::clone(&node.control),
            quotas: Arc::clone(&node.quotas),
            stop: clients.clone(),
        };
        Ok(Self {
            log: Log {
                context: context.clone(),
                replicas: node.replicas.clone(),
                requests: Arc::clone(&node.requests),
                tracer: node.tracing.as_ref().map(Exporter::tracer).unwrap_or_default(),
                partitions: node.shares.records.partitions.clone(),
                transactions: node.transactions.clone(),
            },
            cluster: Cluster {
                context: context.clone(),
                voters: voters(&node.config)?,
                replicas: node.replicas.clone(),
                own: Arc::new(node.config.given.clone()),
            },
            groups: Groups {
                context: context.clone(),
                coordinator: node.coordinator.clone(),
                ends: Arc::clone(&node.ends),
                lags: Arc::clone(&node.lags),
                lag_history: Arc::clone(&node.lag_history),
                leaders: Arc::clone(&node.leaders),
                transactions: node.transactions.clone(),
            },
            transactions: node.transactions.clone(),
            shares: ShareGroups {
                context: context.clone(),
                shares: node.shares.clone(),
                ends: Arc::clone(&node.ends),
            },
            context,
        })
    }

    /// All gRPC services of a node.
    pub(crate) fn routes(
        self,
        node: &Node,
        health: impl tonic::codegen::Service<
            axum::http::Request<tonic::body::Body>,
            Response = axum::http::Response<tonic::body::Body>,
            Error = std::convert::Infallible,
            Future: Send + 'static,
        > + tonic::server::NamedService
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> anyhow::Result<tonic::service::Routes> {
        let Services { context, log, groups, cluster, transactions, shares } = self;
        let mut routes = RoutesBuilder::default();
        routes
            .add_service(
                LogServiceServer::new(log)
                    .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
                    .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES),
            )
            .add_service(
                MetadataServiceServer::new(MetadataWatch::new(context.clone()))
                    .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES),
            )
            .add_service(ProducerServiceServer::new(Producers {
                context: context.clone(),
                ids: Arc::clone(&transactions.ids),
            }))
            .add_service(TransactionServiceServer::new(TransactionCalls {
                context: context.clone(),
                transactions: transactions.clone(),
            }))
            .add_service(internal::TransactionServiceServer::new(Coordinate {
                transactions,
                markers: node.markers.clone(),
            }))
            .add_service(
                ShareCoordinatorServiceServer::new(BetweenNodes {
                    shares: shares.shares.clone(),
                    replicas: node.replicas.clone(),
                })
                .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES),
            )
            .add_service(
                ShareGroupServiceServer::new(shares)
                    .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES),
            )
            .add_service(TopicServiceServer::new(Topics {
                context,
                replicas: node.replicas.clone(),
            }))
            .add_service(AccessServiceServer::new(Users { context: cluster.context.clone() }))
            .add_service(ClusterServiceServer::new(cluster))
            .add_service(GroupServiceServer::new(groups))
            .add_service(node.metadata.raft_service())
            .add_service(node.metadata.controller_service())
            .add_service(node.replicas.service())
            .add_service(health)
            .add_service(reflection().build_v1()?)
            // Most installed tools still use this version.
            .add_service(reflection().build_v1alpha()?);
        Ok(routes.routes())
    }

    /// What Kafka's clients are served by.
    pub(crate) fn kafka(&self, creates_topics: bool) -> Kafka {
        Kafka {
            context: self.context.clone(),
            log: self.log.clone(),
            groups: self.groups.clone(),
            cluster: self.cluster.clone(),
            transactions: self.transactions.clone(),
            shares: self.shares.clone(),
            option_changes: Arc::default(),
            creates_topics,
        }
    }
}

fn reflection<'a>() -> tonic_reflection::server::Builder<'a> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
