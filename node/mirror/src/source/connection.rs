//! One connection to a broker of the source: framing and version negotiation.

use super::{Address, unavailable};
use crate::Result;
use bytes::{BufMut as _, Bytes, BytesMut};
use ottla_host::Stream;
use ottla_kafka::messages::{ApiVersion, ApiVersionsRequest, FetchRequest, FetchResponse};
use ottla_kafka::{Request, encode_request_of, read_response};
use ottla_proto::ApiError;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

/// The source's quotas and logs know the mirror by this name.
const CLIENT_ID: &str = "ottla-mirror";

/// Kafka's default limit for requests, and therefore for batches.
const MAX_RESPONSE_BYTES: usize = 100 * 1024 * 1024;

/// Applies to each read, so that a large response may take longer on a slow link.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_THROTTLE: Duration = Duration::from_secs(600);

pub(crate) struct Connection {
    stream: Stream,
    pub(super) address: Address,
    versions: Vec<ApiVersion>,
    correlation_id: i32,
    /// When to replace it, before the broker ends its login.
    pub(super) expires: Option<Instant>,
    /// Until then the broker reads nothing from it, because a quota is exceeded.
    pub(crate) throttled_until: Option<Instant>,
}

impl Connection {
    pub(super) async fn new(stream: Stream, address: Address) -> Result<Self> {
        let mut this = Self {
            stream,
            address,
            versions: Vec::new(),
            correlation_id: 0,
            expires: None,
            throttled_until: None,
        };
        let response = this.call_in(0, &ApiVersionsRequest::default()).await.map_err(|error| {
            unavailable(format!(
                "{}; check that it is a Kafka port, and whether it needs TLS",
                error.message
            ))
        })?;
        this.versions = response.api_keys;
        Ok(this)
    }

    pub(crate) fn is_usable_for(&self, address: &Address) -> bool {
        self.address == *address && self.expires.is_none_or(|at| Instant::now() < at)
    }

    /// The newest version that both sides support.
    pub(crate) fn version<R: Request>(&self) -> Option<i16> {
        let theirs = self.versions.iter().find(|api| api.api_key == R::API.key)?;
        let version = theirs.max_version.min(R::API.newest_by_name());
        (version >= theirs.min_version && R::API.versions.contains(&version)).then_some(version)
    }

    /// Sends a request. After an error, or if the call is cancelled, the connection must be dropped.
    pub(crate) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        let unsupported = || self.error(format!("no common version of {}", R::API.name));
        self.call_in(self.version::<R>().ok_or_else(unsupported)?, request).await
    }

    pub(crate) async fn fetch(&mut self, request: &FetchRequest) -> Result<FetchResponse> {
        let response = self.call(request).await?;
        self.throttle(response.throttle_time_ms);
        Ok(response)
    }

    /// Delays the next request (KIP-219).
    pub(crate) fn throttle(&mut self, ms: i32) {
        let time = u64::try_from(ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        self.throttled_until = time.map(|time| Instant::now() + time.min(MAX_THROTTLE));
    }

    async fn call_in<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        if let Some(until) = self.throttled_until.take() {
            tokio::time::sleep_until(until).await;
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let request = encode_request_of(Some(CLIENT_ID), self.correlation_id, version, request);
        let name = R::API.name;
        let frame = self.exchange(&request).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.error(format!("connection closed during {name}")),
            _ => self.error(format!("{name} failed: {error}")),
        })?;
        if !frame.starts_with(&self.correlation_id.to_be_bytes()) {
            return Err(self.error(format!("unexpected response to {name}")));
        }
        read_response::<R>(version, frame)
            .map_err(|error| self.error(format!("malformed response to {name}: {error}")))
    }

    async fn exchange(&mut self, request: &[u8]) -> io::Result<Bytes> {
        timeout(SILENCE_TIMEOUT, self.stream.write_all(request)).await??;
        timeout(SILENCE_TIMEOUT, self.stream.flush()).await??;
        let length = timeout(SILENCE_TIMEOUT, self.stream.read_u32()).await?? as usize;
        if length > MAX_RESPONSE_BYTES {
            let message = format!("the response has {length} bytes, over {MAX_RESPONSE_BYTES}");
            return Err(io::Error::other(message));
        }
        let mut frame = BytesMut::with_capacity(length).limit(length);
        while frame.has_remaining_mut() {
            if timeout(SILENCE_TIMEOUT, self.stream.read_buf(&mut frame)).await?? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(frame.into_inner().freeze())
    }

    pub(super) fn error(&self, cause: impl std::fmt::Display) -> ApiError {
        unavailable(format!("{}: {cause}", self.address))
    }
}
