//! Rules of the house that the compiler does not know: pure folders stay pure,
//! arrows between crates point one way, and every crate shares lints and licence.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Folders whose code is a function of state and event.
const PURE: [&str; 18] = [
    "crates/access/src",
    "crates/coordinator/src/classic",
    "crates/kafka/src",
    "metadata/src/records",
    "metadata/src/image",
    "metadata/src/controller",
    "metadata/src/health",
    "replication/src/core",
    "replication/src/flow",
    "replication/src/room",
    "crates/commitlog/src/format",
    "crates/commitlog/src/producers",
    "client/src/consumer/group/membership",
    "client/src/producer/pipeline",
    "crates/coordinator/src/groups",
    "crates/coordinator/src/shares",
    "crates/coordinator/src/transactions",
    "node/src/quotas",
];

/// What reaches for a clock, chance, a file, a thread or the network. The traits
/// of `std::io` do not: codecs read and write memory through them.
const IMPURE: [&str; 22] = [
    "tokio",
    "async fn",
    ".await",
    "Instant",
    "SystemTime",
    "std::fs",
    "std::net",
    "std::thread",
    "std::env",
    "std::process",
    "stdin()",
    "stdout()",
    "stderr()",
    "rand::",
    "rand_core",
    "::random()",
    "new_v4",
    "Mutex",
    "RwLock",
    "thread_local!",
    "crate::vfs",
    "openraft",
];

/// Which crate may depend on which. The client uses only the log's batch format (see
/// client/Cargo.toml).
const ARROWS: [(&str, &[&str]); 17] = [
    ("crates/access", &[]),
    ("crates/input", &[]),
    ("proto", &[]),
    ("crates/host", &[]),
    ("crates/grpc", &[]),
    ("crates/trace", &[]),
    ("crates/kafka", &[]),
    ("crates/tls", &["ottla-host", "ottla-input"]),
    ("crates/profiles", &["ottla-input"]),
    ("crates/commitlog", &["ottla-proto"]),
    ("metadata", &["ottla-access", "ottla-commitlog", "ottla-host", "ottla-input", "ottla-proto"]),
    (
        "replication",
        &[
            "ottla-commitlog",
            "ottla-grpc",
            "ottla-host",
            "ottla-metadata",
            "ottla-proto",
            "ottla-trace",
        ],
    ),
    (
        "crates/coordinator",
        &["ottla-commitlog", "ottla-host", "ottla-metadata", "ottla-proto", "ottla-replication"],
    ),
    (
        "node",
        &[
            "ottla-access",
            "ottla-commitlog",
            "ottla-coordinator",
            "ottla-grpc",
            "ottla-host",
            "ottla-input",
            "ottla-kafka",
            "ottla-metadata",
            "ottla-proto",
            "ottla-replication",
            "ottla-tls",
            "ottla-trace",
        ],
    ),
    (
        "client",
        &[
            "ottla-access",
            "ottla-commitlog",
            "ottla-grpc",
            "ottla-host",
            "ottla-input",
            "ottla-profiles",
            "ottla-proto",
            "ottla-tls",
            "ottla-trace",
        ],
    ),
    (
        "crates/cli",
        &[
            "ottla-access",
            "ottla-client",
            "ottla-host",
            "ottla-input",
            "ottla-node",
            "ottla-profiles",
            "ottla-proto",
            "ottla-tls",
        ],
    ),
    (
        "chaos-tests",
        &[
            "ottla-client",
            "ottla-commitlog",
            "ottla-host",
            "ottla-kafka",
            "ottla-metadata",
            "ottla-node",
            "ottla-proto",
            "ottla-replication",
            "ottla-tls",
        ],
    ),
];

