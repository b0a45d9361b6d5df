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
}

impl User {
    /// Whether there is anything to remember of it.
    #[must_use]
    pub fn is_anything(&self) -> bool {
        self.superuser || !self.credentials.is_empty()
    }
}

/// Checks the name of a new user.
///
/// # Errors
/// What a name is.
pub fn check_user_name(name: &str) -> Result<(), String> {
    let fits = !name.is_empty()
        && name.len() <= MAX_USER_NAME_BYTES
        && ![ANYBODY, ANONYMOUS].contains(&name);
    // A colon ends the name in HTTP's Basic scheme.
    if fits && !name.chars().any(|c| c.is_control() || c == ':') {
        return Ok(());
    }
    Err(format!(
        "{name:?} is no name of a user: expected 1 to {MAX_USER_NAME_BYTES} bytes without `:` and \
         control characters, and not `{ANYBODY}` or `{ANONYMOUS}`"
    ))
}
