//! The caller and connection of a request.

use crate::NodeInfo;
use crate::auth::{Authorizer, Permission, Principal};
use crate::clients::{Client, Clients, Protocol, Reason};
use crate::connection::{Charge, Connection};
use crate::quotas::{Quota, QuotaAccount, Throttle};
use ottla_access::{Operation, Resource, Rights};
use ottla_coordinator::Guard;
use ottla_metadata::records::{Addresses, DEFAULT_LISTENER};
use ottla_proto::internal::v1::ShareUser;
use ottla_proto::{ApiError, Leader, v1};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// The caller of a request or stream. See [`Broker::context`](crate::Broker::context).
#[derive(Clone)]
pub struct RequestContext {
    pub(crate) principal: Arc<Principal>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) quota: QuotaAccount,
    pub(crate) host: Option<IpAddr>,
    /// The listener that the client came through.
    pub(crate) listener: Option<Arc<str>>,
    /// Limits the memory of responses. The console's connections have no such limit.
    pub(crate) connection: Option<Arc<Connection>>,
    /// `None` for nodes and the console.
    pub(crate) client: Option<Arc<Client>>,
    /// When this node accepted the connection, if it is a Kafka client's.
    pub(crate) connected_at: Option<Instant>,
}

impl RequestContext {
    /// Lists the caller among the node's clients. `software` has the form `name/version`.
    #[must_use]
    pub fn of_client(mut self, clients: &Arc<Clients>, protocol: Protocol, software: &str) -> Self {
        let kafka_connection = self.connection.as_ref().filter(|_| protocol == Protocol::Kafka);
        self.connected_at = kafka_connection.map(|it| it.accepted_at);
        self.client = self.connection.as_ref().map(|it| {
            clients.identify(
                &it.session().client,
                protocol,
                self.principal.name(),
                self.client_id(),
                software,
            )
        });
        self
    }

    /// Counts, logs and lists a rejection.
    pub fn record_rejection(&self, reason: Reason, message: &str) {
        self.client.iter().for_each(|client| client.record_rejection(reason, message));
    }

    /// Records an error that no operation has returned, if it is a rejection.
    pub fn record_error(&self, error: &ApiError) {
        self.client.iter().for_each(|client| client.record_error(error));
    }

    pub(crate) fn record_acks(&self, acks: ottla_proto::v1::Acks) {
        self.client.iter().for_each(|client| client.record_acks(acks));
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The id that the client reports. It is not authenticated.
    pub fn client_id(&self) -> &str {
        self.quota.client_id()
    }

    /// The client's address.
    pub fn host(&self) -> String {
        self.host.map_or_else(String::new, |host| host.to_string())
    }

    /// The user whose ACLs limit the work that outlasts this request, if any do.
    pub(crate) fn acl_user(&self) -> Option<String> {
        let is_exempt = self.authorizer.is_disabled() || self.principal.is_node();
        (!is_exempt).then(|| self.principal.name().to_owned())
    }

    /// The caller, to be stored with a setting that nodes act on later.
    pub(crate) fn share_user(&self) -> ShareUser {
        let (name, user) = (self.principal.name().to_owned(), self.principal.password_user());
        let created_at = user.and_then(|user| user.created_at);
        let host =
            if self.principal.is_node() { Principal::NODE_HOST.to_owned() } else { self.host() };
        ShareUser { name, host, has_password: user.is_some(), created_at }
    }

    /// The name of the listener that the client came through.
    pub fn listener(&self) -> &str {
        self.listener.as_deref().unwrap_or(DEFAULT_LISTENER)
    }

    /// A node's addresses on the listener that the client came through.
    pub fn addresses(&self, node: &NodeInfo) -> Addresses {
        node.addresses(self.listener())
    }

    /// The gRPC address of those.
    pub fn endpoint(&self, node: &NodeInfo) -> Option<v1::Endpoint> {
        self.addresses(node).grpc.map(|(host, port)| v1::Endpoint { host, port: port.into() })
    }

    pub(crate) fn uses_default_listener(&self) -> bool {
        self.listener.as_deref().is_none_or(|name| name == DEFAULT_LISTENER)
    }

    /// Translates an error's redirect, which has the address that nodes use, for the client.
    pub fn redirect(&self, mut error: ApiError) -> ApiError {
        if let Some(leader) = error.leader.take_if(|_| !self.uses_default_listener()) {
            let image = self.authorizer.metadata.image();
            let address = image.brokers.get(&leader.node_id).and_then(|it| self.addresses(it).grpc);
            error.leader = address.map(|(host, port)| Leader { host, port, ..leader });
        }
        error
    }

    /// Waits for memory for a response of about this size.
    pub(crate) async fn admit_response(&self, bytes: usize) -> Option<Charge> {
        Some(self.connection.as_ref()?.response_memory.admit(bytes).await)
    }

    /// Whether [`admit_response`](Self::admit_response) would wait.
    pub(crate) fn lacks_memory(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.response_memory.is_exhausted())
    }

