//! Secrets in files: passwords and tokens.

use std::path::Path;

/// The first line of a file, or of standard input for `-`.
///
/// # Errors
/// The file cannot be read, or its first line is empty.
pub fn first_line(file: &Path) -> Result<String, String> {
    let text = match file.to_str() {
        Some("-") => std::io::read_to_string(std::io::stdin()),
        _ => std::fs::read_to_string(file),
    };
    let text = text.map_err(|error| format!("reading {}: {error}", file.display()))?;
    let first = text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default();
    if first.is_empty() {
        return Err(format!("the first line of {} is empty", file.display()));
    }
    Ok(first.to_owned())
}
