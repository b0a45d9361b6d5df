//! As a default member of the workspace, this crate gives `cargo run` the features of
//! `cargo test --workspace`, so that the two share a build. `cargo install` and
//! `cargo build -p ottla` omit them.
