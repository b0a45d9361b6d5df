//! The path that every request takes: authorize, execute, audit.

use crate::auth::Permission;
use crate::{Broker, RequestContext};
use futures::future::BoxFuture;
use ottla_proto::internal::v1::CheckFenceRequest;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, reason_name};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest timeout that adapters grant, so that an abandoned request releases its resources.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// The permission and the audit rule of an operation. Declared in the `policy` table.
pub trait Policy {
    fn permission(&self) -> Permission<'_>;

    /// The entry for the audit log, without secrets, or `None` if the operation is not audited.
    fn audit(&self) -> Option<String>;
}

/// A request to the broker that fails with an `E`.
pub trait Operation<E = ApiError>: Policy + Send {
    type Response;

    /// Executes the authorized request.
    fn execute(self, call: Call<'_>) -> impl Future<Output = Result<Self::Response, E>> + Send;
}

/// Boxes an operation's future, so that it is compiled here instead of in every adapter. The
/// `policy` table implements it.
pub trait Dispatch<E = ApiError>: Operation<E> {
    /// The marker implies `Self: 'a`. With a `where` clause, which `async_trait` also adds, rustc
    /// proves `Broker: Sync` again for every operation, and takes minutes.
    fn dispatch<'a>(
        self,
        call: Call<'a>,
        outlives: PhantomData<fn(&'a Self)>,
    ) -> BoxFuture<'a, Result<Self::Response, E>>;
}

/// An authorized request. Only [`Broker::call`] creates one, so an adapter cannot execute an
/// operation in any other way.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub(crate) broker: &'a Arc<Broker>,
    pub(crate) context: &'a RequestContext,
    pub(crate) deadline: Instant,
}

impl Call<'_> {
    pub(crate) fn audit(self, entry: &str, error: Option<&ApiError>) {
        let outcome = error.map_or("done", |error| reason_name(error.reason));
        self.broker.authorizer.audit(self.context.principal(), entry, outcome);
    }

    /// Passes a change of these topics' records or offsets through the controller's fence.
    pub(crate) async fn check_fence(self, topics: Vec<String>) -> Result<(), ApiError> {
        let request = CheckFenceRequest { topics, mirrors: false };
        Box::pin(self.broker.metadata.check_fence(request, self.deadline)).await
    }

    /// Runs another operation as part of this one, under its own policy.
    pub(crate) async fn run<O: Dispatch>(self, operation: O) -> Result<O::Response, ApiError> {
        // Only the outer operation's error reaches the client.
        let context = RequestContext { client: None, ..self.context.clone() };
        self.broker.call(&context, operation, self.deadline).await
    }
}

impl Broker {
    /// Authorizes, executes and audits an operation.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, `AUTHENTICATION_FAILED`, or the operation's own error.
    pub async fn call<O: Dispatch<E>, E: From<ApiError> + Into<ApiError> + Clone>(
        self: &Arc<Self>,
        context: &RequestContext,
        operation: O,
        deadline: Instant,
    ) -> Result<O::Response, E> {
        let entry = operation.audit();
        let request = entry.as_deref().and_then(|entry| entry.split([' ', '(']).next());
        self.authorizer
            .authorize_request(context.principal(), &operation.permission(), request)
            .inspect_err(|error| context.record_error(error))?;
        let call = Call { broker: self, context, deadline };
        let mut audit = PendingAudit { call, entry };
        let result = operation.dispatch(call, PhantomData).await;
        let error: Option<ApiError> = result.as_ref().err().cloned().map(Into::into);
        error.iter().for_each(|error| context.record_error(error));
        if let Some(entry) = audit.entry.take() {
            // The client will repeat the request, with a fencing token or at another node.
            let is_repeated = |error: &ApiError| {
                error.fencing_token().is_some() || error.reason == ErrorReason::NotCoordinator
            };
            if !error.as_ref().is_some_and(is_repeated) {
                call.audit(&entry, error.as_ref());
            }
        }
        result
    }
}

/// Audits a change that is dropped while it runs, because it may still take effect.
pub(crate) struct PendingAudit<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) entry: Option<String>,
}

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        if let Some(entry) = &self.entry {
            self.call.broker.authorizer.audit(self.call.context.principal(), entry, "unknown");
        }
    }
}
