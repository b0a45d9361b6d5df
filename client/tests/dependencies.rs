//! An application that depends on this crate must not compile what only a node needs.

use std::process::Command;

/// Crates that only nodes and the CLI need.
const SERVER_ONLY: &[&str] = &[
    "imbl",
    "jsonwebtoken",
    "openraft",
    "ottla-coordinator",
    "ottla-kafka",
    "ottla-metadata",
    "ottla-node",
    "ottla-replication",
    "rcgen",
    "rustix",
    "siphasher",
    "sled",
    "ureq",
    "x509-parser",
];

/// The names of all crates that an application compiles for this one.
fn dependencies(flags: &[&str]) -> Vec<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--offline", "-p", "ottla-client", "-e", "normal"])
        .args(["--prefix", "none"])
        .args(flags)
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).expect("text");
    tree.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn no_dependency_is_server_only() {
    let names = dependencies(&[]);
    assert!(names.iter().any(|name| name == "tonic"), "unexpected output: {names:?}");
    let found: Vec<_> = names.iter().filter(|name| SERVER_ONLY.contains(&name.as_str())).collect();
    assert!(found.is_empty(), "{found:?}: see `cargo tree -p ottla-client -e normal -i NAME`");
}

#[test]
fn the_otlp_exporter_is_optional() {
    let has_exporter = |flags| dependencies(flags).iter().any(|name| name == "opentelemetry-otlp");
    assert!(has_exporter(&[]));
    assert!(!has_exporter(&["--no-default-features"]));
}