/// Arrows that only tests follow.
const TEST_ARROWS: [(&str, &str); 4] = [
    ("client", "ottla-coordinator"),
    ("crates/grpc", "ottla-proto"),
    ("crates/cli", "ottla-commitlog"),
    ("chaos-tests", "ottla-access"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace").to_owned()
}

fn sources(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            sources(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// A line without its comment.
fn code(line: &str) -> &str {
    line.split_once("//").map_or(line, |(code, _)| code)
}

fn impurities(text: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for (number, line) in text.lines().enumerate() {
        // Tests at the end of a file may read their scripts.
        if line.trim() == "#[cfg(test)]" {
            break;
        }
        found.extend(
            IMPURE.iter().filter(|word| code(line).contains(**word)).map(|w| (number + 1, *w)),
        );
    }
    found
}

#[test]
fn pure_folders_are_pure() {
    let mut broken = Vec::new();
    for folder in PURE {
        let mut files = Vec::new();
        sources(&root().join(folder), &mut files);
        assert!(!files.is_empty(), "{folder} has no sources");
        for file in files.iter().filter(|f| !is_test_file(f)) {
            let text = std::fs::read_to_string(file).expect("UTF-8 source");
            for (line, word) in impurities(&text) {
                broken.push(format!("{}:{line}: {word}", file.display()));
            }
        }
    }
    assert!(broken.is_empty(), "impure code in a pure folder:\n{}", broken.join("\n"));
}

/// Modules that exist only under `cfg(test)`, by their name.
fn is_test_file(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "tests")
        || path.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with("tests"))
}

/// The rule itself is tested: it must catch what it is for.
#[test]
fn the_purity_rule_bites() {
    assert_eq!(impurities("let now = Instant::now();"), [(1, "Instant")]);
    assert_eq!(impurities("// not Instant\nuse tokio::sync;"), [(2, "tokio")]);
    assert_eq!(impurities("#[cfg(test)]\nmod tests { use std::fs; }"), []);
}

#[test]
fn arrows_point_one_way() {
    let allowed: BTreeMap<_, _> = ARROWS.into_iter().collect();
    for (folder, allowed) in allowed {
        let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml"))
            .unwrap_or_else(|e| panic!("{folder}: {e}"));
        let mut tests = false;
        for line in text.lines() {
            tests = if line.starts_with('[') { line == "[dev-dependencies]" } else { tests };
            let Some(name) = line.split(['.', ' ', '=']).next() else { continue };
            let is_allowed =
                allowed.contains(&name) || tests && TEST_ARROWS.contains(&(folder, name));
            assert!(
                !name.starts_with("ottla-") || is_allowed,
                "{folder} must not depend on {name}"
            );
        }
    }
}

/// What a crate's modules use of each other: for each, by its path, the modules that it names.
type Imports = BTreeMap<Vec<String>, BTreeSet<Vec<String>>>;

/// The paths of a tree of `use`: `a::{b, c::d}` has two.
fn paths(tree: &str) -> Vec<Vec<String>> {
    let words = |path: &str| -> Vec<String> {
        let words = path.split("::").filter_map(|word| word.split_whitespace().next());
        words.map(str::to_owned).collect()
    };
    let Some((head, rest)) = tree.split_once('{') else { return vec![words(tree)] };
    let inner = rest.rsplit_once('}').map_or(rest, |(inner, _)| inner);
    let (mut parts, mut depth) = (vec![String::new()], 0);
    for c in inner.chars() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match c {
            ',' if depth == 0 => parts.push(String::new()),
            c => parts.last_mut().expect("one at least").push(c),
        }
    }
    let parts = parts.iter().filter(|part| !part.trim().is_empty());
    parts.flat_map(|part| paths(part)).map(|path| [words(head), path].concat()).collect()
}

/// The module of a source file, by its path below `src`.
fn module_of(file: &Path) -> Vec<String> {
    let path = file.with_extension("");
    let mut words: Vec<String> =
        path.components().map(|part| part.as_os_str().to_string_lossy().into_owned()).collect();
    words.pop_if(|last| matches!(&**last, "mod" | "lib" | "main"));
    words
}

/// The module that a path names from within another one; `None`: one of another crate.
fn named(path: &[String], from: &[String], known: &BTreeSet<Vec<String>>) -> Option<Vec<String>> {
    let ups = path.iter().take_while(|word| *word == "super").count();
    let (mut at, rest) = match path.first()?.as_str() {
        "crate" => (Vec::new(), &path[1..]),
        "self" => (from.to_vec(), &path[1..]),
        "super" => (from[..from.len().checked_sub(ups)?].to_vec(), &path[ups..]),
        _ => return None,
    };
    for word in rest {
        at.push(word.clone());
        if !known.contains(&at) {
            at.pop();
            break;
        }
    }
    Some(at)
}

