//! The secured form of a local cluster (`--secure`): certificates, an administrator, and a
//! profile with which commands find both.
//!
//! Everything is in the cluster's directory: no file of the user is changed.

use crate::certs;
use anyhow::Context as _;
use ottla_cli::local::{Layout, Plan};
use ottla_cli::output::{self, Format};
use ottla_client::{ClientOptions, Credentials, HostPort, UserChange};
use ottla_profiles::ProfileFile;
use serde_json::json;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The first user.
const ADMINISTRATOR: &str = "admin";

/// The profile's name.
const PROFILE: &str = "dev";

/// How the nodes reach each other, and this program reaches them.
pub(super) fn reach(layout: &Layout) -> Credentials {
    let [ca, certificate, key] = layout.certificates();
    Credentials {
        tls_ca: Some(ca),
        tls_certificate: Some(certificate),
        tls_key: Some(key),
        ..Credentials::default()
    }
}

/// Makes an authority at the first start, and a certificate for the nodes at each.
pub(super) fn make_certificates(layout: &Layout, plan: &Plan) -> anyhow::Result<()> {
    let [ca, ..] = layout.certificates();
    let dir = ca.parent().context("certificates are in a directory")?;
    certs::create_authority(dir)?;
    certs::write_node(dir, plan.exposure.as_ref().map(|it| &*it.host), dir)
}

/// Creates the administrator unless its password was written down before, and says how commands
/// log in.
pub(super) async fn introduce(
    layout: &Layout,
    bootstrap: &str,
    format: Format,
) -> anyhow::Result<()> {
    let password_file = layout.dir().join("admin.password");
    let password = match fs::read_to_string(&password_file) {
        Ok(text) => text.trim_end().to_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let password = crate::user::random_password();
            certs::replace_file(&password_file, &format!("{password}\n"), 0o600)?;
            password
        }
        Err(error) => return Err(error).context(password_file.display().to_string()),
    };
    let endpoints = HostPort::parse_list(bootstrap)?;
    let client = reach(layout).connect(&endpoints, ClientOptions::default()).await?;
    let (password, superuser) = (Some(password), Some(true));
    let change = UserChange { password, superuser, ..UserChange::default() };
    client.admin().alter_user(ADMINISTRATOR, change).await?;
    let profiles = save_profile(layout, bootstrap, &password_file)?;
    let (password_file, profiles) =
        (password_file.display().to_string(), profiles.display().to_string());
    match format {
        Format::Text => output::line(&format!(
            "user {ADMINISTRATOR}  password in {password_file}\n\
             commands log in with: export OTTLA_PROFILES={profiles}"
        ))?,
        Format::Json => output::json(&json!({
            "event": "administrator", "user": ADMINISTRATOR,
            "password_file": password_file, "profiles": profiles,
        }))?,
    }
    Ok(())
}

fn save_profile(layout: &Layout, bootstrap: &str, password: &Path) -> anyhow::Result<PathBuf> {
    let [ca, ..] = layout.certificates();
    let path = layout.dir().join("profiles.toml");
    let mut file = ProfileFile::load(&path)?;
    let settings = [
        ("bootstrap", bootstrap.to_owned()),
        ("tls_ca", ca.display().to_string()),
        ("user", ADMINISTRATOR.to_owned()),
        ("password_file", password.display().to_string()),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value)).into();
    file.set(PROFILE, settings)?;
    file.set_default(PROFILE)?;
    file.save()?;
    Ok(path)
}
