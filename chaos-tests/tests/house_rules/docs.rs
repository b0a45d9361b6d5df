//! The documentation names only files, tests and types that exist.

use crate::workspace::{crates, read, root};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Folders of test scripts, and the prefix that the replication page gives their names.
const SCRIPTS: [(&str, &str); 2] =
    [("replication/src/script_tests/scripts", ""), ("metadata/src/controller/scripts", "c/")];

fn scripts() -> Vec<String> {
    let mut names = Vec::new();
    for (folder, prefix) in SCRIPTS {
        for entry in std::fs::read_dir(root().join(folder)).expect("a folder of scripts") {
            let path = entry.expect("a directory entry").path();
            let stem = path.file_stem().expect("a file").to_string_lossy().into_owned();
            names.push(format!("{prefix}{stem}"));
        }
    }
    names
}

/// Returns the text between backticks.
fn quoted(page: &str) -> Vec<&str> {
    page.split('`').skip(1).step_by(2).collect()
}

/// Lists the Rust files of all crates, including tests and examples.
fn rust_files() -> Vec<PathBuf> {
    let mut pending: Vec<_> = crates().iter().map(|krate| root().join(&krate.folder)).collect();
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() && !path.ends_with("target") {
            let entries = std::fs::read_dir(&path).expect("a readable directory");
            pending.extend(entries.map(|entry| entry.expect("a directory entry").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns the names of all functions. Searches the text, to find those inside macros too.
fn functions() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in rust_files() {
        for after in read(file).split("fn ").skip(1) {
            names.extend(after.split(['(', '<']).next().map(str::to_owned));
        }
    }
    names
}

/// Whether a word looks like the name of a function or a script.
fn is_name(word: &str) -> bool {
    let plain =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    match word.strip_prefix("c/") {
        Some(script) => plain(script),
        None => plain(word) && word.contains('_'),
    }
}

#[test]
fn the_replication_page_lists_exactly_the_existing_scripts() {
    let page = read("docs/replication-protocol.md");
    let named: BTreeSet<&str> = quoted(&page).into_iter().collect();
    let scripts = scripts();
    assert!(scripts.len() > SCRIPTS.len(), "no scripts");
    let unlisted: Vec<_> = scripts.iter().filter(|name| !named.contains(name.as_str())).collect();
    assert!(unlisted.is_empty(), "docs/replication-protocol.md does not name {unlisted:?}");
    let mut known = functions();
    known.extend(scripts);
    let unknown: Vec<_> =
        named.iter().filter(|word| is_name(word) && !known.contains(**word)).collect();
    assert!(unknown.is_empty(), "docs/replication-protocol.md names {unknown:?}: no such thing");
}

/// Reads all documentation pages.
pub(crate) fn pages() -> Vec<(PathBuf, String)> {
    let docs = std::fs::read_dir(root().join("docs")).expect("docs");
    let docs = docs.map(|entry| entry.expect("a directory entry").path());
    let docs = docs.filter(|path| path.is_file());
    let top = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "bench/README.md"];
    let pages = docs.chain(top.map(|name| root().join(name)));
    pages.map(|path| (path.clone(), read(path))).collect()
}

#[test]
fn pages_name_files_that_exist() {
    let mut missing = Vec::new();
    for (path, text) in pages() {
        let folder = path.parent().expect("a folder");
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        let links = links.filter(|link| !link.is_empty() && !link.contains("://"));
        let is_source = |word: &&str| {
            let ends = word.ends_with(".rs") || word.ends_with('/');
            ends && crates().iter().any(|krate| Path::new(word).starts_with(&krate.folder))
        };
        let sources =
            quoted(&text).into_iter().filter(is_source).filter(|word| !word.contains('{'));
        let files =
            links.map(|link| folder.join(link)).chain(sources.map(|file| root().join(file)));
        missing.extend(files.filter(|file| !file.exists()));
    }
    assert!(missing.is_empty(), "pages name {missing:?}");
}

/// Each row ends with a type and its file.
#[test]
fn the_glossary_names_existing_types() {
    let page = read("docs/architecture.md");
    let glossary = page.split("## Glossary").nth(1).expect("a glossary");
    let rows = glossary.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    let rows: Vec<_> = rows.take_while(|line| line.starts_with('|')).collect();
    assert!(rows.len() >= 25, "{} terms", rows.len());
    for row in rows {
        let words = quoted(row);
        let [.., name, file] = words[..] else { panic!("expected a type and a file: {row}") };
        let text = std::fs::read_to_string(root().join(file)).unwrap_or_default();
        let is_there = text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|w| w == name);
        assert!(is_there, "{file} has no {name}");
    }
}

#[test]
fn the_changelog_starts_with_the_current_version() {
    let changelog = read("CHANGELOG.md");
    let newest = changelog.lines().find_map(|line| line.strip_prefix("## ")?.split(' ').next());
    assert_eq!(newest, Some(env!("CARGO_PKG_VERSION")));
}
