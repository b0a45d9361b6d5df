//! Both ends over connections in memory, with certificates made for the test.

mod defects;

use crate::{
    Authority, ClientAuth, Issued, OwnFiles, Plain, Protocol, Tls, TlsError, TlsFiles, TlsOptions,
    incoming, outgoing,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_host::{Accept, Listener, Network, Stream};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tempfile::TempDir;
use time::OffsetDateTime;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::mpsc;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

/// Every connection goes to the one listener, whatever the host is called.
#[derive(Clone)]
struct Pipes(mpsc::UnboundedSender<DuplexStream>);

struct Ends(mpsc::UnboundedReceiver<DuplexStream>);

fn pipes() -> (Pipes, Listener) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Pipes(sender), Listener::new(ADDRESS, Ends(receiver)))
}

impl Network for Pipes {
    fn connect(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Stream>> {
        let (near, far) = duplex(4096);
        let sent = self.0.send(far).map_err(|_| io::ErrorKind::ConnectionRefused.into());
        async move { sent.map(|()| Stream::new(near)) }.boxed()
    }

    fn bind(&self, _: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        async { Err(io::ErrorKind::Unsupported.into()) }.boxed()
    }
}

impl Accept for Ends {
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.0
            .poll_recv(context)
            .map(|stream| Ok((Stream::new(stream.ok_or(io::ErrorKind::NotConnected)?), ADDRESS)))
    }
}

/// An authority, and a directory for what it issues.
struct Office {
    dir: TempDir,
    ca: Issued,
}

impl Office {
    fn open() -> Self {
        let ca = Authority::create("test", DAY).expect("an authority");
        let office = Self { dir: tempfile::tempdir().expect("a directory"), ca };
        fs::write(office.path("ca.pem"), &office.ca.certificate).expect("written");
        office
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn issue(&self, name: &str, hosts: &[&str], holds: Duration) -> TlsFiles {
        self.issue_until(name, hosts, OffsetDateTime::now_utc() + holds)
    }

    fn issue_until(&self, name: &str, hosts: &[&str], end: OffsetDateTime) -> TlsFiles {
        let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
        let authority = Authority::open(&self.ca).expect("an authority");
        let issued = authority.issue_until(name, &hosts, end).expect("issued");
        let own = OwnFiles {
            certificate: self.path(&format!("{name}.pem")),
            key: self.path(&format!("{name}.key")),
        };
        fs::write(&own.certificate, issued.certificate).expect("written");
        fs::write(&own.key, issued.key).expect("written");
        TlsFiles { ca: self.path("ca.pem"), own: Some(own) }
    }

    fn without_own(&self) -> TlsFiles {
        TlsFiles { ca: self.path("ca.pem"), own: None }
    }
}

async fn open(files: TlsFiles, client_auth: ClientAuth) -> Arc<Tls> {
    Tls::open(TlsOptions { client_auth, ..files.into() }).await.expect("good files")
}

/// Serves what arrives: each byte is answered by itself.
fn echo(mut listener: Listener) {
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                while let Ok(byte) = stream.read_u8().await {
                    let _ = stream.write_u8(byte).await;
                    let _ = stream.flush().await;
                }
            });
        }
    });
}

/// Connects to `host` and has a byte echoed.
async fn ask(network: &Arc<dyn Network>, host: &str) -> io::Result<()> {
    let mut stream = network.connect(host, 7401).await?;
    stream.write_u8(b'P').await?;
    stream.flush().await?;
    assert_eq!(stream.read_u8().await?, b'P');
    Ok(())
}

/// A server with a certificate for `node-1` and 10.0.0.1, and how to connect to it as `client`.
async fn served(
    office: &Office,
    client_auth: ClientAuth,
    plain: Plain,
    client: TlsFiles,
) -> (Arc<dyn Network>, Arc<Tls>) {
    let (pipes, listener) = pipes();
    let server = open(office.issue("node-1", &["node-1", "10.0.0.1"], DAY), client_auth).await;
    echo(incoming(Arc::clone(&server), listener, Protocol::Grpc, plain));
    let client = open(client, ClientAuth::None).await;
    (outgoing(Arc::new(pipes), client, Plain::Refused), server)
}

fn why(refused: io::Result<()>) -> String {
    refused.expect_err("refused").to_string()
}

#[tokio::test]
async fn a_host_is_known_by_its_certificate() {
    let office = Office::open();
    let nobody = office.without_own();
    let (network, _) = served(&office, ClientAuth::None, Plain::Refused, nobody).await;
    ask(&network, "node-1").await.expect("its name");
    ask(&network, "10.0.0.1").await.expect("its address");
    let other = why(ask(&network, "node-2").await);
    assert!(
        other.contains("TLS with node-2:7401 failed: ") && other.contains("not valid for"),
        "{other}"
    );

    let foreign = Office::open().without_own();
    let ca = fs::read(&foreign.ca);
    assert!(ca.is_err(), "its directory is gone");
    let foreign = Office::open();
    let (network, _) =
        served(&office, ClientAuth::None, Plain::Refused, foreign.without_own()).await;
    let unknown = why(ask(&network, "node-1").await);
    assert!(unknown.contains("UnknownIssuer") || unknown.contains("BadSignature"), "{unknown}");
}

