//! A mirror between two secured clusters.

use super::{Guarded, PASSWORD, acl};
use anyhow::ensure;
use ottla_access::{CLUSTER_NAME, Operation as O, Permission, ResourceKind as K};
use ottla_chaos::process::wait_until;
use ottla_client::v1::{self, ErrorReason as R};
use ottla_client::{NewTopic, ProducerRecord, StartPosition, UserChange};

const TOPIC: &str = "orders";
const WRONG_PASSWORD: &str = "wrong horse";

fn request(source: &Guarded, password: &str) -> anyhow::Result<v1::CreateMirrorRequest> {
    let source = v1::MirrorSource {
        bootstrap_servers: vec![source.cluster.nodes()[0].kafka_address()],
        tls: true,
        tls_ca: std::fs::read_to_string(&source.ca)?,
        sasl_mechanism: "SCRAM-SHA-512".to_owned(),
        sasl_username: "mirror".to_owned(),
        sasl_password: password.to_owned(),
        ..Default::default()
    };
    let options =
        v1::MirrorOptions { topics: vec![TOPIC.to_owned()], acls: true, ..Default::default() };
    let (name, source, options) = ("east".to_owned(), Some(source), Some(options));
    Ok(v1::CreateMirrorRequest { name, source, options, ..Default::default() })
}

async fn await_acls(target: &Guarded, expected: &[v1::Acl]) -> anyhow::Result<()> {
    wait_until("the ACLs follow the source", async || {
        let found = target.admin.list_acls().await?;
        let is_equal =
            found.len() == expected.len() && found.iter().all(|it| expected.contains(it));
        ensure!(is_equal, "{found:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_mirror_logs_in_copies_acls_and_is_audited() -> anyhow::Result<()> {
    let (source, target) =
        tokio::try_join!(Box::pin(Guarded::start()), Box::pin(Guarded::start()))?;
    source.admin.create_topic(NewTopic::new(TOPIC, 1)).await?;
    source.client.producer().send_and_wait(TOPIC, ProducerRecord::value("a")).await?;
    let user = UserChange { password: Some(PASSWORD.to_owned()), ..UserChange::default() };
    source.admin.alter_user("mirror", user).await?;
    let denial = acl("eve", O::Read, K::Topic, TOPIC);
    let mut acls = vec![
        acl("mirror", O::Read, K::Topic, TOPIC),
        acl("mirror", O::DescribeConfigs, K::Topic, TOPIC),
        acl("mirror", O::Describe, K::Cluster, CLUSTER_NAME),
        v1::Acl { permission: Permission::Deny.code().into(), ..denial },
        acl("alice", O::Write, K::Topic, TOPIC),
    ];
    source.admin.alter_acls(acls.clone(), vec![]).await?;

    let (alice, correct) = (target.admin_as("alice").await?, request(&source, PASSWORD)?);
    let denied = alice.create_mirror(correct.clone()).await;
    assert!(denied.is_err_and(|error| error.is(R::AccessDenied)));
    let local = acl("alice", O::Alter, K::Cluster, CLUSTER_NAME);
    target.admin.alter_acls(vec![local.clone()], vec![]).await?;
    acls.insert(0, local);

    let wrong = alice.create_mirror(request(&source, WRONG_PASSWORD)?).await;
    let wrong = wrong.expect_err("the source rejects the login");
    assert!(wrong.is(R::SourceUnavailable) && wrong.to_string().contains("login"), "{wrong}");
    let mut untrusted = correct.clone();
    untrusted.source.get_or_insert_default().tls_ca = std::fs::read_to_string(&target.ca)?;
    let untrusted = alice.create_mirror(untrusted).await.expect_err("the CA is another one");
    assert!(untrusted.is(R::SourceUnavailable), "{untrusted}");
    assert!(alice.describe_mirrors("", false).await?.is_empty());

    let check = alice.create_mirror(correct).await?;
    assert!(check.problems.is_empty(), "{check:?}");
    assert_eq!(check.missing_users, ["mirror"]);
    await_acls(&target, &acls).await?;
    wait_until("the record is copied", async || {
        ensure!(target.client.offset_of(TOPIC, 0, StartPosition::End).await? == 1, "not yet");
        Ok(())
    })
    .await?;
    let revoked = acls.split_off(acls.len() - 1);
    source.admin.alter_acls(vec![], revoked).await?;
    await_acls(&target, &acls).await?;

    let described = alice.describe_mirrors("", true).await?;
    assert_eq!(described[0].security, "SASL_SSL (SCRAM-SHA-512)");
    let (log, address) =
        (target.cluster.nodes()[0].log()?, source.cluster.nodes()[0].kafka_address());
    let parts = ["ottla_audit", "CreateMirrorRequest", "alice", "done", address.as_str()];
    assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{log}");
    for text in [log, format!("{described:?} {check:?} {wrong:?}")] {
        assert!(!text.contains(PASSWORD) && !text.contains(WRONG_PASSWORD), "{text}");
    }
    Ok(())
}

#[tokio::test]
async fn a_wildcard_does_not_reveal_an_unreplicated_tail() -> anyhow::Result<()> {
    const SAVED: &str = "__unreplicated.secret.7";
    let guarded = Guarded::start().await?;
    guarded.admin.create_topic(NewTopic::new(SAVED, 1)).await?;
    let alice = guarded.client_as("alice").await?;
    for (grant, is_allowed) in [
        (acl("alice", O::Read, K::Topic, "*"), false),
        (acl("alice", O::Alter, K::Cluster, CLUSTER_NAME), true),
    ] {
        guarded.admin.alter_acls(vec![grant], vec![]).await?;
        let read = alice.fetch(SAVED, 0, 0, 1, std::time::Duration::ZERO).await;
        assert_eq!(read.is_ok(), is_allowed, "{:?}", read.err());
    }
    Ok(())
}
