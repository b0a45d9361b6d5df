//! Mutation tests of the replication protocol: each check that the protocol needs is taken
//! away, one at a time, and tests must fail. Each file of `mutations/` names one: the text
//! that goes, the text that replaces it, and which tests have to fail.
//!
//! `cargo test` only checks that each mutation still applies: its text must be in the sources
//! exactly once. Applying them builds and runs the cores' tests once for each:
//!
//! `cargo test --workspace --test mutations -- --ignored --nocapture`. Only the tests that a file
//! names are run. `MUTATION=05` selects mutations by prefix, and runs the tests that any file names,
//! to show which ones catch them.
//!
//! Mutations are made in a copy of the sources, not by a switch in the cores. A switch would
//! put every check beside its absence (`position >= start || checks.off(..)`), in the code
//! that people read to understand the protocol. It could also only take away what was
//! foreseen: a leader that keeps state of an earlier leadership is not a condition, but five
//! lines that are missing.
//!
//! A file names only tests that do not depend on luck. The random walk (`walk`) is named where
//! it has failed in every trial.

mod copied;
mod simulated;

use copied::{Copied, read, root, said};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

/// The first mutations are the checks of Kafka's TLA+ specification.
const NUMBERED: usize = 10;

/// Scripts of the replica, and of the controller.
const SCRIPTS: &str = "replication/src/script_tests/scripts";
const STORIES: &str = "metadata/src/controller/scripts";

struct Mutation {
    name: String,
    file: String,
    find: String,
    replace: String,
    /// Names of scripts, those of the controller with `c/`; `walk`; `model`; `unit/CRATE/TEST` for a
    /// test in the mutated crate; for `bugs/` also tests in `shell_tests`.
    caught_by: BTreeSet<String>,
}

/// Returns the package and the name of a `unit/` catcher.
fn unit_test(catcher: &str) -> Option<(&str, &str)> {
    catcher.strip_prefix("unit/")?.split_once('/')
}

/// Whether a source file in `path` contains `text`.
fn contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| contains(&entry.expect("entry").path(), text)),
        Err(_) => path.extension().is_some_and(|it| it == "rs") && read(path).contains(text),
    }
}

fn mutations() -> Vec<Mutation> {
    mutations_in("chaos-tests/mutations")
}

fn mutations_in(folder: &str) -> Vec<Mutation> {
    let mut paths: Vec<PathBuf> = fs::read_dir(root().join(folder))
        .expect("mutations")
        .map(|entry| entry.expect("entry").path())
        .collect();
    paths.sort();
    paths.iter().map(|path| Mutation::read(path)).collect()
}

impl Mutation {
    /// The format: a comment, `file PATH`, the two texts between `<<<<`, `====` and `>>>>`,
    /// and `caught by` lines.
    fn read(path: &Path) -> Self {
        let text = read(path);
        let parse = || {
            let (head, rest) = text.split_once("\n<<<<\n")?;
            let (find, rest) = rest.split_once("\n====\n")?;
            let (replace, tail) = rest.split_once("\n>>>>\n")?;
            let comment = head.starts_with("# ");
            let file = head.lines().last()?.strip_prefix("file ")?.to_owned();
            let caught_by: Option<BTreeSet<String>> = tail
                .lines()
                .map(|line| line.strip_prefix("caught by ").map(str::to_owned))
                .collect();
            let name = path.file_stem()?.to_string_lossy().into_owned();
            let (find, replace) = (find.to_owned(), replace.to_owned());
            comment.then_some(Self { name, file, find, replace, caught_by: caught_by? })
        };
        parse().unwrap_or_else(|| panic!("{} is not a mutation", path.display()))
    }

    fn applied_to(&self, text: &str) -> String {
        let (name, file) = (&self.name, &self.file);
        let times = text.matches(&self.find).count();
        assert_eq!(times, 1, "{name}: what it takes away is not once in {file}");
        text.replacen(&self.find, &self.replace, 1)
    }
}

/// A check that was rewritten needs its mutation rewritten too. Otherwise it would only seem
/// to be tested.
#[test]
fn every_mutation_applies_and_names_who_catches_it() {
    let mutations = mutations();
    for mutation in &mutations {
        let text = read(&root().join(&mutation.file));
        assert_ne!(mutation.applied_to(&text), text, "{} changes nothing", mutation.name);
        assert!(!mutation.caught_by.is_empty(), "{} is caught by nobody", mutation.name);
        for catcher in &mutation.caught_by {
            let story = match catcher.strip_prefix("c/") {
                Some(story) => root().join(STORIES).join(format!("{story}.txt")),
                None => root().join(SCRIPTS).join(format!("{catcher}.txt")),
            };
            let is_unit = unit_test(catcher).is_some_and(|(_, test)| {
                let (package, _) = mutation.file.split_once("/src/").expect("a source file");
                contains(&root().join(package).join("src"), &format!("fn {test}("))
            });
            let known = is_unit || catcher == "walk" || catcher == "model" || story.is_file();
            assert!(known, "{}: there is no `{catcher}`", mutation.name);
        }
    }
    for number in 1..=NUMBERED {
        let of = |mutation: &&Mutation| mutation.name.starts_with(&format!("{number:02}-"));
        assert!(mutations.iter().any(|m| of(&m)), "nothing takes away check {number}");
    }
}

