//! Pure code uses no clock, randomness, file, thread or network.

use crate::assert_none;
use crate::rules::{IMPURE, PURE};
use crate::source::{Module, Modules};
use crate::workspace::{crates, root};

fn impurities(module: &Module) -> Vec<String> {
    let mut found = Vec::new();
    for name in IMPURE {
        let segments: Vec<_> = name.split("::").collect();
        let matches = |window: &[String]| {
            window.iter().zip(&segments).all(|(found, wanted)| *wanted == "*" || found == wanted)
        };
        for reference in &module.references {
            if reference.path.windows(segments.len()).any(matches) {
                found.push(format!("{}:{}: {name}", module.file.display(), reference.line));
            }
        }
    }
    found
}

#[test]
fn pure_folders_are_pure() {
    let trees = crates().iter().flat_map(|krate| krate.module_trees());
    let modules: Vec<_> = trees.flat_map(|modules| modules.0.values()).collect();
    assert_none(PURE.iter().flat_map(|folder| {
        let path = root().join(folder);
        let pure: Vec<_> = modules.iter().filter(|it| it.file.starts_with(&path)).collect();
        assert!(!pure.is_empty(), "PURE names {folder}, which has no modules");
        pure.into_iter().flat_map(|module| impurities(module))
    }));
}

fn check(source: &str) -> Vec<String> {
    Modules::from_source(source).0.values().flat_map(impurities).collect()
}

#[test]
fn impure_code_is_found() {
    for (source, name) in [
        ("#[cfg(test)] mod tests; fn f() { Instant::now(); }", "Instant"),
        ("impl A { #[cfg(test)] fn f() {} fn g() { rand::rng(); } }", "rand"),
        ("fn f() { #[cfg(test)] g(); std::env::args(); }", "std::env"),
        ("struct A { #[cfg(test)] a: u8, b: Mutex<u8> }", "Mutex"),
        ("#[cfg(not(test))] use std::{fmt, fs as files};", "std::fs"),
        ("#[cfg(any(test, feature = \"a\"))] mod a { use tokio::*; }", "tokio"),
        ("fn f() { format!(\"http://{:?}\", std::process::id()); }", "std::process"),
        ("fn f(random: u64) { TopicId::random(); }", "*::random"),
        ("trait A { async fn f(); }", "async"),
    ] {
        assert_eq!(check(source), [format!("lib.rs:1: {name}")], "{source}");
    }
}

#[test]
fn tests_comments_and_strings_may_be_impure() {
    assert_none(check(
        "/// Not an Instant.
        fn f() -> &'static str { #[cfg(test)] std::env::args(); \"tokio\" }
        #[cfg(all(test, unix))] use std::fs;
        #[cfg(test)] mod tests { use std::thread; }",
    ));
}
