//! Bugs that the simulation has to find. Each file of `bugs/` is a change of the sources that
//! has an effect only while the bug is switched on. The sources are copied, all bugs go into
//! the copy, and one build of it runs scenarios and seeds with each of them. A build of the
//! whole simulation takes minutes, which is why there is one for all bugs and not one for
//! each, as for mutations.
//!
//! A bug that is too rare in whole clusters is caught by a test of replication or the log, which
//! the bug's file names (`caught by`) and which must fail. If the file names none, a seed or a
//! scenario must fail. With `caught by seeds` a random seed must fail; a mode such as `--queues`
//! may follow.
//!
//! `cargo test --workspace --test mutations simulated -- --ignored --nocapture`; with
//! `MUTATION=05` only the bugs whose names begin so, with `SEEDS=100` at most so many seeds of
//! each.

use super::copied::{Copied, read, root, said};
use super::{Found, Mutation, SCRIPTS, mutations_in};
use ottla_chaos::sim::SCENARIOS;
use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::Path;
use std::process::Command;
use std::thread;

/// Seeds for each bug, at most.
const SEEDS: u64 = 300;

/// After `caught by`: a written scenario is not enough.
const RANDOM_SEEDS: &str = "seeds";

/// Seeds that are run without a bug, and must be good.
const WITHOUT: u64 = 20;

/// The variable that switches a bug on.
pub(super) const VARIABLE: &str = "OTTLA_BUG";

/// The package whose tests a bug's file can name, and their directory.
fn tests_for(bug: &Mutation) -> (&'static str, &'static str) {
    match bug.file.starts_with("crates/commitlog/") {
        true => ("ottla-commitlog", "crates/commitlog/src/log/journal"),
        false => ("ottla-replication", "replication/src/shell_tests"),
    }
}

/// The crate that all others depend on.
const BOTTOM: &str = "proto/src/lib.rs";

