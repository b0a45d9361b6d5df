//! Finds and reads files.

use crate::core::documents::Documents;
use crate::core::plan::collect_errors;
use anyhow::{Context as _, Result, anyhow, ensure};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

/// Above the export of a full registry.
const MAX_FILE_BYTES: u64 = 512 << 20;

/// Reads files, the `*.toml` below directories, and standard input for `-`. Blocks.
///
/// # Errors
/// A file is unreadable or malformed, or a directory has none.
pub fn load(paths: &[PathBuf]) -> Result<Documents> {
    let (mut files, mut seen, mut documents) = (Vec::new(), BTreeSet::new(), Documents::default());
    for path in paths {
        ensure!(
            find(path, &mut seen, &mut files).with_context(|| path.display().to_string())?,
            "{} has no .toml files",
            path.display()
        );
    }
    collect_errors(files.iter().map(|file| match file.to_str() {
        Some("-") => {
            documents.add(Path::new("stdin"), &decode(std::io::stdin()).context("standard input")?)
        }
        _ => documents.add(
            file,
            &read_file(file)?.with_context(|| format!("{} does not exist", file.display()))?,
        ),
    }))?;
    Ok(documents)
}

/// Returns whether the path leads to any file. Skips hidden entries, such as editors' copies and the
/// internals of a mounted ConfigMap.
fn find(path: &Path, seen: &mut BTreeSet<PathBuf>, files: &mut Vec<PathBuf>) -> Result<bool> {
    if !seen.insert(path.canonicalize().unwrap_or_else(|_| path.to_owned())) {
        return Ok(true);
    }
    if !path.is_dir() {
        files.push(path.to_owned());
        return Ok(true);
    }
    let mut has_files = false;
    for name in path.read_dir()?.map(|it| Ok(it?.file_name())).collect::<Result<BTreeSet<_>>>()? {
        let (entry, name) = (path.join(&name), name.to_string_lossy().to_lowercase());
        if !name.starts_with('.') && (name.ends_with(".toml") || entry.is_dir()) {
            has_files |= find(&entry, seen, files)?;
        }
    }
    Ok(has_files)
}

pub(crate) fn read_file(path: &Path) -> Result<Option<String>> {
    match std::fs::File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => file
            .map_err(Into::into)
            .and_then(decode)
            .map(Some)
            .with_context(|| path.display().to_string()),
    }
}

/// Normalizes line endings, so that a checkout on Windows is no change.
fn decode(input: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    ensure!(
        input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 <= MAX_FILE_BYTES,
        "it exceeds {MAX_FILE_BYTES} bytes"
    );
    Ok(ottla_input::decode(bytes).map_err(|it| anyhow!(it))?.replace("\r\n", "\n"))
}
