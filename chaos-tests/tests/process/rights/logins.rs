//! Many logins at once, and logins with credentials that have been replaced.

use super::kafka::log_in;
use super::{Guarded, PASSWORD, local};
use futures::future::try_join_all;
use ottla_access::scram::Mechanism;
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::wait_until;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1;
use v1::metadata_service_client::MetadataServiceClient;

const LOGINS: usize = 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_logins_after_a_restart_all_succeed() -> anyhow::Result<()> {
    let (_, limit) = nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE)?;
    nix::sys::resource::setrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE, limit, limit)?;
    let mut guarded = Guarded::start().await?;
    guarded.cluster.node(1).stop()?;
    guarded.cluster.node(1).start()?;
    let node = &guarded.cluster.nodes()[0];
    wait_until("the node is ready", async || node.get("/readyz").await.map(drop)).await?;
    let (kafka, grpc) = (local(&node.kafka_address())?, local(&node.address())?);
    let kafka = (0..LOGINS).map(|_| log_in(&*guarded.plain, &kafka, "alice", PASSWORD));
    let channel = crate::tls::channel(&guarded.plain, &grpc).await?;
    let call = async |_| {
        let mut request = tonic::Request::new(v1::GetMetadataRequest::default());
        let header = ottla_client::Login::new("eve", PASSWORD).authorization();
        request.metadata_mut().insert("authorization", header.parse()?);
        anyhow::Ok(MetadataServiceClient::new(channel.clone()).get_metadata(request).await?)
    };
    let (logins, _) = tokio::try_join!(try_join_all(kafka), try_join_all((0..LOGINS).map(call)))?;
    assert!(logins.iter().all(|(_, code)| *code == ErrorCode::None));
    Ok(())
}

#[tokio::test]
async fn a_new_password_replaces_the_old_one() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let mechanism = Mechanism::Sha512;
    let start_scram = async || {
        let mut scram = Connection::open_over(&*guarded.plain, &address).await?;
        scram.ask(1, &SaslHandshakeRequest { mechanism: mechanism.name().to_owned() }).await?;
        let first = SaslAuthenticateRequest { auth_bytes: "n,,n=alice,r=abc".into() };
        let challenge = String::from_utf8(scram.ask(2, &first).await?.auth_bytes.to_vec())?;
        anyhow::Ok((scram, SaslAuthenticateRequest { auth_bytes: scram_proof(&challenge)?.into() }))
    };
    let (mut scram, last) = start_scram().await?;
    assert_eq!(scram.ask(2, &last).await?.error_code, ErrorCode::None);
    let (mut scram, last) = start_scram().await?;

    // As Kafka's tools do: one mechanism only.
    let upsertions = vec![ScramCredentialUpsertion {
        name: "alice".to_owned(),
        mechanism: mechanism as i8,
        iterations: 4096,
        salt: "salt".into(),
        salted_password: mechanism.salted(b"new", b"salt", 4096).into(),
    }];
    let mut node = Connection::open_over(&*guarded.node, &address).await?;
    node.ask(0, &AlterUserScramCredentialsRequest { upsertions, deletions: vec![] }).await?;

    let failed = ErrorCode::SaslAuthenticationFailed;
    assert_eq!(scram.ask(2, &last).await?.error_code, failed);
    assert_eq!(log_in(&*guarded.plain, &address, "alice", PASSWORD).await?.1, failed);
    let (mut alice, code) = log_in(&*guarded.plain, &address, "alice", "new").await?;
    assert_eq!((code, alice.log_in("alice", "new").await?), (ErrorCode::None, ErrorCode::None));
    assert_eq!(alice.log_in("eve", PASSWORD).await?, failed, "another user");
    Ok(())
}

/// The final message of SCRAM-SHA-512 for alice's first password (RFC 5802).
fn scram_proof(challenge: &str) -> anyhow::Result<String> {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use ring::{digest, hmac};
    let [nonce, salt, iterations] = Vec::from_iter(challenge.split(','))[..] else {
        anyhow::bail!("{challenge}")
    };
    let salt = STANDARD.decode(&salt[2..])?;
    let salted = Mechanism::Sha512.salted(PASSWORD.as_bytes(), &salt, iterations[2..].parse()?);
    let sign = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, key), text.as_bytes())
    };
    let (client_key, unproven) = (sign(&salted, "Client Key"), format!("c=biws,{nonce}"));
    let stored_key = digest::digest(&digest::SHA512, client_key.as_ref());
    let signature = sign(stored_key.as_ref(), &format!("n=alice,r=abc,{challenge},{unproven}"));
    let proof = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
    Ok(format!("{unproven},p={}", STANDARD.encode(Vec::from_iter(proof))))
}
