//! Rights and logins that end during a call.

use super::kafka::log_in;
use super::{Guarded, NAME, PASSWORD, acl, local};
use crate::queue_edges::{PATIENCE, next};
use crate::queues::workers::ShareSession;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_client::v1::ErrorReason as R;
use ottla_client::{
    Client, ClientOptions, Consumer, HostPort, Login, OffsetReset, PartitionReader, Producer,
    ProducerOptions, ProducerRecord, ReaderOptions, StartPosition, TlsFiles, UserChange, v1,
};
use ottla_kafka::ErrorCode;
use ottla_proto::ApiError;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::json;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::NamedTempFile;
use tokio::time::{Instant, timeout};
use v1::log_service_client::LogServiceClient;
use v1::metadata_service_client::MetadataServiceClient;

const TOKEN_LIFETIME: Duration = Duration::from_secs(3);

impl Guarded {
    /// Allows `user` to use the topic and the group, and connects.
    async fn client_of(&self, user: &str, login: Login) -> anyhow::Result<Client> {
        for (operation, kind) in [(O::Read, K::Topic), (O::Write, K::Topic), (O::Read, K::Group)] {
            self.allow(user, operation, kind, NAME).await?;
        }
        let files = TlsFiles { ca: self.ca.clone(), own: None };
        let bootstrap = HostPort::parse_list(&self.cluster.bootstrap().join(","))?;
        Ok(Client::connect_as(&login, files, &bootstrap, ClientOptions::default()).await?)
    }

    async fn revoke_read(&self, user: &str, kind: K) -> anyhow::Result<()> {
        self.admin.alter_acls(vec![], vec![acl(user, O::Read, kind, NAME)]).await?;
        Ok(())
    }

    /// Accepts the tokens of [`token`]. The file holds the public key.
    async fn with_tokens() -> anyhow::Result<(Self, NamedTempFile)> {
        let file = NamedTempFile::new()?;
        let key = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(KEY.public_key_raw())});
        std::fs::write(&file, json!({"keys": [key]}).to_string())?;
        let options = format!("oauth_jwks = {:?}\noauth_audience = \"ottla\"\n", file.path());
        Ok((Self::start_with(&options).await?, file))
    }
}

static KEY: LazyLock<KeyPair> =
    LazyLock::new(|| KeyPair::generate_for(&PKCS_ED25519).expect("a key"));