#[test]
fn a_certificate_is_for_hosts_that_there_can_be() {
    let office = Office::open();
    let authority = Authority::open(&office.ca).expect("an authority");
    let issue = |host: &str| authority.issue("node", &[host.to_owned()], DAY).err();
    for host in ["node-1", "node_1.local", "*.example.com", "10.0.0.1", "::1"] {
        assert_eq!(issue(host), None);
    }
    for host in ["", "node-1:7401", "https://node-1", "node 1", "[::1]", "a/b"] {
        let wrong = issue(host).expect("refused");
        assert!(wrong.contains("expected a host name"), "{wrong}");
    }
}

#[tokio::test]
async fn clients_are_asked_for_a_certificate() {
    let (office, foreign) = (Office::open(), Office::open());
    let mut stranger = foreign.issue("alice", &[], DAY);
    stranger.ca = office.path("ca.pem");
    let expired =
        office.issue_until("late", &[], OffsetDateTime::now_utc() - Duration::from_secs(60));
    for (client, needs, allowed) in [
        (office.issue("alice", &[], DAY), ClientAuth::Required, true),
        (office.without_own(), ClientAuth::Required, false),
        (office.without_own(), ClientAuth::Requested, true),
        (stranger.clone(), ClientAuth::Required, false),
        (stranger.clone(), ClientAuth::Requested, false),
        (stranger, ClientAuth::None, true),
        (expired, ClientAuth::Required, false),
    ] {
        let said = format!("{:?} {needs:?}", client.own);
        let (network, server) = served(&office, needs, Plain::Refused, client).await;
        assert_eq!(ask(&network, "node-1").await.is_ok(), allowed, "{said}");
        assert_eq!(server.failed_handshakes(), u64::from(!allowed), "{said}");
    }
}

#[tokio::test]
async fn a_cluster_changes_to_tls_node_by_node() {
    let office = Office::open();
    let files = office.issue("node-1", &["node-1"], DAY);
    let changing = open(files.clone(), ClientAuth::Required).await;
    // Between nodes that both allow both, one with TLS only, and one without it.
    let (old, listener) = pipes();
    echo(listener);
    let (both, listener) = pipes();
    echo(incoming(Arc::clone(&changing), listener, Protocol::Grpc, Plain::Allowed));
    let (new, listener) = pipes();
    echo(incoming(Arc::clone(&changing), listener, Protocol::Grpc, Plain::Refused));
    let tls = |pipes: &Pipes, plain| outgoing(Arc::new(pipes.clone()), changing.clone(), plain);
    for network in [
        Arc::new(both.clone()) as Arc<dyn Network>,
        tls(&both, Plain::Allowed),
        tls(&both, Plain::Refused),
        tls(&new, Plain::Allowed),
        tls(&new, Plain::Refused),
    ] {
        ask(&network, "node-1").await.expect("understood");
    }
    ask(&(Arc::new(new) as Arc<dyn Network>), "node-1").await.expect_err("no TLS");
    drop(old);
}

/// A peer without TLS closes the connection when it is sent a handshake.
#[tokio::test]
async fn a_host_without_tls_is_reached_where_that_is_allowed() {
    let office = Office::open();
    let (pipes, mut listener) = pipes();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream.read_u8().await.is_ok_and(|first| first == b'P') {
                let _ = stream.write_u8(b'P').await;
            }
        }
    });
    let tls = open(office.without_own(), ClientAuth::None).await;
    let pipes: Arc<dyn Network> = Arc::new(pipes);
    let allowed = outgoing(Arc::clone(&pipes), Arc::clone(&tls), Plain::Allowed);
    ask(&allowed, "node-1").await.expect("without TLS");
    ask(&outgoing(pipes, tls, Plain::Refused), "node-1").await.expect_err("only with TLS");
}

#[tokio::test]
async fn silent_connections_keep_nobody_waiting() {
    let office = Office::open();
    let (pipes, listener) = pipes();
    let tls = open(office.issue("node-1", &["node-1"], DAY), ClientAuth::None).await;
    echo(incoming(Arc::clone(&tls), listener, Protocol::Kafka, Plain::Refused));
    let mut silent = Vec::new();
    for _ in 0..5000 {
        silent.push(pipes.connect("node-1", 1).await.expect("a pipe"));
    }
    ask(&outgoing(Arc::new(pipes), Arc::clone(&tls), Plain::Refused), "node-1")
        .await
        .expect("in time");
    let open = 5000 - tls.failed_handshakes();
    assert!(open <= 4096, "{open} handshakes are open");
}

