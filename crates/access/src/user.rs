//! Users that the cluster knows by itself.

use crate::scram::{Credential, Mechanism};
use crate::{ANONYMOUS, ANYBODY};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Longest name of a user.
pub const MAX_USER_NAME_BYTES: usize = 255;

/// A user with a password, or that may do everything. Others, such as those with a certificate
/// and some ACLs, need no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// What its password is compared with, for each mechanism. Empty: it has none.
    pub credentials: BTreeMap<Mechanism, Credential>,
    /// Whether it may do everything, whatever the ACLs say.
    pub superuser: bool,
    /// The mechanism whose password was set last, if it was set separately. From feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<Mechanism>,
    /// The metadata offset of its creation, which tells it from an earlier user of the same name. From
    /// feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<u64>,
}

impl User {
    /// The credential that verifies a plain password. Kafka's tools set one mechanism at a time,
    /// so the other one may still have an old password.
    #[must_use]
    pub fn password(&self) -> Option<(Mechanism, &Credential)> {
        let latest = self.latest.and_then(|latest| self.credentials.get_key_value(&latest));
        let (mechanism, credential) = latest.or_else(|| self.credentials.first_key_value())?;
        Some((*mechanism, credential))
    }

    /// Whether there is anything to remember of it.
    #[must_use]
    pub fn is_anything(&self) -> bool {
        self.superuser || !self.credentials.is_empty()
    }
}

/// Validates a user name.
///
/// # Errors
/// What was expected.
pub fn check_user_name(name: &str, has_password: bool) -> Result<(), String> {
    let expected = if name.is_empty() || name.len() > MAX_USER_NAME_BYTES {
        format!("expected 1 to {MAX_USER_NAME_BYTES} bytes")
    } else if [ANYBODY, ANONYMOUS].contains(&name) {
        "it is reserved".to_owned()
    } else if name.chars().any(char::is_control) {
        "it contains a control character".to_owned()
    } else if has_password && name.contains(':') {
        // A colon ends the name in HTTP's Basic scheme.
        "a user with a password cannot have `:` in its name".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("{name:?} is not a valid user name: {expected}"))
}