fn imports(src: &Path) -> Imports {
    let mut files = Vec::new();
    sources(src, &mut files);
    files.retain(|file| !is_test_file(file));
    let module = |file: &PathBuf| module_of(file.strip_prefix(src).expect("below it"));
    let known: BTreeSet<_> = files.iter().map(module).collect();
    let mut imports = Imports::new();
    for file in &files {
        let text = std::fs::read_to_string(file).expect("UTF-8 source");
        let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let text: String = text.lines().map(|line| format!("{}\n", code(line))).collect();
        let from = module(file);
        let trees = text.split("use ").skip(1).filter_map(|rest| rest.split(';').next());
        let mut found: Vec<_> = trees.flat_map(paths).collect();
        for root in ["crate::", "super::"] {
            for (at, _) in text.match_indices(root) {
                let end = text[at..].find(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
                found.extend(paths(&text[at..at + end.unwrap_or(0)]));
            }
        }
        let named = found.iter().filter_map(|path| named(path, &from, &known));
        imports.insert(from.clone(), named.collect());
    }
    imports
}

/// Whether one is a folder that the other is in: they may use each other.
fn is_family(one: &[String], other: &[String]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// A circle of modules that use each other, if there is one.
fn circle(imports: &Imports) -> Option<Vec<String>> {
    imports.keys().find_map(|begin| {
        let (mut seen, mut left) = (BTreeMap::new(), vec![begin]);
        while let Some(at) = left.pop() {
            let others = imports[at].iter().filter(|to| !is_family(at, to));
            for next in others.filter(|to| imports.contains_key(*to)) {
                if seen.insert(next, at).is_none() {
                    left.push(next);
                }
            }
        }
        let mut at = *seen.get(begin)?;
        let mut circle = vec![begin.join("::")];
        while at != begin {
            circle.push(at.join("::"));
            at = seen[at];
        }
        circle.reverse();
        Some(circle)
    })
}

#[test]
fn modules_use_each_other_one_way() {
    for (folder, _) in ARROWS {
        let circle = circle(&imports(&root().join(folder).join("src")));
        assert_eq!(circle, None, "modules of {folder} use each other in a circle");
    }
}

/// Modules at the top of a crate, each of which uses only those before it.
const SHELVES: [(&str, &[&str]); 2] = [
    (
        "metadata",
        &[
            "records",
            "image",
            "controller",
            "health",
            "quorum",
            "status",
            "options",
            "error",
            "context",
            "membership",
            "active_controller",
            "broker",
            "startup",
            "metadata",
        ],
    ),
    (
        "replication",
        &[
            "core",
            "flow",
            "room",
            "options",
            "log_config",
            "cluster",
            "budget",
            "local",
            "api",
            "replicas",
        ],
    ),
];

#[test]
fn shelves_use_those_before_them() {
    for (folder, shelves) in SHELVES {
        let at = |module: &[String]| {
            let name = module.first().filter(|name| !name.ends_with("tests"))?;
            let found = shelves.iter().position(|shelf| shelf == name);
            Some(found.unwrap_or_else(|| panic!("{folder} has a module `{name}` without a place")))
        };
        for (from, used) in imports(&root().join(folder).join("src")) {
            for to in used {
                let is_right = at(&to).is_none_or(|to| at(&from).is_none_or(|from| to <= from));
                assert!(is_right, "{folder}: {} must not use {}", from.join("::"), to.join("::"));
            }
        }
    }
}

/// The rule itself is tested: it finds a circle, and none between a folder and what is in it.
#[test]
fn the_rule_of_circles_bites() {
    let module = |path: &str| path.split("::").map(str::to_owned).collect::<Vec<_>>();
    let imports = |pairs: &[(&str, &str)]| {
        let mut imports = Imports::new();
        for (from, to) in pairs {
            imports.entry(module(to)).or_default();
            imports.entry(module(from)).or_default().insert(module(to));
        }
        circle(&imports)
    };
    assert_eq!(imports(&[("a", "b"), ("b", "c")]), None);
    assert_eq!(imports(&[("a", "a::b"), ("a::b", "a")]), None);
    assert!(imports(&[("a", "b"), ("b", "c"), ("c", "a")]).is_some_and(|found| found.len() == 3));
    let tree: Vec<String> =
        paths("super::{self, a::{b, c as d}}").iter().map(|path| path.join("::")).collect();
    assert_eq!(tree, ["super::self", "super::a::b", "super::a::c"]);
}

#[test]
fn every_crate_shares_lints_and_licence() {
    for (folder, _) in ARROWS {
        let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml"))
            .unwrap_or_else(|e| panic!("{folder}: {e}"));
        for line in
            ["[lints]\nworkspace = true", "license.workspace = true", "edition.workspace = true"]
        {
            assert!(text.contains(line), "{folder}/Cargo.toml lacks `{line}`");
        }
    }
    assert!(root().join("LICENSE").is_file());
}

/// Where stories are, and how the page on replication calls them.
const STORIES: [(&str, &str); 2] =
    [("replication/src/script_tests/scripts", ""), ("metadata/src/controller/scripts", "c/")];

fn stories() -> Vec<String> {
    let mut names = Vec::new();
    for (folder, prefix) in STORIES {
        for entry in std::fs::read_dir(root().join(folder)).expect("a folder of stories") {
            let path = entry.expect("a directory entry").path();
            let stem = path.file_stem().expect("a file").to_string_lossy().into_owned();
            names.push(format!("{prefix}{stem}"));
        }
    }
    names
}

/// What a page has between backticks.
fn quoted(page: &str) -> Vec<&str> {
    page.split('`').skip(1).step_by(2).collect()
}

/// The functions of all crates, tests included.
fn functions() -> BTreeSet<String> {
    let mut files = Vec::new();
    for (folder, _) in ARROWS {
        sources(&root().join(folder), &mut files);
    }
    let mut names = BTreeSet::new();
    for file in files {
        let text = std::fs::read_to_string(&file).expect("UTF-8 source");
        for after in text.split("fn ").skip(1) {
            names.extend(after.split(['(', '<']).next().map(str::to_owned));
        }
    }
    names
}

/// A name as functions and stories have them: of several words, or a story of the
/// controller.
fn is_name(word: &str) -> bool {
    let plain =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    match word.strip_prefix("c/") {
        Some(story) => plain(story),
        None => plain(word) && word.contains('_'),
    }
}

#[test]
fn every_story_is_told_where_the_argument_is_and_exists() {
    let page = std::fs::read_to_string(root().join("docs/replication-protocol.md")).expect("docs");
    let named: BTreeSet<&str> = quoted(&page).into_iter().collect();
    let stories = stories();
    assert!(stories.len() > STORIES.len(), "no stories");
    let untold: Vec<_> = stories.iter().filter(|name| !named.contains(name.as_str())).collect();
    assert!(untold.is_empty(), "docs/replication-protocol.md does not name {untold:?}");
    let mut known = functions();
    known.extend(stories);
    let made_up: Vec<_> =
        named.iter().filter(|word| is_name(word) && !known.contains(**word)).collect();
    assert!(made_up.is_empty(), "docs/replication-protocol.md names {made_up:?}: no such thing");
}

/// What a page says that its claims are shown by: words of commands, without options.
fn shown_by(page: &str) -> Vec<&str> {
    let paragraphs = page.split("\n\n").filter_map(|text| Some(text.split_once("Shown by")?.1));
    let tables = page.lines().filter(|line| line.starts_with('|') && line.contains("cargo test"));
    let quoted = paragraphs.chain(tables).flat_map(quoted);
    quoted.filter_map(|command| command.split_whitespace().last()).collect()
}

#[test]
fn what_the_client_guide_is_shown_by_exists() {
    let page = std::fs::read_to_string(root().join("docs/client-guide.md")).expect("docs");
    let mut files = Vec::new();
    ARROWS.iter().for_each(|(folder, _)| sources(&root().join(folder), &mut files));
    let mut known: Vec<String> = functions().into_iter().collect();
    known.extend(files.iter().map(|path| path.to_string_lossy().into_owned()));
    known.extend(
        ARROWS.iter().map(|(folder, _)| format!("ottla-{}", folder.trim_start_matches("crates/"))),
    );
    let python = root().join("examples/python/run_in_ci.py");
    known.push(std::fs::read_to_string(&python).expect("the examples' own test"));
    known.push(python.to_string_lossy().into_owned());
    assert_eq!(shown_by("True. Shown by `cargo test -p x a_b`,\n`c`.\n\n`d`"), ["a_b", "c"]);
    let named = shown_by(&page);
    assert!(named.len() > 30, "{named:?}");
    let made_up: Vec<_> =
        named.iter().filter(|name| !known.iter().any(|known| known.contains(**name))).collect();
    assert!(made_up.is_empty(), "docs/client-guide.md names {made_up:?}: no such thing");
}

/// The pages for people: those of `docs`, and those at the top.
fn pages() -> Vec<(PathBuf, String)> {
    let docs = std::fs::read_dir(root().join("docs")).expect("docs");
    let docs = docs.map(|entry| entry.expect("a directory entry").path());
    let top = ["README.md", "CONTRIBUTING.md", "bench/README.md"].map(|name| root().join(name));
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).expect("a page");
        (path, text)
    };
    docs.chain(top).map(read).collect()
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
            ends && ARROWS.iter().any(|(name, _)| word.starts_with(&format!("{name}/")))
        };
        let sources =
            quoted(&text).into_iter().filter(is_source).filter(|word| !word.contains('{'));
        let files =
            links.map(|link| folder.join(link)).chain(sources.map(|file| root().join(file)));
        missing.extend(files.filter(|file| !file.exists()));
    }
    assert!(missing.is_empty(), "pages name {missing:?}");
}

/// Each row has a type, and the file that it is in.
#[test]
fn the_glossary_names_what_there_is() {
    let page = std::fs::read_to_string(root().join("docs/architecture.md")).expect("docs");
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
