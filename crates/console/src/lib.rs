//! The web console on the HTTP port.
//!
//! The page (`web/`) is an ordinary client. It makes the public gRPC calls over gRPC-Web, with the
//! user's login. A browser can reach only the page's own host, so this node forwards the calls that
//! name another node.

mod forward;
mod guard;
mod page;
#[cfg(test)]
mod schema;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use forward::Forward;
use guard::Guard;
use ottla_broker::Broker;
use ottla_broker::auth::Session;
use ottla_grpc_api::{GrpcPeers, Identified, Timed};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::sync::Arc;
use tonic::service::Routes;
use tonic_web::GrpcWebLayer;
use tower_layer::Layer as _;

pub struct Console {
    pub broker: Arc<Broker>,
    pub peers: Arc<GrpcPeers>,
    /// The gRPC services.
    pub routes: Routes,
    /// Whether the page may make changes without access control.
    pub allows_writes: bool,
    pub advertised_host: String,
    /// The `HOST[:PORT]` of each reverse proxy.
    pub proxy_hosts: Vec<String>,
    /// Whether the gRPC port admits only clients with a certificate.
    pub requires_certificate: bool,
}

impl Console {
    /// The server must add the `Arc<Session>` of its connection to each request.
    pub fn router(self) -> Router {
        let Self {
            broker,
            peers,
            routes,
            allows_writes,
            advertised_host,
            proxy_hosts,
            requires_certificate,
        } = self;
        let authorizer = Arc::clone(broker.authorizer());
        let guard =
            Guard::new(authorizer.is_enforced(), allows_writes, advertised_host, proxy_hosts);
        // Settings that the page needs before its first call.
        let settings = serde_json::json!({
            "cluster_id": broker.cluster_id(),
            "node_id": broker.node_id().0,
            "version": env!("CARGO_PKG_VERSION"),
            "login": authorizer.is_enforced(),
            "read_only": guard.is_read_only(),
        });
        let settings = settings.to_string();
        let calls = Timed { inner: routes, metrics: Arc::clone(broker.metrics()) };
        let calls = Identified { inner: Forward { inner: calls, broker, peers }, authorizer };
        let calls = GrpcWebLayer::new().layer(calls);
        Router::new()
            .route_service("/{service}/{method}", calls)
            .route_layer(middleware::from_fn_with_state(
                (Arc::new(guard), requires_certificate),
                admit,
            ))
            .route("/console/settings", get(move || std::future::ready(settings.clone())))
            .merge(page::router())
    }
}

/// Admits the calls that the page may make.
async fn admit(
    State((guard, requires_certificate)): State<(Arc<Guard>, bool)>,
    request: Request,
    next: Next,
) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE);
    // A 404 lets plain gRPC clients report that they are using the wrong port.
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc-web")) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let session = request.extensions().get::<Arc<Session>>();
    if requires_certificate && !session.is_some_and(|session| session.has_certificate()) {
        let message = "the console requires HTTPS and a client certificate (`tls_client_auth`)";
        return tonic::Status::from(ApiError::new(ErrorReason::AccessDenied, message)).into_http();
    }
    if let Err(error) = guard.check(request.headers(), request.uri().path()) {
        return tonic::Status::from(error).into_http();
    }
    next.run(request).await
}
