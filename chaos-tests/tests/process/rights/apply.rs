//! Applying files with access control.

use super::{Guarded, NAME, PASSWORD};
use crate::apply::{PUSH_ALLOW, apply, export, plan};
use ottla_access::{Operation, ResourceKind};
use ottla_apply::Mode;
use ottla_chaos::process::wait_until;
use ottla_client::Admin;

/// Checks `apply` for a user that has a certificate or a token instead of a password.
pub(super) async fn administers_by_file(
    guarded: &Guarded,
    admin: &Admin,
    user: &str,
) -> anyhow::Result<()> {
    let dir = guarded.cluster.dir();
    let grant = format!(
        "users.'{user}'.allow = {{ operations = 'all', cluster = true, topic = '*', group = '*' }}\n"
    );
    apply(&guarded.admin, dir, &grant).await?;
    assert!(
        !apply(admin, dir, &(grant + "topics.t.partitions = 2\nqueues.t.lease = '2m'"))
            .await?
            .is_empty()
    );
    assert_eq!(apply(admin, dir, &export(admin).await?).await?, [""; 0]);
    let error = apply(admin, dir, &format!("users.'{user}'.absent = true")).await.unwrap_err();
    assert!(error.to_string().contains("you would lose Alter"), "{error}");
    Ok(())
}

#[tokio::test]
async fn teams_apply_their_own_files_and_nobody_locks_themselves_out() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let (dir, node) = (guarded.cluster.dir(), &guarded.admin);
    let grant = |user| {
        format!(
            "users.{user}.allow = {{ operations = 'all', topic_prefix = '{user}', group_prefix = '{user}' }}\n"
        )
    };
    apply(node, dir, &(grant("alice") + &grant("eve"))).await?;
    let file = |name| {
        format!(
            "topics.{name} = {{}}\nqueues.{name}.max_length = 9\nschemas.{name}-value = {{ type = 'json', text = '{{}}' }}\n"
        )
    };
    let [alice, eve] = [guarded.admin_as("alice").await?, guarded.admin_as("eve").await?];
    tokio::try_join!(async { apply(&alice, dir, &file("alice")).await }, async {
        apply(&eve, dir, &file("eve")).await
    })?;
    let own = export(&alice).await?;
    assert!(own.contains("[queues.alice]") && !own.contains("eve"), "{own}");
    for foreign in [
        "topics.eve.absent = true",
        "queues.alice2.dead_letters = 'eve'",
        "schemas.eve-value.absent = true",
        "users.alice.superuser = true",
    ] {
        let error = apply(&alice, dir, &format!("topics.alice3 = {{}}\n{foreign}"))
            .await
            .expect_err(foreign);
        assert!(error.to_string().contains("file.toml:2:"), "{error}");
    }
    assert_eq!(export(&alice).await?, own);

    apply(node, dir, "users.alice.superuser = true\nusers.eve.allow = { operations = ['describe', 'describe_configs'], cluster = true, topic = '*', group = '*' }").await?;
    assert_eq!(export(&eve).await?, export(node).await?);
    guarded.allow("eve", Operation::Write, ResourceKind::Topic, "eve").await?;
    let unchecked = eve
        .call_registry(
            "POST",
            "/subjects/eve-value/versions?unchecked=true",
            r#"{"schema":"\"int\""}"#,
        )
        .await;
    assert!(unchecked.unwrap_err().to_string().contains("AlterConfigs"));
    let review = plan(&eve, dir, "users.bob.superuser = true", Mode::DryRun).await?;
    assert!(review.changes.len() == 1 && review.warnings[0].contains("you lack Alter"));
    let by_acl = "users.alice.allow = { operations = 'alter', cluster = true }\n";
    let denial = format!("{by_acl}users.'*'.deny = {{ operations = 'describe', cluster = true }}");
    for (admin, text) in [
        (&alice, "users.alice.absent = true"),
        (&alice, "users.alice = {}\nusers.bob.superuser = true"),
        (&alice, &denial),
        (node, "[users.alice]"),
        (&alice, by_acl),
    ] {
        let error = apply(admin, dir, text).await.expect_err(text);
        assert!(error.to_string().contains("lock out `alice`"), "{error}");
    }
    std::fs::write(dir.join("new"), "another password")?;
    let changed = apply(
        &alice,
        dir,
        &format!("{by_acl}users.alice.password_file = 'new'\nusers.eve.absent = true\nusers.bob.superuser = true"),
    )
    .await?;
    assert_eq!(changed[..3], ["password", "superuser", "allow"]);
    Ok(())
}

#[tokio::test]
async fn secrets_are_sent_only_if_they_differ() -> anyhow::Result<()> {
    let (guarded, receiver) =
        (Guarded::start_with(PUSH_ALLOW).await?, std::net::TcpListener::bind("127.0.0.1:0")?);
    let (dir, node, secret) =
        (guarded.cluster.dir(), &guarded.admin, |it: &str| format!("whsec_{}", it.repeat(32)));
    let text = format!(
        "users.alice.password_file = 'password'\n[queues.'{NAME}'.push]\nurl = 'http://{}'\n\
         secret_file = 'secret'\nheaders_file = 'headers'",
        receiver.local_addr()?
    );
    std::fs::write(dir.join("secret"), secret("A"))?;
    for (file, content, expected) in [
        ("headers", "A: 1".into(), "topic push.url push.secret push.headers"),
        ("password", format!("\u{feff}{PASSWORD}\r\n"), ""),
        ("password", "another".into(), "password"),
        ("headers", "A: 2".into(), "push.headers"),
        ("secret", secret("B"), "push.secret"),
    ] {
        std::fs::write(dir.join(file), content)?;
        assert_eq!(apply(node, dir, &text).await?.join(" "), expected);
    }
    wait_until("the push of a node needs no ACLs", async || {
        anyhow::ensure!(node.describe_share_group(NAME).await?.workers.len() == 1);
        Ok(())
    })
    .await
}