/// Code that is added to it.
const SWITCH: &str = "
/// Whether a bug is switched on.
pub fn bug(name: &str) -> bool {
    static ON: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    ON.get_or_init(|| std::env::var(\"OTTLA_BUG\").ok()).as_deref() == Some(name)
}
";

fn bugs() -> Vec<Mutation> {
    mutations_in("chaos-tests/bugs")
}

/// The sources with all bugs in them, by file.
fn with_bugs(bugs: &[Mutation]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for bug in bugs {
        let text = files.entry(bug.file.clone()).or_insert_with(|| read(&root().join(&bug.file)));
        *text = bug.applied_to(text);
    }
    files
}

#[test]
fn every_bug_applies_beside_the_others_and_has_its_switch() {
    let bugs = bugs();
    assert!(!with_bugs(&bugs).is_empty());
    for bug in &bugs {
        let switch = format!("ottla_proto::bug(\"{}\")", bug.name);
        assert!(bug.replace.contains(&switch), "{}: no {switch}", bug.name);
        for catcher in bug.caught_by.iter().filter(|catcher| !catcher.starts_with(RANDOM_SEEDS)) {
            let is_story = root().join(SCRIPTS).join(format!("{catcher}.txt")).is_file();
            assert!(is_story || is_test(bug, catcher), "{}: there is no `{catcher}`", bug.name);
        }
    }
}

fn is_test(bug: &Mutation, name: &str) -> bool {
    let files = std::fs::read_dir(root().join(tests_for(bug).1)).expect("tests");
    let mut texts = files.map(|file| read(&file.expect("a file").path()));
    texts.any(|text| text.contains(&format!("fn {name}(")))
}

#[test]
#[ignore = "builds a copy, and simulates up to hundreds of seeds for each bug: half an hour"]
fn simulated_bugs_are_seen() {
    let only = std::env::var("MUTATION").unwrap_or_default();
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    let bugs = bugs();
    let mut changed = with_bugs(&bugs);
    changed.insert(BOTTOM.to_owned(), read(&root().join(BOTTOM)) + SWITCH);
    let copy = Copied::new("bugs", &changed);
    let mut build = copy.cargo();
    build.args(["build", "--locked", "--profile", "sim", "--package", "ottla-chaos"]);
    let built = said(build);
    let program = copy.dir.join("target/sim/ottla-chaos");
    assert!(built.contains("Finished"), "the copy does not build:\n{built}");
    assert_eq!(first_bad(&program, "", "", WITHOUT), None, "without any bug");
    assert_eq!(first_bad_scenario(&program, ""), None, "without any bug");
    let mut missed = Vec::new();
    for bug in bugs.iter().filter(|bug| bug.name.starts_with(&only)) {
        let catcher = catcher(&copy, &program, bug, seeds);
        eprintln!("{}: {}", bug.name, catcher.as_deref().unwrap_or("NOT CAUGHT"));
        missed.extend(catcher.is_none().then_some(&bug.name));
    }
    assert!(missed.is_empty(), "not noticed by who should, within {seeds} seeds: {missed:?}");
}

/// What catches a bug, if that meets the requirement in its file.
fn catcher(copy: &Copied, program: &Path, bug: &Mutation, seeds: u64) -> Option<String> {
    let mode = bug.caught_by.iter().find_map(|catcher| catcher.strip_prefix(RANDOM_SEEDS));
    let by_seed = || {
        let mode = mode.unwrap_or_default();
        let options = format!("--seed {}{mode}", first_bad(program, &bug.name, mode, seeds)?);
        assert!(!is_bad(program, "", &options), "{options} without any bug");
        Some(options)
    };
    if mode.is_some() {
        return by_seed();
    }
    if bug.caught_by.is_empty() {
        let scenario = first_bad_scenario(program, &bug.name);
        return scenario.map(|name| format!("scenario {name}")).or_else(by_seed);
    }
    let noticed = noticed_by(copy, bug);
    bug.caught_by.iter().all(|test| noticed.contains(test)).then(|| format!("tests {noticed:?}"))
}

/// The first of so many seeds that is bad.
fn first_bad(program: &Path, bug: &str, mode: &str, seeds: u64) -> Option<u64> {
    let seeds: Vec<u64> = (0..seeds).collect();
    bad_of(&seeds, |seed| is_bad(program, bug, &format!("--seed {seed}{mode}"))).next()
}

fn first_bad_scenario(program: &Path, bug: &str) -> Option<&'static str> {
    let names: Vec<&str> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
    bad_of(&names, |name| is_bad(program, bug, &format!("--seed 1 --scenario {name}"))).next()
}

/// Those of these runs that are bad, in their order. As many run at the same time as there are
/// processors, and no more are started than are needed.
fn bad_of<T: Copy + Send + Sync>(
    runs: &[T],
    is_bad: impl Fn(T) -> bool + Sync,
) -> impl Iterator<Item = T> {
    let at_once = thread::available_parallelism().map_or(1, NonZero::get);
    runs.chunks(at_once).flat_map(move |together| {
        let is_bad = &is_bad;
        thread::scope(|scope| {
            let going = together.iter().map(|&run| (run, scope.spawn(move || is_bad(run))));
            let going: Vec<_> = going.collect();
            let ended = going.into_iter().map(|(run, end)| (run, end.join().expect("it runs")));
            ended.filter_map(|(run, is_bad)| is_bad.then_some(run)).collect::<Vec<T>>()
        })
    })
}

fn is_bad(program: &Path, bug: &str, options: &str) -> bool {
    let mut command = Command::new(program);
    let outcome =
        command.arg("sim").args(options.split(' ')).env(VARIABLE, bug).output().expect("it runs");
    !outcome.status.success()
}

/// Scripts and tests that fail with a bug.
fn noticed_by(copy: &Copied, bug: &Mutation) -> Vec<String> {
    let named = bug.caught_by.iter().map(String::as_str).filter(|name| is_test(bug, name));
    let tests: Vec<&str> = ["script_tests"].into_iter().chain(named).collect();
    let mut found = Found::default();
    found.add(&copy.tests_of(tests_for(bug).0, &tests, &bug.name));
    found.catchers.into_keys().collect()
}
