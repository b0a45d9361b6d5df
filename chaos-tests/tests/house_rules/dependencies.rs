//! Crates depend only on what the tables allow, and share the workspace's lints and licence.

use crate::assert_none;
use crate::rules::{DEPENDENCIES, DEV_DEPENDENCIES, FOLDERS, FORBIDDEN_DEPENDENCIES, Table};
use crate::workspace::{Crate, Dependency, cargo, crates, read, root};
use std::collections::BTreeSet;

fn row(table: Table, krate: &Crate) -> Option<&'static [&'static str]> {
    table.iter().find(|(folder, _)| *folder == krate.folder).map(|(_, names)| *names)
}

fn violations(krate: &Crate) -> Vec<String> {
    let Some(allowed) = row(DEPENDENCIES, krate) else {
        return vec![format!("add {} to DEPENDENCIES", krate.folder)];
    };
    let allowed_in_tests = row(DEV_DEPENDENCIES, krate).unwrap_or_default();
    let forbidden = row(FORBIDDEN_DEPENDENCIES, krate).unwrap_or_default();
    let is_allowed = |Dependency { name, kind }: &Dependency| {
        let is_dev = kind.as_deref() == Some("dev");
        let matches = |pattern: &&str| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        if crates().iter().any(|member| member.name == *name) {
            let name = name.trim_start_matches("ottla-");
            allowed.contains(&name) || is_dev && allowed_in_tests.contains(&name)
        } else {
            is_dev || !forbidden.iter().any(matches)
        }
    };
    let rejected = krate.dependencies.iter().filter(|dependency| !is_allowed(dependency));
    rejected.map(|it| format!("{} must not depend on {}", krate.folder, it.name)).collect()
}

#[test]
fn crates_have_only_allowed_dependencies() {
    assert_none(crates().iter().flat_map(violations));
}

fn upward_dependencies(krate: &Crate) -> Vec<String> {
    let rank = |Crate { folder, .. }: &Crate| {
        let rank = FOLDERS.iter().position(|top| folder.split('/').next() == Some(top));
        rank.unwrap_or_else(|| panic!("add the top-level folder of {folder} to FOLDERS"))
    };
    let is_used = |other: &&Crate| krate.dependencies.iter().any(|it| it.name == other.name);
    let above = crates().iter().filter(is_used).filter(|other| rank(other) > rank(krate));
    above.map(|other| format!("{} must not depend on {}", krate.folder, other.folder)).collect()
}

#[test]
fn dependencies_between_folders_run_one_way() {
    assert_none(crates().iter().flat_map(upward_dependencies));

    let dependencies = vec![Dependency { name: "ottla-broker".into(), kind: Some("dev".into()) }];
    let library = Crate { folder: "crates/input".into(), dependencies, ..Crate::default() };
    assert_eq!(upward_dependencies(&library), ["crates/input must not depend on node/broker"]);
}

#[test]
fn tables_name_existing_crates() {
    let rows = [DEPENDENCIES, DEV_DEPENDENCIES, FORBIDDEN_DEPENDENCIES].concat();
    let stale = rows.iter().filter(|(folder, _)| crates().iter().all(|it| it.folder != *folder));
    assert_none(stale.map(|(folder, _)| format!("{folder} is not a crate")));
}

#[test]
fn dependency_violations_are_found() {
    let count = |folder: &str, name: &str, kind: Option<&str>| {
        let dependencies = vec![Dependency { name: name.into(), kind: kind.map(Into::into) }];
        violations(&Crate { folder: folder.into(), dependencies, ..Crate::default() }).len()
    };
    assert_eq!(count("client", "ottla-proto", None), 0);
    assert_eq!(count("client", "ottla-node", Some("dev")), 1);
    assert_eq!(count("client", "ottla-coordinator", Some("dev")), 0);
    assert_eq!(count("client", "ottla-coordinator", Some("build")), 1);
    assert_eq!(count("crates/access", "tonic-types", None), 1);
    assert_eq!(count("crates/access", "tonic-types", Some("dev")), 0);
    assert_eq!(count("crates/unlisted", "bytes", None), 1);
}

#[test]
fn every_crate_shares_lints_and_licence() {
    for krate in crates() {
        let manifest: toml::Table = toml::from_str(&read(&krate.manifest_path)).expect("TOML");
        let package = &manifest["package"];
        for (key, value) in [
            ("lints", manifest.get("lints")),
            ("version", package.get("version")),
            ("license", package.get("license")),
            ("edition", package.get("edition")),
        ] {
            let is_inherited = value.and_then(|value| value.get("workspace")?.as_bool());
            assert_eq!(is_inherited, Some(true), "{} lacks `{key}.workspace`", krate.folder);
        }
    }
    assert!(root().join("LICENSE").is_file());
}

#[test]
fn cargo_run_and_cargo_test_enable_the_same_features() {
    let packages = |selection: &str| -> BTreeSet<String> {
        let tree = cargo(&["tree", selection, "--prefix=none", "--format={p} [{f}]"]);
        tree.lines().map(|line| line.replace(" (*)", "")).collect()
    };
    let (run, test) = (packages("--edges=no-dev"), packages("--workspace"));
    assert!(run.len() > 100, "{run:?}");
    assert_none(
        run.difference(&test).map(|it| {
            format!("tests enable more features of {it}: add them to chaos-tests/features")
        }),
    );
}

#[test]
fn shipped_binaries_cannot_pause_the_clock() {
    let has_test_util = |selection| {
        cargo(&["tree", selection, "--edges=no-dev", "--format={f}"]).contains("test-util")
    };
    assert!(has_test_util("--workspace") && !has_test_util("--package=ottla"));
}
