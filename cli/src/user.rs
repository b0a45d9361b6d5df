//! `ottla user`: users with a password, or with all rights.

use crate::connection::Connection;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Subcommand;
use ottla_cli::output::{self, Format, printable, table};
use ottla_client::{UserChange, v1};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;

/// Random bytes of a password that is made here: 24 characters.
const PASSWORD_BYTES: usize = 18;

/// Manage users, passwords and superusers.
///
/// Superusers have full access. ACLs control what other users can do; see `ottla acl`. Users that
/// authenticate with a certificate do not need an account.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create a user. Without --new-password-file, a random password is generated and shown once.
    #[command(after_help = "\
Examples:
  ottla user create alice
  ottla user create alice --new-password-file alice.txt
  ottla user create root --superuser    # full access")]
    Create(Create),
    /// List users.
    #[command(after_help = "\
Examples:
  ottla user list
  ottla user list --format json | jq -r '.users[] | select(.superuser).name'")]
    List(Connection),
    /// Change a user's password. The user must log in again.
    #[command(after_help = "\
Examples:
  ottla user password alice
  ottla user password alice --new-password-file alice.txt")]
    Password(Password),
    /// Delete a user and its allow ACLs, and end its password sessions immediately. Deny ACLs are
    /// kept. Also works for a user that has only ACLs.
    #[command(after_help = "\
Examples:
  ottla user delete alice
  ottla user delete alice --keep-acls")]
    Delete(Delete),
}

#[derive(clap::Args)]
pub(crate) struct Create {
    /// Grant full access, regardless of ACLs.
    #[arg(long)]
    superuser: bool,

    #[command(flatten)]
    user: Password,
}

#[derive(clap::Args)]
pub(crate) struct Password {
    /// User name.
    #[arg(value_name = "USER")]
    name: String,

    /// Read the new password from the first line of this file; `-` for standard input.
    #[arg(long = "new-password-file", value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
pub(crate) struct Delete {
    /// User name.
    #[arg(value_name = "USER")]
    name: String,

    /// Keep the allow ACLs. They then apply to certificates and tokens with the same name, and to a
    /// later user with that name.
    #[arg(long)]
    keep_acls: bool,

    /// Remove the allow ACLs, which is the default.
    #[arg(long = "with-acls", hide = true, conflicts_with = "keep_acls")]
    _with_acls: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Create(Create { user, superuser }) => {
            let superuser = Some(superuser);
            let expected = v1::UserExpectation::New;
            set(user, UserChange { expected, superuser, ..UserChange::default() }).await?;
        }
        Command::Password(user) => {
            let expected = v1::UserExpectation::Known;
            set(user, UserChange { expected, ..UserChange::default() }).await?;
        }
        Command::List(connection) => list(&connection).await?,
        Command::Delete(args) => delete(args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn delete(Delete { name, keep_acls, connection, .. }: Delete) -> anyhow::Result<()> {
    let removed = connection.client().await?.admin().delete_user_with(&name, keep_acls).await?;
    let text = || format!("deleted user {}", printable(&name));
    Ok(connection.format.print(text, || json!({ "deleted": name, "removed_acls": removed }))?)
}

/// A password that nobody has to remember.
pub(crate) fn random_password() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; PASSWORD_BYTES]>())
}

async fn set(user: Password, change: UserChange) -> anyhow::Result<()> {
    let Password { name, file, connection } = user;
    let given = file.as_deref().map(ottla_input::first_line).transpose();
    let given = given.map_err(anyhow::Error::msg)?;
    let made = given.is_none().then(random_password);
    let password = given.or_else(|| made.clone());
    let change = UserChange { password, ..change };
    let user = connection.client().await?.admin().alter_user(&name, change).await?;
    match connection.format {
        Format::Text => {
            let rights = if user.superuser { ", which may do everything" } else { "" };
            output::line(&format!("user {}{rights}", printable(&name)))?;
            if let Some(password) = made {
                output::line(&format!("password {password}"))?;
            }
        }
        Format::Json => output::json(&json!({
            "user": name, "superuser": user.superuser, "password": made,
        }))?,
    }
    Ok(())
}

async fn list(connection: &Connection) -> anyhow::Result<()> {
    let users = connection.client().await?.admin().list_users().await.context("listing users")?;
    if connection.format == Format::Json {
        let user = |user: &v1::User| {
            json!({
                "name": user.name,
                "superuser": user.superuser,
                "has_password": !user.credentials.is_empty(),
            })
        };
        return Ok(output::json(&json!({ "users": users.iter().map(user).collect::<Vec<_>>() }))?);
    }
    let rows = users.into_iter().map(|user| {
        let password = if user.credentials.is_empty() { "none" } else { "yes" };
        let rights = if user.superuser { "everything" } else { "by ACLs" };
        vec![user.name, password.to_owned(), rights.to_owned()]
    });
    Ok(output::line(&table(&["USER", "PASSWORD", "RIGHTS"], rows))?)
}