    /// Whether the node has closed the client's connection, for its silence or at a limit.
    pub fn was_disconnected(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.was_closed_by_node())
    }

    /// Returns what shows a coordinator that the request is not late.
    #[must_use]
    pub fn guard(&self, fencing_token: Option<u64>) -> Guard {
        self.connected_at.map_or(Guard::from_token(fencing_token), Guard::Connection)
    }

    /// Checks a permission. [`Broker::call`](crate::Broker::call) does so for each operation.
    pub fn authorize(&self, permission: &Permission<'_>) -> Result<(), ApiError> {
        self.authorizer.authorize(&self.principal, permission)
    }

    /// Repeats the authorization after a wait. In `observe` mode nothing is counted twice.
    pub(crate) fn reauthorize(&self, permission: &Permission<'_>) -> Result<(), ApiError> {
        if self.authorizer.is_enforced() { self.authorize(permission) } else { Ok(()) }
    }

    /// Fails if the login has ended since the request started.
    pub fn check_login(&self) -> Result<(), ApiError> {
        self.authorizer.check_login(&self.principal)
    }

    /// Completes when the caller loses its login or the permission.
    pub(crate) async fn revoked(&self, permission: Permission<'_>) -> ApiError {
        let mut images = self.authorizer.metadata.images();
        while self.authorizer.is_enforced() {
            if let Err(error) = self.check_login().and_then(|()| self.authorize(&permission)) {
                return error;
            }
            let expires_in = self.principal.expires_in();
            tokio::select! {
                Ok(()) = images.changed() => {}
                () = sleep(expires_in.unwrap_or_default()), if expires_in.is_some() => {}
                else => break,
            }
        }
        std::future::pending().await
    }

    /// Whether a list may include the resource. A denial is not recorded.
    pub fn can_describe(&self, resource: Resource<'_>) -> bool {
        !self.authorizer.is_enforced()
            || self.authorizer.allows(&self.principal, Operation::Describe, resource)
    }

    /// Whether a response may name a topic. A deleted topic has no name.
    pub fn can_see_topic(&self, name: &str) -> bool {
        name.is_empty() || self.can_describe(Resource::topic(name))
    }

    /// Whether a list may include a group. As in Kafka, Describe on the cluster shows all.
    pub(crate) fn can_list_group(&self, name: &str) -> bool {
        self.can_describe(Resource::CLUSTER) || self.can_describe(Resource::group(name))
    }

    /// Removes the name of a hidden topic, which the client did not send, from an error.
    pub(crate) fn hide_topic(&self, name: &str, error: ApiError) -> ApiError {
        if self.can_see_topic(name) {
            return error;
        }
        ApiError { message: error.message.replace(&format!("`{name}`"), "(hidden)"), ..error }
    }

    /// All ACL operations that the caller has on a resource.
    pub fn rights(&self, resource: Resource<'_>) -> Rights {
        self.authorizer.rights(&self.principal, resource)
    }

    /// The caller's current throttle for a quota.
    pub fn throttle(&self, quota: Quota) -> Throttle {
        self.quota.charge(quota, 0)
    }

    /// Waits out a throttle and counts one write request. The quota does not reject writes with
    /// the returned context, which suits protocols that have no error for quotas.
    pub async fn admit_write_after(&self, throttle: Throttle) -> Self {
        Self { quota: self.quota.clone().admit_write_after(throttle).await, ..self.clone() }
    }
}
