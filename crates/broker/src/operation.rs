//! The path that every request takes: authorize, execute, audit.

use crate::auth::Permission;
use crate::{Broker, RequestContext};
use async_trait::async_trait;
use ottla_proto::ApiError;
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
///
/// Its future is boxed, because every adapter would otherwise compile the operation again.
#[async_trait]
pub trait Operation<E = ApiError>: Policy + Send {
    type Response;

    /// Executes the authorized request.
    async fn execute(self, call: Call<'_>) -> Result<Self::Response, E>;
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
    /// Runs another operation as part of this one, under its own policy.
    pub(crate) async fn run<O: Operation>(self, operation: O) -> Result<O::Response, ApiError> {
        self.broker.call(self.context, operation, self.deadline).await
    }
}

impl Broker {
    /// Authorizes, executes and audits an operation.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, `AUTHENTICATION_FAILED`, or the operation's own error.
    pub async fn call<O: Operation<E>, E: From<ApiError> + Into<ApiError> + Clone>(
        self: &Arc<Self>,
        context: &RequestContext,
        operation: O,
        deadline: Instant,
    ) -> Result<O::Response, E> {
        context.authorize(&operation.permission())?;
        let entry = operation.audit();
        let result = operation.execute(Call { broker: self, context, deadline }).await;
        if let Some(entry) = entry {
            let error: Option<ApiError> = result.as_ref().err().cloned().map(Into::into);
            // The client only fetched a fencing token, and will repeat the request with it.
            if error.as_ref().and_then(ApiError::fencing_token).is_none() {
                self.authorizer.audit(context.principal(), &entry, error.as_ref());
            }
        }
        result
    }
}
