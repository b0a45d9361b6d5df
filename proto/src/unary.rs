//! Unary calls of the generated clients and servers.
//!
//! tonic is generic over the message types, so each method would compile its own copy of the
//! framing code. Here messages are boxed, and all methods share one copy.

use prost::{DecodeError, Message};
use std::any::Any;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use tonic::client::GrpcService;
use tonic::codec::{DecodeBuf, Decoder, EnabledCompressionEncodings, EncodeBuf, Encoder};
use tonic::codegen::{Body, BoxFuture, Bytes, StdError, http};
use tonic::server::UnaryService;
use tonic::{GrpcMethod, Request, Response, Status};

// Not aliases: the compiler cannot prove that tonic's futures are `Send` for bare trait objects.
struct Incoming(Box<dyn Any + Send + Sync>);
struct Outgoing(Box<dyn Encode>);

trait Encode: Send + Sync {
    fn encode_into(&self, buf: &mut EncodeBuf<'_>);
}

impl<M: Message> Encode for M {
    fn encode_into(&self, buf: &mut EncodeBuf<'_>) {
        self.encode(buf).expect("the buffer grows");
    }
}

fn boxed<M: Message + 'static>(message: M) -> Outgoing {
    Outgoing(Box::new(message))
}

fn unboxed<M: 'static>(message: Incoming) -> M {
    *message.0.downcast().expect("the codec was created for this type")
}

#[derive(Clone, Copy)]
struct Codec(fn(&mut DecodeBuf<'_>) -> Result<Incoming, DecodeError>);

impl Codec {
    fn decoding<M: Message + Default + 'static>() -> Self {
        Self(|buf| Ok(Incoming(Box::new(M::decode(buf)?))))
    }
}

impl tonic::codec::Codec for Codec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Codec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buf: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_into(buf);
        Ok(())
    }
}

impl Decoder for Codec {
    type Item = Incoming;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        self.0(buf).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Calls the method at `path`.
pub(crate) async fn call<T, Q: Message + 'static, A: Message + Default + 'static>(
    client: &mut tonic::client::Grpc<T>,
    path: &'static str,
    request: Request<Q>,
) -> Result<Response<A>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    Ok(call_boxed(client, path, request.map(boxed), Codec::decoding::<A>()).await?.map(unboxed))
}

async fn call_boxed<T>(
    client: &mut tonic::client::Grpc<T>,
    path: &'static str,
    mut request: Request<Outgoing>,
    codec: Codec,
) -> Result<Response<Incoming>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    let not_ready =
        |error: T::Error| Status::unknown(format!("Service was not ready: {}", error.into()));
    client.ready().await.map_err(not_ready)?;
    let (service, method) = path[1..].split_once('/').expect("a generated path");
    request.extensions_mut().insert(GrpcMethod::new(service, method));
    client.unary(request, http::uri::PathAndQuery::from_static(path), codec).await
}

/// A generated server's settings, each for requests and then for responses.
pub(crate) struct ServerConfig {
    pub(crate) compression: (EnabledCompressionEncodings, EnabledCompressionEncodings),
    pub(crate) max_bytes: (Option<usize>, Option<usize>),
}

type MethodFuture<'a, A> = Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;
type HttpFuture = BoxFuture<http::Response<tonic::body::Body>, Infallible>;

struct Handler(Box<dyn Fn(Request<Incoming>) -> MethodFuture<'static, Outgoing> + Send>);

impl UnaryService<Incoming> for Handler {
    type Response = Outgoing;
    type Future = MethodFuture<'static, Self::Response>;

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        self.0(request)
    }
}

/// Serves a request with one method of a service.
pub(crate) fn serve<
    S: Send + Sync + 'static,
    Q: Message + Default + 'static,
    A: Message + 'static,
>(
    config: ServerConfig,
    request: http::Request<impl Body<Error: Into<StdError> + Send> + Send + 'static>,
    service: &Arc<S>,
    method: fn(&S, Request<Q>) -> MethodFuture<'_, A>,
) -> HttpFuture {
    let service = Arc::clone(service);
    let handler = Handler(Box::new(move |request| {
        let service = Arc::clone(&service);
        Box::pin(async move { Ok(method(&service, request.map(unboxed)).await?.map(boxed)) })
    }));
    serve_boxed(config, request, handler, Codec::decoding::<Q>())
}

fn serve_boxed(
    ServerConfig { compression, max_bytes }: ServerConfig,
    request: http::Request<impl Body<Error: Into<StdError> + Send> + Send + 'static>,
    handler: Handler,
    codec: Codec,
) -> HttpFuture {
    let mut server = tonic::server::Grpc::new(codec)
        .apply_compression_config(compression.0, compression.1)
        .apply_max_message_size_config(max_bytes.0, max_bytes.1);
    Box::pin(async move { Ok(server.unary(handler, request).await) })
}
