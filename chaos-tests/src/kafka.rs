//! A connection to a node's port for Kafka's clients, as plain as it can be: what is sent and
//! when is up to the caller.

use anyhow::Context as _;
use bytes::Bytes;
use ottla_host::{Network, Stream, Tcp};
use ottla_kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_kafka::{ErrorCode, Request, encode_request, read_response};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// Far longer than an answer takes, also one that waits for a leader.
const PATIENCE: Duration = Duration::from_secs(30);

/// One connection.
pub struct Connection(Stream);

impl Connection {
    /// Connects to `HOST:PORT`.
    pub async fn open(address: &str) -> anyhow::Result<Self> {
        Self::open_over(&Tcp::default(), address).await
    }

    /// The same over another network, such as one with TLS.
    pub async fn open_over(network: &dyn Network, address: &str) -> anyhow::Result<Self> {
        let (host, port) = address.rsplit_once(':').context("expected HOST:PORT")?;
        Ok(Self(timeout(PATIENCE, network.connect(host, port.parse()?)).await??))
    }

    /// Authenticates with SASL PLAIN.
    pub async fn log_in(&mut self, user: &str, password: &str) -> anyhow::Result<ErrorCode> {
        let chosen = self.ask(1, &SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }).await?;
        anyhow::ensure!(chosen.error_code == ErrorCode::None, "{chosen:?}");
        let auth_bytes = format!("\0{user}\0{password}").into();
        Ok(self.ask(2, &SaslAuthenticateRequest { auth_bytes }).await?.error_code)
    }

    /// Sends a request, and waits for its answer.
    pub async fn ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> anyhow::Result<R::Response> {
        self.send(version, request).await?;
        self.answer::<R>(version).await
    }

    /// Sends a request. Answers come in the same order.
    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<()> {
        self.send_bytes(&encode_request(7, version, request)).await
    }

    /// Waits for the answer to the oldest request that has none.
    pub async fn answer<R: Request>(&mut self, version: i16) -> anyhow::Result<R::Response> {
        Ok(read_response::<R>(version, self.frame().await?)?)
    }

    /// Sends bytes, whatever they are.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        timeout(PATIENCE + ottla_host::transfer_time(bytes.len()), self.0.write_all(bytes))
            .await??;
        Ok(timeout(PATIENCE, self.0.flush()).await??)
    }

    /// The next answer without its length.
    pub async fn frame(&mut self) -> anyhow::Result<Bytes> {
        let frame = async {
            let length = self.0.read_i32().await?;
            let mut frame = vec![0; usize::try_from(length)?];
            self.0.read_exact(&mut frame).await?;
            anyhow::Ok(frame.into())
        };
        timeout(PATIENCE, frame).await?
    }

    /// Sends bytes, and returns whether the node ends the connection without a word.
    pub async fn gets_hung_up_on(mut self, bytes: &[u8]) -> anyhow::Result<bool> {
        self.send_bytes(bytes).await?;
        let mut rest = Vec::new();
        // A reset is an end as well.
        let read = timeout(PATIENCE, self.0.read_to_end(&mut rest)).await?;
        Ok(read.is_err() || rest.is_empty())
    }
}
