//! The first administrator of a new cluster: `ottla node format` leaves it in the data
//! directory, and the node creates it once the cluster works. So access control can be on from
//! the start, without a default password.

use crate::config::NodeConfig;
use ottla_metadata::Metadata;
use ottla_proto::v1::{AlterUserRequest, ErrorReason, UserExpectation};
use prost::Message as _;
use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

/// In the first data directory, until the user exists.
const FILE: &str = "first-user";

/// How long one try may take, and the pause after it: the cluster may wait for its other nodes.
const WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

fn path(config: &NodeConfig) -> PathBuf {
    config.data_dir.join(FILE)
}

/// Leaves a user for the start of the node. What is kept of its password is for the node's eyes
/// only.
///
/// # Errors
/// The file cannot be written.
pub fn leave_first_user(config: &NodeConfig, user: &AlterUserRequest) -> io::Result<()> {
    let path = path(config);
    let new = path.with_extension("new");
    let mut file = fs::OpenOptions::new();
    let mut file = file.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(&user.encode_to_vec())?;
    file.sync_all()?;
    fs::rename(new, path)?;
    fs::File::open(&config.data_dir)?.sync_all()
}

/// Creates the user that was left, if there is one. Of a name that is taken nothing changes.
pub(crate) async fn create(config: NodeConfig, metadata: Metadata) {
    let path = path(&config);
    let request = match read(&path) {
        Ok(Some(request)) => request,
        Ok(None) => return,
        Err(error) => {
            return tracing::error!(
                "cannot create the first user: reading {}: {error}",
                path.display()
            );
        }
    };
    let name = request.name.clone();
    loop {
        let request = AlterUserRequest { expected: UserExpectation::New.into(), ..request.clone() };
        match metadata.administer(request, Instant::now() + WITHIN).await {
            Ok(_) => tracing::info!(user = ?name, "created the first user"),
            Err(error) if error.reason == ErrorReason::UserAlreadyExists => {}
            Err(error) if error.is_retriable() || error.is_indefinite() => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) => tracing::error!(user = ?name, "failed to create the first user: {error}"),
        }
        break;
    }
    if let Err(error) = fs::remove_file(&path) {
        tracing::warn!("cannot remove {}: {error}", path.display());
    }
}

fn read(path: &Path) -> io::Result<Option<AlterUserRequest>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(AlterUserRequest::decode(&*bytes)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
