//! Environment variables.

use std::env::VarError;

/// The value of an environment variable. An empty one counts as not set, because container
/// files leave a variable empty when no value was given.
///
/// # Errors
/// The value is not UTF-8.
pub fn variable(name: &str) -> Result<Option<String>, String> {
    match std::env::var(name) {
        Ok(value) => Ok(Some(value).filter(|value| !value.is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(value)) => Err(format!("{name} is not UTF-8: {value:?}")),
    }
}
