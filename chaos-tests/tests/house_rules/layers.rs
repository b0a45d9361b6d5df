//! In a layered crate, each top-level module uses only the layers before it.

use crate::assert_none;
use crate::imports::imports;
use crate::rules::LAYERS;
use crate::source::Modules;
use crate::workspace::crates;

fn violations(modules: &Modules, layers: &[&str]) -> Vec<String> {
    let layer =
        |path: &[String]| layers.iter().position(|it| path.first().is_some_and(|p| p == it));
    let mut found = Vec::new();
    for (path, module) in &modules.0 {
        if path.len() == 1 && layer(path).is_none() {
            found.push(format!("{}: add `{}` to LAYERS", module.file.display(), path[0]));
        }
    }
    for ((from, to), location) in imports(modules) {
        if layer(&from).zip(layer(&to)).is_some_and(|(from, to)| from < to) {
            found.push(format!("{location}: {} must not use {}", from[0], to[0]));
        }
    }
    found
}

#[test]
fn layers_use_only_earlier_layers() {
    for (folder, layers) in LAYERS {
        let krate = crates().iter().find(|krate| krate.folder == *folder);
        let krate = krate.unwrap_or_else(|| panic!("LAYERS names {folder}, which is not a crate"));
        assert_none(krate.module_trees().flat_map(|modules| violations(modules, layers)));
    }
}

#[test]
fn layer_violations_are_found() {
    let modules = Modules::from_source("mod a { use crate::b::B; } mod b {}");
    assert_none(violations(&modules, &["b", "a"]));
    assert_eq!(violations(&modules, &["a", "b"]), ["lib.rs:1: a must not use b"]);
    assert_eq!(violations(&modules, &["a"]), ["lib.rs: add `b` to LAYERS"]);
}
