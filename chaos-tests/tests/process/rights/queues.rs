//! What nodes do for a queue later depends on the user who configured it.

use super::{Guarded, NAME};
use crate::plain::{ottla, succeeded};
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::process::wait_until;
use ottla_client::UserChange;
use ottla_proto::v1;

async fn until(
    guarded: &Guarded,
    what: &str,
    holds: fn(&v1::ListedShareGroup) -> bool,
) -> anyhow::Result<()> {
    wait_until(what, async || {
        let queue = guarded.admin.describe_share_group(NAME).await?.group.unwrap_or_default();
        anyhow::ensure!(holds(&queue), "{queue:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn jobs_expire_with_the_permissions_of_the_user_who_set_the_ttl() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    for (operation, kind, name) in [(O::Alter, K::Group, NAME), (O::Read, K::Topic, NAME)] {
        guarded.allow("alice", operation, kind, name).await?;
    }
    let alice = guarded.admin_as("alice").await?;
    let options = v1::ShareGroupOptions { ttl_ms: Some(1), ..Default::default() };
    alice.alter_share_group(NAME, options, false).await?;
    alice.subscribe_share_group(NAME, [NAME]).await?;
    guarded
        .client
        .producer()
        .send_and_wait(NAME, ottla_client::ProducerRecord::value("job"))
        .await?;
    until(&guarded, "the letter is denied", |queue| {
        queue.dead_letters == 0 && !queue.problems.is_empty()
    })
    .await?;
    guarded.allow("alice", O::All, K::Topic, &format!("{NAME}-dead")).await?;
    until(&guarded, "the letter is written", |queue| queue.dead_letters == 1).await
}

#[tokio::test]
async fn a_push_ends_with_its_user() -> anyhow::Result<()> {
    let receiver = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let guarded = Guarded::start_with("push_allow = [\"http://127.0.0.1:*\"]").await?;
    for kind in [K::Group, K::Topic] {
        guarded.allow("alice", O::All, kind, NAME).await?;
    }
    let alice = guarded.admin_as("alice").await?;
    alice.subscribe_share_group(NAME, [NAME]).await?;
    let (url, secret) =
        (format!("http://{}/token", receiver.local_addr()?), format!("whsec_{}", "A".repeat(32)));
    alice
        .alter_push(
            NAME,
            Some(v1::Push { url: Some(url), secrets: vec![secret], ..Default::default() }),
        )
        .await?;
    until(&guarded, "the push runs", |queue| queue.workers == 1).await?;
    let data = guarded.cluster.nodes()[0].data_dir().display().to_string();
    let dump = String::from_utf8(succeeded(ottla(
        &guarded.cluster,
        &["log", "dump", "--records", &data],
        b"",
    )?)?)?;
    assert!(
        dump.contains("hidden: contains push secrets")
            && dump.contains("hidden: contains password hashes"),
        "{dump}"
    );
    assert!(!dump.contains("whsec_") && !dump.contains("/token"), "{dump}");
    guarded.admin.delete_user("alice").await?;
    // A new user of that name inherits the ACLs, but not the push.
    let change = UserChange { password: Some("another one".to_owned()), ..UserChange::default() };
    guarded.admin.alter_user("alice", change).await?;
    until(&guarded, "the push has stopped", |queue| {
        queue.workers == 0 && queue.problems.concat().contains("was deleted")
    })
    .await
}
