//! Secrets in files: passwords and tokens.

use std::io;
use std::path::Path;
use std::sync::LazyLock;

/// Standard input can be read only once, but a secret may be needed several times.
static STDIN: LazyLock<Result<String, String>> =
    LazyLock::new(|| io::read_to_string(io::stdin()).map_err(|error| error.to_string()));

/// The first line of a file, or of standard input for `-`.
///
/// # Errors
/// The file cannot be read, or its first line is empty.
pub fn first_line(file: &Path) -> Result<String, String> {
    let text = match file.to_str() {
        Some("-") => STDIN.clone(),
        _ => std::fs::read(file).map_err(|error| error.to_string()).and_then(crate::decode),
    };
    let text = text.map_err(|error| format!("reading {}: {error}", file.display()))?;
    let first = text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default();
    if first.is_empty() {
        return Err(format!("the first line of {} is empty", file.display()));
    }
    Ok(first.to_owned())
}
