//! `ottla node health`: queries the probes of one node, for supervisors that run commands as
//! probes.
//!
//! Not its job: the health of a cluster (`ottla cluster health`).

use anyhow::Context as _;
use ottla_cli::flags::{CONNECTION_OPTIONS, duration};
use ottla_cli::http::HttpClient;
use ottla_cli::output::Format;
use ottla_cli::tls::TlsFlags;
use ottla_client::{Credentials, HostPort};
use serde_json::json;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

/// Limit on the response body. Probes are far shorter, but another server may be on the port.
const MAX_BODY_BYTES: u64 = 64 * 1024;

/// Check whether a node is ready to serve clients. Exits with 1 if it is not.
///
/// Intended for container health checks, where the image has no shell or curl. Without --http, the
/// address is taken from OTTLA_HTTP_LISTEN. Of the TLS and login options, only --tls-ca is used.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node health
  ottla node health --live --http 127.0.0.1:7502")]
pub(super) struct Args {
    /// HTTP address of the node. A wildcard address such as 0.0.0.0 is replaced with loopback.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "OTTLA_HTTP_LISTEN",
        default_value = "127.0.0.1:7501"
    )]
    http: HostPort,

    /// Check only that the process responds (liveness probe).
    #[arg(long)]
    live: bool,

    #[command(flatten)]
    tls: TlsFlags,

    /// How long to wait for a response, such as 500ms, 30s or 2m.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = duration)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    timeout: Duration,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

pub(super) async fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let path = if args.live { "/livez" } else { "/readyz" };
    let address = reachable(&args.http);
    // Probes need no certificate, and the port may not trust this one.
    let credentials =
        Credentials { tls_ca: args.tls.credentials().tls_ca, ..Credentials::default() };
    let client = HttpClient::new(&credentials, args.timeout, MAX_BODY_BYTES)?;
    let response =
        client.get(&address, path).await.with_context(|| format!("asking {address}{path}"))?;
    let body = response.body.trim_end();
    let json = || json!({ "healthy": response.is_ok, "answer": body });
    args.format.print(|| body.to_owned(), json)?;
    Ok(if response.is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The address to reach a node that listens on `listen`: loopback for a wildcard.
fn reachable(listen: &HostPort) -> HostPort {
    match listen.host().parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) if ip.is_unspecified() => HostPort::new("127.0.0.1", listen.port()),
        Ok(IpAddr::V6(ip)) if ip.is_unspecified() => HostPort::new("::1", listen.port()),
        _ => listen.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Runs the command against a server that sends `answer`, or, with `None`, accepts the
    /// connection and stays silent.
    async fn asked(answer: Option<&'static str>) -> anyhow::Result<ExitCode> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let http = HostPort::new("127.0.0.1", listener.local_addr()?.port());
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            // Read the whole request: closing a socket with unread data resets the connection.
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                stream.read_buf(&mut request).await?;
            }
            match answer {
                Some(answer) => stream.write_all(answer.as_bytes()).await,
                None => std::future::pending().await,
            }
        });
        let timeout = Duration::from_millis(if answer.is_some() { 30_000 } else { 100 });
        let code = run(&Args {
            http,
            live: false,
            tls: TlsFlags::default(),
            timeout,
            format: Format::Text,
        })
        .await;
        server.abort();
        code
    }

    fn is(code: anyhow::Result<ExitCode>, expected: ExitCode) -> bool {
        // `ExitCode` does not implement `PartialEq`.
        format!("{:?}", code.expect("an answer")) == format!("{expected:?}")
    }

    #[tokio::test]
    async fn the_exit_code_is_what_the_probe_says() {
        let ready = "HTTP/1.0 200 OK\r\ncontent-length: 6\r\n\r\nready\n";
        assert!(is(asked(Some(ready)).await, ExitCode::SUCCESS));
        let fenced = "HTTP/1.1 503 Service Unavailable\r\n\r\nnot ready: fenced\n";
        assert!(is(asked(Some(fenced)).await, ExitCode::FAILURE));
    }

    #[tokio::test]
    async fn whoever_is_no_node_is_an_error() {
        for (answer, told) in [
            (Some("HTTP/1.1 404 Not Found\r\n\r\n"), "expected 200 or 503"),
            (Some("220 mail.example.net ESMTP\r\n\r\n"), "protocol"),
            (Some("\0\0"), "protocol"),
            (None, "no response within"),
        ] {
            let error = format!("{:#}", asked(answer).await.expect_err("no node"));
            assert!(error.contains(told), "{answer:?}: {error}");
        }
    }

    #[test]
    fn a_wildcard_is_asked_at_the_loopback_address() {
        let at = |text: &str| reachable(&text.parse().expect("an address")).to_string();
        assert_eq!(at("0.0.0.0:7501"), "127.0.0.1:7501");
        assert_eq!(at("[::]:7501"), "[::1]:7501");
        assert_eq!(at("node-1:7501"), "node-1:7501");
    }
}