/// A new token for alice.
fn token() -> String {
    let expires =
        SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970") + TOKEN_LIFETIME;
    // As large as the token of a user in hundreds of groups.
    let groups = vec!["0f8fad5b-d9cb-469f-a165-70867728950e"; 400];
    let claims =
        json!({"sub": "alice", "aud": "ottla", "exp": expires.as_secs() + 1, "groups": groups});
    let signed =
        [json!({"alg": "EdDSA"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64.encode(KEY.sign(signed.as_bytes()).expect("signed")))
}

fn with_token<T>(message: T, token: &str) -> anyhow::Result<tonic::Request<T>> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    Ok(request)
}

#[tokio::test]
async fn a_revocation_ends_workers_readers_and_long_polls() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let alice = guarded.client_of("alice", Login::new("alice", PASSWORD)).await?;
    let send = async || alice.producer().send_and_wait(NAME, ProducerRecord::value("job")).await;
    let password =
        |text: &str| UserChange { password: Some(text.to_owned()), ..Default::default() };
    for (user, reason) in [
        ("deleted", R::AuthenticationFailed),
        ("new-password", R::AuthenticationFailed),
        ("no-topic", R::AccessDenied),
        ("no-group", R::AccessDenied),
    ] {
        guarded.admin.alter_user(user, password(PASSWORD)).await?;
        let client = guarded.client_of(user, Login::new(user, PASSWORD)).await?;
        let mut reader =
            PartitionReader::open(&client, NAME, 0, StartPosition::End, ReaderOptions::default())
                .await?;
        send().await?;
        reader.next_batch().await?;
        let mut jobs = client.work_queue(NAME).open();
        let held = next(&mut jobs).await?;
        let revoke = async {
            // A round trip on the same connection, behind the long poll.
            client.fetch(NAME, 0, 0, 1, Duration::ZERO).await?;
            match user {
                "deleted" => guarded.admin.delete_user(user).await?,
                "new-password" => {
                    _ = guarded.admin.alter_user(user, password("another horse")).await?
                }
                "no-topic" => guarded.revoke_read(user, K::Topic).await?,
                _ => guarded.revoke_read(user, K::Group).await?,
            }
            anyhow::Ok(send().await?)
        };
        let (polled, revoked) =
            tokio::join!(client.fetch(NAME, 0, held.offset + 1, 1, PATIENCE), revoke);
        revoked?;
        assert_eq!(timeout(PATIENCE, jobs.next()).await?.expect_err(user).reason(), Some(reason));
        let read = timeout(PATIENCE, reader.next_batch()).await?;
        for error in [polled.err(), read.err()] {
            assert_eq!(
                error.and_then(|error| error.reason()),
                (user != "no-group").then_some(reason)
            );
        }
        let mut rightful = alice.work_queue(NAME).open();
        for _ in 0..2 {
            next(&mut rightful).await?.accept().await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_share_session_loses_a_revoked_topic() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let alice = guarded.client_of("alice", Login::new("alice", PASSWORD)).await?;
    alice.producer().send_and_wait(NAME, ProducerRecord::value("job")).await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let (connection, _) = log_in(&*guarded.plain, &address, "alice", PASSWORD).await?;
    let topic = guarded.admin.metadata(&[NAME.to_owned()]).await?.topics.remove(0);
    let mut session = ShareSession::new(connection, topic);
    assert_eq!(session.take().await?, [0]);
    guarded.revoke_read("alice", K::Topic).await?;
    let denied = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(session.fetch(None).await?.0.error_code, denied);
    assert_eq!(session.fetch(Some(0)).await?.0.acknowledge_error_code, denied);
    Ok(())
}

#[tokio::test]
async fn idle_streams_end_when_their_token_expires() -> anyhow::Result<()> {
    let (guarded, _keys) = Guarded::with_tokens().await?;
    guarded.client_of("alice", Login::token(token)).await?;
    let address = local(&guarded.cluster.nodes()[0].address())?;
    let channel = crate::tls::channel(&guarded.plain, &address).await?;
    let request = with_token(v1::WatchMetadataRequest::default(), &token())?;
    let mut watch =
        MetadataServiceClient::new(channel.clone()).watch_metadata(request).await?.into_inner();
    let request =
        with_token(v1::SearchRequest { topic: NAME.to_owned(), ..Default::default() }, &token())?;
    let mut search = LogServiceClient::new(channel).search(request).await?.into_inner();
    let current = std::sync::Arc::new(std::sync::Mutex::new(Some(token())));
    let shared = std::sync::Arc::clone(&current);
    let login = Login::token(move || shared.lock().unwrap().clone().unwrap_or_else(token));
    let client = guarded.client_of("alice", login).await?;
    let mut jobs = client.work_queue(NAME).open();
    // The worker outlasts its token, with which a call is retried.
    ottla_chaos::process::wait_until("the token to expire", async || {
        let described =
            timeout(std::time::Duration::from_secs(2), client.admin().describe_topic(NAME)).await;
        anyhow::ensure!(described.is_err(), "{described:?}");
        Ok(())
    })
    .await?;
    watch.message().await?;
    for status in [
        timeout(PATIENCE, watch.message()).await?.err(),
        timeout(PATIENCE, search.message()).await?.err(),
    ] {
        let error = ApiError::from_status(&status.context("the stream continues")?);
        assert!(error.is_token_expired() && error.is_retriable(), "{error}");
    }
    current.lock().unwrap().take();
    client.producer().send_and_wait(NAME, ProducerRecord::value("job")).await?;
    next(&mut jobs).await?;
    Ok(())
}

#[tokio::test]
async fn clients_continue_with_a_new_token() -> anyhow::Result<()> {
    let (guarded, _keys) = Guarded::with_tokens().await?;
    let client = guarded.client_of("alice", Login::token(token)).await?;
    // This producer fails if the end of its stream leaves a write in doubt.
    let options =
        ProducerOptions { idempotent: false, retry_indefinite: false, ..Default::default() };
    let producer = Producer::new(&client, options);
    let consumer = Consumer::builder(&client)
        .group(NAME)
        .subscribe([NAME])
        .reset(OffsetReset::Earliest)
        .build()
        .await?;
    let mut jobs = client.work_queue(NAME).open();
    let mut offsets = 0..;
    let mut round_trip = async || {
        producer.send_and_wait(NAME, ProducerRecord::value("job")).await?;
        let record = timeout(PATIENCE, consumer.next_record()).await??.context("a record")?;
        let job = next(&mut jobs).await?;
        assert_eq!([Some(record.offset), Some(job.offset)], [offsets.next(); 2]);
        assert_eq!(job.deliveries, 1);
        anyhow::Ok(job)
    };
    let held = round_trip().await?;
    let until = Instant::now() + 2 * TOKEN_LIFETIME;
    while Instant::now() < until {
        round_trip().await?.accept().await?;
    }
    Ok(held.accept().await?)
}

#[tokio::test]
async fn files_are_applied_with_tokens_that_expire() -> anyhow::Result<()> {
    let (guarded, _keys) = Guarded::with_tokens().await?;
    let admin = guarded.client_of("alice", Login::token(token)).await?.admin();
    Box::pin(super::apply::administers_by_file(&guarded, &admin, "alice")).await
}
