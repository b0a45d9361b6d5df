//! S3 credentials from a file or a mounted Secret, which can change while the node runs.

use futures::future::{BoxFuture, ready};
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct FileCredentials {
    path: PathBuf,
    current: Mutex<Arc<AwsCredential>>,
}

impl FileCredentials {
    /// Blocks.
    pub(super) fn open(path: &str) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self { path: path.into(), current: Mutex::new(read(path.as_ref())?.into()) }))
    }

    /// Keeps the previous credentials if it fails. Blocks.
    pub(super) fn reload(&self) -> Result<(), String> {
        let (new, mut current) = (read(&self.path)?, self.current.lock());
        if new != **current {
            tracing::info!("tiered storage: using new credentials");
            *current = new.into();
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<AwsCredential, String> {
    let line = |file: &Path| ottla_input::first_line(file).map(|it| it.trim().to_owned());
    if path.is_dir() {
        let token = path.join("AWS_SESSION_TOKEN");
        return check(AwsCredential {
            key_id: line(&path.join("AWS_ACCESS_KEY_ID"))?,
            secret_key: line(&path.join("AWS_SECRET_ACCESS_KEY"))?,
            token: token
                .metadata()
                .is_ok_and(|it| it.len() > 0)
                .then(|| line(&token))
                .transpose()?,
        });
    }
    let line = line(path)?;
    let (id, secret) = line.split_once(':').ok_or_else(|| {
        format!("{} does not contain ACCESS_KEY_ID:SECRET_ACCESS_KEY", path.display())
    })?;
    check(AwsCredential { key_id: id.to_owned(), secret_key: secret.to_owned(), token: None })
}

/// The signer panics if it cannot put a value into a header.
fn check(credential: AwsCredential) -> Result<AwsCredential, String> {
    let is_invalid = [&credential.key_id, &credential.secret_key]
        .into_iter()
        .chain(&credential.token)
        .any(|it| it.is_empty() || it.contains(char::is_control));
    match is_invalid {
        true => Err("a part of the credentials is empty, or has a control character".to_owned()),
        false => Ok(credential),
    }
}

impl CredentialProvider for FileCredentials {
    type Credential = AwsCredential;

    fn get_credential<'a: 'b, 'b>(
        &'a self,
    ) -> BoxFuture<'b, object_store::Result<Arc<AwsCredential>>> {
        Box::pin(ready(Ok(Arc::clone(&self.current.lock()))))
    }
}
