//! The HTTP port: health probes, metrics and the console.
//!
//! `/livez` says that the process serves. It must not fail because a leader is missing or a
//! disk is full, or a supervisor would kill healthy nodes. `/readyz` says whether clients
//! should be sent here. `/startupz` says that this has been so once; until then a supervisor
//! should wait. `/public_metrics` has the metrics of `/metrics` without those per group and
//! partition.

use crate::metrics::{Format, Metrics, shown_as};
use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::IncomingStream;
use ottla_access::{ANONYMOUS, Operation, Resource};
use ottla_broker::BrokerRuntime;
use ottla_broker::auth::{Authorizer, Permission};
use ottla_broker::connection::{ClientStream, Connection, ConnectionLimits, LimitedListener};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::sync::CancellationToken;

/// Why this node is not ready; if it is ready, what an operator should still look at.
pub(crate) type Readiness = Arc<dyn Fn() -> Result<Vec<String>, String> + Send + Sync>;

/// Supervisors and Prometheus need only a few at a time.
const MAX_CONNECTIONS: usize = 256;

/// HTTP requests are small, so only the connections are limited.
pub(crate) const LIMITS: ConnectionLimits =
    ConnectionLimits { connections: MAX_CONNECTIONS, requests: usize::MAX, bytes: u32::MAX };

/// A listener with axum's trait.
struct Served(LimitedListener);

impl axum::serve::Listener for Served {
    type Io = ClientStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (ClientStream, SocketAddr) {
        self.0.accept().await
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.0.local_addr())
    }
}

/// Serves until `stop`.
pub(crate) async fn serve(
    listener: LimitedListener,
    metrics_users: Vec<String>,
    ready: Readiness,
    metrics: Metrics,
    runtime: Arc<BrokerRuntime>,
    console: axum::Router,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let authorizer = Arc::clone(runtime.broker.authorizer());
    let readyz = {
        let ready = Arc::clone(&ready);
        move || std::future::ready(answer(&ready))
    };
    let started = AtomicBool::new(false);
    let startupz = move || {
        if started.load(Ordering::Relaxed) {
            return std::future::ready((StatusCode::OK, "started\n".to_owned()));
        }
        let answer = answer(&ready);
        started.store(answer.0 == StatusCode::OK, Ordering::Relaxed);
        std::future::ready(answer)
    };
    let startupz = Arc::new(startupz);
    let metrics = Arc::new(metrics);
    let public = Arc::clone(&metrics);
    let figures = axum::Router::new()
        .route(
            "/public_metrics",
            get(move |asked: HeaderMap| std::future::ready(shown(&asked, public.public_text()))),
        )
        .route(
            "/metrics",
            get(move |asked: HeaderMap| {
                let (runtime, metrics) = (Arc::clone(&runtime), Arc::clone(&metrics));
                async move {
                    runtime.measure().await;
                    shown(&asked, metrics.text())
                }
            }),
        )
        .route_layer(middleware::from_fn_with_state((authorizer, metrics_users), check_reader));
    let router = axum::Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(readyz))
        .route("/startupz", get(move || startupz()))
        .merge(figures)
        .merge(console.layer(middleware::map_request(add_connection)))
        .into_make_service_with_connect_info::<HttpConnection>();
    axum::serve(Served(listener), router).with_graceful_shutdown(stop.cancelled_owned()).await
}

/// Serves the REST API until `stop`. Its long polls must not use up the connections for probes.
pub(crate) async fn serve_rest(
    listener: LimitedListener,
    api: axum::Router,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let router = api
        .layer(middleware::map_request(add_connection))
        .into_make_service_with_connect_info::<HttpConnection>();
    axum::serve(Served(listener), router).with_graceful_shutdown(stop.cancelled_owned()).await
}

/// The connection of a request.
#[derive(Clone)]
struct HttpConnection(Arc<Connection>);

async fn add_connection(
    ConnectInfo(HttpConnection(connection)): ConnectInfo<HttpConnection>,
    mut request: Request,
) -> Request {
    request.extensions_mut().insert(Arc::clone(connection.session()));
    request.extensions_mut().insert(connection);
    request
}

impl Connected<IncomingStream<'_, Served>> for HttpConnection {
    fn connect_info(stream: IncomingStream<'_, Served>) -> Self {
        Self(Arc::clone(stream.io().connection()))
    }
}

/// Metrics are for `metrics_users` and those who may describe the cluster. Probes are for everybody.
async fn check_reader(
    State((authorizer, users)): State<(Arc<Authorizer>, Vec<String>)>,
    ConnectInfo(HttpConnection(connection)): ConnectInfo<HttpConnection>,
    request: Request,
    next: Next,
) -> Response {
    let is_listed = |name: &str| users.iter().any(|user| user == name);
    if authorizer.is_disabled() || is_listed(ANONYMOUS) {
        return next.run(request).await;
    }
    let header = request.headers().get(header::AUTHORIZATION);
    let header = header.map(|header| header.as_bytes().to_vec());
    let who = authorizer.identify(connection.session(), header.as_deref()).await;
    let allowed = who.and_then(|who| {
        if is_listed(who.name()) {
            return Ok(());
        }
        let allowed =
            authorizer.authorize(&who, &Permission::On(Operation::Describe, Resource::CLUSTER));
        allowed.map_err(|error| match who.is_anonymous() {
            true => ApiError::new(ErrorReason::AuthenticationFailed, error.message),
            false => error,
        })
    });
    match allowed {
        Ok(()) => next.run(request).await,
        Err(error) if error.reason == ErrorReason::AuthenticationFailed => {
            let asks = [(header::WWW_AUTHENTICATE, "Basic realm=\"ottla\"")];
            (StatusCode::UNAUTHORIZED, asks, format!("{error}\n")).into_response()
        }
        Err(error) if error.is_retriable() => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response()
        }
        Err(error) => (StatusCode::FORBIDDEN, format!("{error}\n")).into_response(),
    }
}

fn answer(ready: &Readiness) -> (StatusCode, String) {
    match ready() {
        Ok(troubles) => {
            let lines = troubles.iter().map(|trouble| format!("{trouble}\n"));
            (StatusCode::OK, "ready\n".to_owned() + &lines.collect::<String>())
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

fn shown(asked: &HeaderMap, text: Result<String, fmt::Error>) -> Response {
    let accepted = asked.get(header::ACCEPT).and_then(|types| types.to_str().ok());
    let format = Format::accepted(accepted);
    match text {
        Ok(text) => {
            ([(header::CONTENT_TYPE, format.media_type())], shown_as(format, text)).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
