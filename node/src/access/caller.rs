//! A request's caller: what it may do, and what it may take.

use super::{Control, Principal};
use crate::quotas::Account;
use ottla_access::{Operation, Resource, ResourceKind, Rights};
use ottla_proto::{ApiError, reason_name};
use std::sync::Arc;
use tokio::time::sleep;
use tonic::Request;

/// Who calls, with the client id whose quotas apply.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) quota: Account,
    who: Arc<Principal>,
    control: Arc<Control>,
}

impl Caller {
    pub(crate) fn new(quota: Account, who: Arc<Principal>, control: Arc<Control>) -> Self {
        Self { quota, who, control }
    }

    /// A call of a service in the name of this caller.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(Arc::clone(&self.who));
        request
    }

    /// Refuses what no ACL allows.
    pub(crate) fn may(&self, operation: Operation, on: Resource<'_>) -> Result<(), ApiError> {
        self.control.check(&self.who, operation, on)
    }

    /// Repeats [`may`](Self::may) later in a call. In `observe` mode nothing is counted twice.
    pub(crate) fn still_may(&self, operation: Operation, on: Resource<'_>) -> Result<(), ApiError> {
        if self.control.is_on() { self.may(operation, on) } else { Ok(()) }
    }

    /// Fails if the login has ended since the call began.
    pub(crate) fn check_login(&self) -> Result<(), ApiError> {
        self.control.check_login(&self.who)
    }

    /// Completes when `check` fails. It runs when the metadata changes and when the token expires.
    pub(crate) async fn revoked(&self, check: impl Fn() -> Result<(), ApiError>) -> ApiError {
        let mut images = self.control.metadata.images();
        while self.control.is_on() {
            if let Err(error) = check() {
                return error;
            }
            let lasts = self.who.lasts();
            tokio::select! {
                Ok(()) = images.changed() => {}
                () = sleep(lasts.unwrap_or_default()), if lasts.is_some() => {}
                else => break,
            }
        }
        std::future::pending().await
    }

    /// [`may`](Self::may) without a refusal that is noted: for lists, and where another right
    /// will do.
    pub(crate) fn has(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.control.allows(&self.who, operation, on)
    }

    /// Whether it is a node of this cluster.
    pub(crate) fn is_node(&self) -> bool {
        self.who.is_node()
    }

    /// Writes a change to the audit log, with its outcome.
    pub(crate) fn audit<T>(&self, change: &str, outcome: &Result<T, ApiError>) {
        let (user, host) = (self.who.name(), self.who.host());
        let outcome = outcome.as_ref().map_or_else(|error| reason_name(error.reason), |_| "done");
        tracing::info!(target: "ottla_audit", ?user, host, outcome, "{change}");
        self.control.audit.note(user, host, change, outcome);
    }

    /// Whether something is shown in a list.
    pub(crate) fn sees(&self, resource: Resource<'_>) -> bool {
        !self.control.is_on() || self.has(Operation::Describe, resource)
    }

    /// Whether there can be a resource of this kind with which it may do this.
    pub(crate) fn may_with_any(
        &self,
        operation: Operation,
        kind: ResourceKind,
    ) -> Result<(), ApiError> {
        if self.control.is_off() || self.who.is_node() {
            return Ok(());
        }
        let (access, who) = (&self.control.image().access, &self.who);
        if who.holds(access) && access.allows_any(who.name(), who.host(), operation, kind) {
            return Ok(());
        }
        self.control.refuse(&self.who, operation, Resource { kind, name: "*" })
    }

    /// All that it may do, as Kafka's clients are told.
    pub(crate) fn rights(&self, resource: Resource<'_>) -> Rights {
        if !self.control.is_on() || self.who.is_node() {
            return Rights::ALL;
        }
        self.control.image().access.rights(self.who.name(), self.who.host(), resource)
    }
}
