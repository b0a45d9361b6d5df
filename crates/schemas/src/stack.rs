//! Isolates the parsers, which recurse over untrusted input.

use anyhow::anyhow;
use std::thread::{Builder, scope};

/// Unoptimized, one level of an Avro record takes tens of kilobytes. Unused pages cost no memory.
const STACK_BYTES: usize = 64 * 1024 * 1024;

/// Runs `work` with a stack that fits the depth limits, and turns a panic into an error.
pub(crate) fn isolated<T: Send>(
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    scope(|scope| {
        let thread = Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work)?;
        thread.join().map_err(|_| anyhow!("the schema could not be processed"))?
    })
}
