//! Fencing tokens, which keep an abandoned attempt from taking effect after a later one.

use ottla_proto::{ApiError, FENCING_TOKEN_HEADER};
use tonic::{Request, Status};

/// Makes one attempt at a change, starting with `token` and repeating it with the coordinator's
/// current one. 0 is never valid.
pub(crate) async fn fenced<Q: Clone, A, F: Future<Output = Result<A, Status>>>(
    request: Request<Q>,
    mut token: u64,
    call: impl Fn(Request<Q>, u64) -> F,
) -> Result<A, Status> {
    let (headers, extensions, message) = request.into_parts();
    loop {
        let request = Request::from_parts(headers.clone(), extensions.clone(), message.clone());
        match call(request, token).await {
            Err(status) => token = ApiError::from_status(&status).fencing_token().ok_or(status)?,
            response => return response,
        }
    }
}

/// Makes one [`fenced`] attempt at an administrative change, whose token is a header.
pub(crate) async fn fenced_by_header<Q: Clone, A, F: Future<Output = Result<A, Status>>>(
    request: Request<Q>,
    call: impl Fn(Request<Q>) -> F,
) -> Result<A, Status> {
    fenced(request, 0, |mut request, token| {
        request.metadata_mut().insert(FENCING_TOKEN_HEADER, token.into());
        call(request)
    })
    .await
}

/// Returns the function that makes one [`fenced`] attempt at a call, optionally with a first token.
macro_rules! fenced_call {
    ($service:ident.$method:ident($request:ty)) => {
        fenced_call!($service.$method($request), 0)
    };
    ($service:ident.$method:ident($request:ty), $token:expr) => {
        |connection: $crate::channel::Connection, request: tonic::Request<$request>| {
            $crate::fencing::fenced(request, $token, move |mut request, token| {
                request.get_mut().fencing_token = Some(token);
                let mut service = connection.$service();
                async move { service.$method(request).await }
            })
        }
    };
}
pub(crate) use fenced_call;
