//! Rules that the compiler does not check: pure code stays pure, dependencies between crates and
//! modules point one way, and the documentation matches the code. `rules.rs` has the tables.

mod cycles;
mod dependencies;
mod docs;
mod imports;
mod layers;
mod links;
mod purity;
mod rules;
mod source;
mod workspace;

/// Fails with one violation per line.
#[track_caller]
fn assert_none(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<_> = violations.into_iter().collect();
    assert!(violations.is_empty(), "house rules are violated:\n{}", violations.join("\n"));
}
