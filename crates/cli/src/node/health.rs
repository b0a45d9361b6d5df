//! `ottla node health`: queries the probes of one node, for supervisors that run commands as
//! probes.
//!
//! Not its job: the health of a cluster (`ottla cluster health`).

use anyhow::{Context as _, bail};
use ottla_cli::flags::duration;
use ottla_cli::output::{self, Format};
use ottla_cli::tls::TlsFlags;
use ottla_client::HostPort;
use ottla_host::Network;
use serde_json::json;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Longest answer read, in bytes. No probe says that much, but another program may listen on
/// the port and send without end.
const MAX_ANSWER_BYTES: u64 = 64 * 1024;

/// Ask one node whether it is ready for clients. Exits with 1 unless it is.
///
/// For health checks of containers, whose images have neither shell nor curl. Without
/// --http it asks the address that OTTLA_HTTP_LISTEN has the node listen at.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node health
  ottla node health --live --http 127.0.0.1:7502")]
pub(super) struct Args {
    /// Address of the node's HTTP port. A wildcard address such as 0.0.0.0 is asked at
    /// loopback.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "OTTLA_HTTP_LISTEN",
        default_value = "127.0.0.1:7501"
    )]
    http: HostPort,

    /// Ask only whether the process responds: the liveness probe.
    #[arg(long)]
    live: bool,

    #[command(flatten)]
    tls: TlsFlags,

    /// How long to wait for the answer, such as 500ms, 30s, 2m.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = duration)]
    timeout: Duration,

    /// How the result is written.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

/// A probe's answer.
struct Answer {
    well: bool,
    text: String,
}

pub(super) async fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let path = if args.live { "/livez" } else { "/readyz" };
    let address = reachable(&args.http);
    let network = args.tls.http().await?;
    let asked = tokio::time::timeout(args.timeout, get(&*network, &address, path));
    let answer = match asked.await {
        Ok(answer) => answer.with_context(|| format!("asking {address}{path}"))?,
        Err(_elapsed) => {
            let within = humantime::format_duration(args.timeout);
            bail!("asking {address}{path}: no answer within {within}")
        }
    };
    match args.format {
        Format::Text => output::line(&answer.text)?,
        Format::Json => {
            output::json(&json!({ "healthy": answer.well, "answer": answer.text }))?;
        }
    }
    Ok(if answer.well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The address to reach a node that listens on `listen`: loopback for a wildcard.
fn reachable(listen: &HostPort) -> HostPort {
    match listen.host().parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) if ip.is_unspecified() => HostPort::new("127.0.0.1", listen.port()),
        Ok(IpAddr::V6(ip)) if ip.is_unspecified() => HostPort::new("::1", listen.port()),
        _ => listen.clone(),
    }
}

/// Sends one request and reads the complete answer. With HTTP/1.0 the body is not chunked, so
/// no HTTP client library is needed.
async fn get(network: &dyn Network, address: &HostPort, path: &str) -> anyhow::Result<Answer> {
    let mut stream = network.connect(address.host(), address.port()).await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(MAX_ANSWER_BYTES).read_to_end(&mut answer).await?;
    let answer = String::from_utf8_lossy(&answer);
    let Some((head, body)) = answer.split_once("\r\n\r\n") else {
        bail!("expected an answer of HTTP, found {} bytes without a blank line", answer.len());
    };
    let status = head.lines().next().unwrap_or_default();
    let Some(code) = status.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)) else {
        bail!("expected a status line of HTTP, found `{status}`");
    };
    match code {
        "200" | "503" => {}
        _ => bail!("expected 200 or 503 of a node's probe, found `{status}`"),
    }
    Ok(Answer { well: code == "200", text: body.trim_end().to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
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
            (Some("220 mail.example.net ESMTP\r\n\r\n"), "expected a status line"),
            (Some("\0\0"), "without a blank line"),
            (None, "no answer within"),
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
