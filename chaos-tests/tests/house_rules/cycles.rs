//! Sibling modules do not depend on each other in a cycle. A module includes its descendants, so
//! `a::x → b → a::y` is a cycle of `a` and `b`. A module and its ancestors may use each other.

use crate::assert_none;
use crate::imports::imports;
use crate::rules::CYCLE_EXCEPTIONS;
use crate::source::Modules;
use crate::workspace::crates;
use petgraph::algo::tarjan_scc;
use petgraph::graph::DiGraph;
use std::collections::BTreeMap;

/// Pairs of a module and a sibling that it uses, each with the location of one such use.
type Edges = BTreeMap<(String, String), String>;

fn edges(modules: &Modules) -> Edges {
    let mut edges = BTreeMap::new();
    for ((from, to), location) in imports(modules) {
        if let Some(depth) = from.iter().zip(&to).position(|(from, to)| from != to) {
            edges.entry((from[..=depth].join("::"), to[..=depth].join("::"))).or_insert(location);
        }
    }
    edges
}

/// Describes each set of siblings that depend on each other, with the uses that connect them.
fn cycles(edges: &Edges) -> Vec<String> {
    let (mut graph, mut nodes) = (DiGraph::<&str, ()>::new(), BTreeMap::new());
    for (from, to) in edges.keys() {
        let [from, to] =
            [from, to].map(|name| *nodes.entry(name).or_insert_with(|| graph.add_node(name)));
        graph.add_edge(from, to, ());
    }
    let components = tarjan_scc(&graph).into_iter().filter(|component| component.len() > 1);
    components
        .map(|component| {
            let mut names: Vec<_> = component.iter().map(|node| graph[*node]).collect();
            names.sort_unstable();
            let mut text = format!("cycle of {}", names.join(", "));
            for ((from, to), location) in edges {
                if names.contains(&from.as_str()) && names.contains(&to.as_str()) {
                    text += &format!("\n  {location}: {from} uses {to}");
                }
            }
            text
        })
        .collect()
}

#[test]
fn modules_have_no_cycles() {
    let (mut violations, mut unused) = (Vec::new(), CYCLE_EXCEPTIONS.to_vec());
    for krate in crates() {
        for mut edges in krate.module_trees().map(edges) {
            unused.retain(|&(folder, from, to)| {
                folder != krate.folder || edges.remove(&(from.into(), to.into())).is_none()
            });
            violations.extend(cycles(&edges));
        }
    }
    violations.extend(unused.iter().map(|it| format!("remove {it:?} from CYCLE_EXCEPTIONS")));
    assert_none(violations);
}

#[test]
fn cycles_are_found() {
    for source in [
        "mod a { use crate::b::B; } mod b { fn f() { super::a::g() } }",
        // Through a child, and back to its parent or to another child.
        "mod a { mod x { use crate::b::B; } } mod b { use crate::a::A; }",
        "mod a { mod x { use crate::b::B; } mod y {} } mod b { use crate::{a::{y::Y}}; }",
        // Through re-exports of the parent.
        "pub use a::A; use b::B as C; mod a { use super::C; } mod b { use crate::A; }",
        "pub use a::*; mod a { struct A(crate::b::B); } mod b { use super::*; struct B(A); }",
        // In a macro, and after test code.
        "mod a { fn f() { vec![crate::b::B]; } } mod b { #[cfg(test)] mod tests; use crate::a; }",
    ] {
        let found = cycles(&edges(&Modules::from_source(source)));
        assert!(found.len() == 1 && found[0].starts_with("cycle of a, b\n"), "{source}: {found:?}");
    }
}

#[test]
fn parents_tests_and_other_crates_cause_no_cycles() {
    for source in [
        "mod a { use x::X; struct A; mod x { use super::A; } }",
        "mod a { use crate::b::B; } mod b { #[cfg(test)] use crate::a::A; }",
        "mod a { use crate::b::B; } mod b { use a::A; }",
        "use a::*; use b::*; mod a { use super::*; struct A(String); } mod b { use super::*; }",
    ] {
        assert_none(cycles(&edges(&Modules::from_source(source))));
    }
}
