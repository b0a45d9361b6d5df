//! The caller and connection of a request.

use crate::auth::{Authorizer, Permission, Principal};
use crate::connection::Connection;
use crate::quotas::{Quota, QuotaAccount, Throttle};
use ottla_access::{Operation, Resource, Rights};
use ottla_proto::ApiError;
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
    /// Limits the memory of responses. The console's connections have no such limit.
    pub(crate) connection: Option<Arc<Connection>>,
}

impl RequestContext {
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

    pub(crate) fn connected_at(&self) -> Option<Instant> {
        self.connection.as_ref().map(|connection| connection.accepted_at)
    }

    pub(crate) fn authorize(&self, permission: &Permission<'_>) -> Result<(), ApiError> {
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