/// Only handshakes that still go on count: many quick ones cut no slow one off.
#[tokio::test]
async fn a_slow_connection_outlives_many_quick_ones() {
    let office = Office::open();
    let (pipes, listener) = pipes();
    let tls = open(office.issue("node-1", &["node-1"], DAY), ClientAuth::None).await;
    echo(incoming(Arc::clone(&tls), listener, Protocol::Kafka, Plain::Allowed));
    let pipes: Arc<dyn Network> = Arc::new(pipes);
    let mut slow = pipes.connect("node-1", 1).await.expect("a pipe");
    for _ in 0..4500 {
        ask(&pipes, "node-1").await.expect("answered");
    }
    slow.write_u8(b'P').await.expect("still open");
    assert_eq!(slow.read_u8().await.expect("answered"), b'P');
    assert_eq!(tls.failed_handshakes(), 0);
}

#[tokio::test]
async fn certificates_are_replaced_while_they_are_in_use() {
    let office = Office::open();
    let files = office.issue("node-1", &["node-1"], DAY);
    let own = files.own.clone().expect("a certificate");
    let (pipes, listener) = pipes();
    let server = open(files, ClientAuth::None).await;
    echo(incoming(Arc::clone(&server), listener, Protocol::Grpc, Plain::Refused));
    let client = open(office.without_own(), ClientAuth::None).await;
    let network = outgoing(Arc::new(pipes), client, Plain::Refused);
    let before = server.expiry();

    // Half of a replacement, as a slow program leaves it.
    let old = fs::read(&own.key).expect("the key");
    office.issue("node-1", &["node-2"], 9 * DAY);
    let new = fs::read(&own.key).expect("the key");
    fs::write(&own.key, old).expect("written");
    server.reload().await;
    assert_eq!(server.expiry(), before);
    ask(&network, "node-1").await.expect("the old one stays");

    fs::write(&own.key, new).expect("written");
    server.reload().await;
    let later = server.expiry().own.zip(before.own).map(|(new, old)| new - old);
    assert!(later.is_some_and(|seconds| seconds > 7 * 24 * 60 * 60), "{later:?}");
    ask(&network, "node-2").await.expect("the new one");
    ask(&network, "node-1").await.expect_err("not the old one");
}

/// Which file is wrong, and what was expected.
#[tokio::test]
async fn wrong_files_are_named() {
    let office = Office::open();
    let files = office.issue("node-1", &["node-1"], DAY);
    let own = files.own.clone().expect("a certificate");
    let read = |path: &Path| fs::read(path).expect("a file");
    let (certificate, key, ca) = (read(&own.certificate), read(&own.key), read(&files.ca));
    let try_out = async |path: &Path, content: &[u8]| {
        let good = read(path);
        fs::write(path, content).expect("written");
        let opened = Tls::open(files.clone()).await.map(drop);
        fs::write(path, good).expect("written");
        opened.map_err(|TlsError { path: named, message }| {
            assert_eq!(named, path, "{message}");
            message
        })
    };
    let marked = [b"\xef\xbb\xbfSome text\r\n", &*certificate].concat();
    try_out(&own.certificate, &marked).await.expect("as editors save it");
    let windows = String::from_utf8_lossy(&key).replace('\n', "\r\n");
    try_out(&own.key, windows.as_bytes()).await.expect("as Windows saves it");
    let utf16: Vec<u8> =
        String::from_utf8_lossy(&ca).encode_utf16().flat_map(u16::to_le_bytes).collect();
    try_out(&files.ca, &utf16).await.expect("as PowerShell saves it");

    let encrypted =
        b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    for (path, content, expected) in [
        (&own.certificate, &b""[..], "expected a certificate"),
        (&own.certificate, &key, "expected a certificate"),
        (&own.certificate, b"\x30\x82\x01\x00\xff", "found DER"),
        (&own.key, &certificate, "expected a private key"),
        (&own.key, encrypted, "the key is encrypted"),
        (&files.ca, b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", ""),
    ] {
        let message = try_out(path, content).await.expect_err(expected);
        assert!(message.contains(expected), "{message}");
    }
    let other = office.issue("other", &["node-1"], DAY).own.expect("a certificate");
    let message = try_out(&own.key, &read(&other.key)).await.expect_err("another key");
    assert!(message.contains("it is not the key of"), "{message}");
    fs::remove_file(&own.key).expect("removed");
    let missing = Tls::open(files).await.expect_err("no key").to_string();
    assert!(missing.contains("node-1.key") && missing.contains("No such file"), "{missing}");
}