#[test]
#[ignore = "builds and tests the cores once for each mutation: about half an hour"]
fn every_removed_check_is_noticed() {
    let copy = Copied::new("mutations", &BTreeMap::new());
    let only = std::env::var("MUTATION").unwrap_or_default();
    let mutations = mutations();
    let all: BTreeSet<_> = mutations.iter().flat_map(|it| it.caught_by.clone()).collect();
    let untouched = copy.test(&all);
    assert!(untouched.catchers.is_empty(), "without any mutation: {:?}", untouched.catchers);
    let mut missed = String::new();
    for mutation in mutations.iter().filter(|m| m.name.starts_with(&only)) {
        let text = read(&root().join(&mutation.file));
        copy.write(&mutation.file, &mutation.applied_to(&text));
        let found = copy.test(if only.is_empty() { &mutation.caught_by } else { &all });
        copy.write(&mutation.file, &text);
        eprintln!("{}: {}", mutation.name, found.told());
        let silent: Vec<_> =
            mutation.caught_by.iter().filter(|c| !found.catchers.contains_key(*c)).collect();
        if !silent.is_empty() {
            writeln!(missed, "{} is not noticed by {silent:?}", mutation.name).expect("a string");
        }
    }
    assert!(missed.is_empty(), "\n{missed}");
}

impl Copied {
    /// Runs the tests that contain these catchers.
    fn test(&self, catchers: &BTreeSet<String>) -> Found {
        let mut filters: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        let mut found = Found::default();
        for catcher in catchers {
            if let Some((package, test)) = unit_test(catcher) {
                if self.tests_of(package, &[test], "").contains(&format!("{test} ... FAILED")) {
                    found.catchers.insert(catcher.clone(), String::new());
                }
                continue;
            }
            let (package, filter) = match (catcher.as_str(), catcher.strip_prefix("c/")) {
                (_, Some(script)) => ("ottla-metadata", format!("controller::tests::{script}")),
                ("model", _) => ("ottla-replication", "model_tests::exhaustive".to_owned()),
                ("walk", _) => ("ottla-replication", "model_tests::three_replicas".to_owned()),
                _ => ("ottla-replication", "script_tests".to_owned()),
            };
            filters.entry(package).or_default().push(filter);
        }
        for (package, filters) in filters {
            let filters: Vec<&str> = filters.iter().map(String::as_str).collect();
            found.add(&self.tests_of(package, &filters, ""));
        }
        found
    }

    /// Runs tests with a bug switched on, if the copy has any.
    fn tests_of(&self, package: &str, tests: &[&str], bug: &str) -> String {
        let mut command = self.cargo();
        command
            .args(["test", "--locked", "--lib", "--package", package, "--"])
            .args(tests)
            .env(simulated::VARIABLE, bug)
            // It is enough that the test fails; its history is not read.
            .env("PROPTEST_MAX_SHRINK_ITERS", "0");
        let text = said(command);
        assert!(text.contains("test result: "), "{package} does not build:\n{text}");
        text
    }
}

/// The tests that failed, and what the model checker printed.
#[derive(Default)]
struct Found {
    catchers: BTreeMap<String, String>,
}

impl Found {
    fn add(&mut self, text: &str) {
        for line in text.lines() {
            let failed = line.strip_prefix("test ").and_then(|l| l.strip_suffix(" ... FAILED"));
            if let Some(test) = failed {
                self.add_test(test);
            } else if let Some((rule, events)) = line.split_once(" is broken after ") {
                let events = events.split(' ').next().unwrap_or_default();
                self.add_length(rule, events);
            } else if let Some((script, what)) = line.split_once(": ")
                && (what.starts_with("line ") || what == "it panics")
                && root().join(SCRIPTS).join(format!("{script}.txt")).is_file()
            {
                self.catchers.insert(script.to_owned(), String::new());
            }
        }
    }

    fn add_test(&mut self, test: &str) {
        let short = test.rsplit("::").next().unwrap_or(test);
        let who = match test {
            _ if test.starts_with("model_tests::exhaustive") => "model".to_owned(),
            _ if test.starts_with("model_tests") => "walk".to_owned(),
            _ if test.starts_with("script_tests") => return, // scripts are named one by one
            _ if test.starts_with("shell_tests") || test.starts_with("log::journal") => {
                short.to_owned()
            }
            _ => format!("c/{short}"),
        };
        self.catchers.entry(who).or_default();
    }

    /// Keeps the shortest history.
    fn add_length(&mut self, rule: &str, events: &str) {
        let length = |text: &str| text.split(' ').next().and_then(|n| n.parse::<usize>().ok());
        let known = self.catchers.entry("model".to_owned()).or_default();
        if length(known).is_none_or(|known| length(events).is_some_and(|new| new < known)) {
            *known = format!("{events} events: {rule}");
        }
    }

    fn told(&self) -> String {
        let one = |(who, what): (&String, &String)| match what.as_str() {
            "" => who.clone(),
            what => format!("{who} ({what})"),
        };
        self.catchers.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}
