//! The web console on the HTTP port.
//!
//! The page (`web/`) is an ordinary client. It makes the public gRPC calls over gRPC-Web, with the
//! user's login. A browser can reach only the page's own host, so this node forwards the calls that
//! name another node.

mod decode;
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
use axum::routing::{get, post};
use decode::DecodeState;
use forward::Forward;
use guard::Guard;
use ottla_broker::Broker;
use ottla_broker::auth::Session;
use ottla_grpc_api::{GrpcPeers, Identified, Screened, Timed};
use ottla_http_api::hosts::AllowedHosts;
use ottla_schemas::Decoder;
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
    pub hosts: AllowedHosts,
    /// Whether the gRPC port admits only clients with a certificate.
    pub requires_certificate: bool,
    /// Set if an outside schema registry replaces the built-in one.
    pub decoder: Option<Decoder>,
}

impl Console {
    /// The server must add the `Arc<Session>` of its connection to each request.
    pub fn router(self) -> Router {
        let Self { broker, peers, routes, .. } = self;
        let has_logins = broker.authorizer().is_enforced();
        let guard = Arc::new(Guard {
            is_read_only: !has_logins && !self.allows_writes,
            requires_certificate: self.requires_certificate,
            hosts: self.hosts,
        });
        // Settings that the page needs before its first call.
        let settings = serde_json::json!({
            "cluster_id": broker.cluster_id(),
            "node_id": broker.node_id().0,
            "version": env!("CARGO_PKG_VERSION"),
            "login": has_logins,
            "read_only": guard.is_read_only,
            "schemas": true,
        });
        let settings = settings.to_string();
        let state = DecodeState {
            guard: Arc::clone(&guard),
            broker: Arc::clone(&broker),
            decoder: Arc::new(self.decoder.into()),
        };
        let decode = Router::new()
            .route("/console/decode", post(decode::handle))
            .with_state(Arc::new(state));
        let calls = Screened { inner: routes, broker: Arc::clone(&broker) };
        let calls = Timed { inner: calls, metrics: Arc::clone(broker.metrics()) };
        let calls = Identified {
            inner: Forward { inner: calls, broker: Arc::clone(&broker), peers },
            broker,
        };
        let calls = GrpcWebLayer::new().layer(calls);
        Router::new()
            .route_service("/{service}/{method}", calls)
            .route_layer(middleware::from_fn_with_state(guard, admit))
            .merge(decode)
            .route("/console/settings", get(move || std::future::ready(settings.clone())))
            .merge(page::router())
    }
}

/// The routes of a node without the console.
pub fn disabled() -> Router {
    let hint =
        get(|| async { (StatusCode::NOT_FOUND, "the console is off; set `console = true`\n") });
    Router::new().route("/", hint.clone()).route("/console/", hint)
}

/// Admits the calls that the page may make.
async fn admit(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE);
    // A 404 lets plain gRPC clients report that they are using the wrong port.
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc-web")) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let session = request.extensions().get::<Arc<Session>>();
    let has_certificate = session.is_some_and(|session| session.has_certificate());
    let caller = guard.check_caller(request.headers(), has_certificate);
    if let Err(error) = caller.and_then(|()| guard.check_call(request.uri().path())) {
        return tonic::Status::from(error).into_http();
    }
    next.run(request).await
}
