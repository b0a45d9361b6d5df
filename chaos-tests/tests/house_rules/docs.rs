//! The documentation names only files and types that exist.

use crate::workspace::{crates, read, root};
use std::path::{Path, PathBuf};

/// Returns the text between backticks.
fn quoted(page: &str) -> Vec<&str> {
    page.split('`').skip(1).step_by(2).collect()
}

fn markdown_files(path: PathBuf) -> Vec<PathBuf> {
    if !path.is_dir() {
        return Vec::from_iter(path.extension().is_some_and(|it| it == "md").then_some(path));
    }
    let entries = std::fs::read_dir(path).expect("a directory");
    entries.flat_map(|entry| markdown_files(entry.expect("a directory entry").path())).collect()
}

/// Reads all documentation pages.
pub(crate) fn pages() -> Vec<(PathBuf, String)> {
    let docs = markdown_files(root().join("docs")).into_iter();
    let top = [
        "README.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "bench/README.md",
        "chaos-tests/README.md",
    ];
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
    let page = read("docs/internals/architecture.md");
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
fn the_newest_version_in_the_changelog_is_the_current_one() {
    let changelog = read("CHANGELOG.md");
    let mut headings =
        changelog.lines().filter_map(|line| line.strip_prefix("## ")?.split(' ').next());
    assert_eq!(headings.next(), Some(env!("CARGO_PKG_VERSION")));
}
