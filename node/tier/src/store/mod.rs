//! The interface to an object store, which the simulation replaces.

mod credentials;
mod memory;
mod parts;
mod real;
mod settings;

pub use memory::{Faults, MemoryStore};
pub use real::open_store;
pub use settings::StoreOptions;

use bytes::Bytes;
use futures::future::BoxFuture;
use std::ops::Range;

/// The outcome of a request. An error has the store's message, and may be temporary.
pub(crate) type Response<'a, T> = BoxFuture<'a, Result<T, String>>;

/// Names are relative to the bucket's prefix. A failed write may have been applied.
pub trait Store: Send + Sync + 'static {
    /// Writes an object atomically and durably. It has no timeout.
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()>;

    /// Like [`Self::put`], but keeps an existing object. Not every store does that atomically.
    fn create<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()>;

    /// Returns `None` if the object does not exist, and fewer bytes if it ends within the range.
    /// The bytes come in one buffer for each of `sizes`, and one for the rest.
    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
        sizes: Vec<usize>,
    ) -> Response<'a, Option<Vec<Bytes>>>;

    /// Lists the objects and the directories that are directly in a directory, sorted by name.
    /// The empty name is the prefix itself.
    fn list<'a>(&'a self, dir: &'a str) -> Response<'a, Listing>;

    /// Deletes objects. Missing ones are no error.
    fn delete(&self, names: Vec<String>) -> Response<'_, ()>;

    /// Reads the credentials again, if they come from a file.
    fn reload_credentials(&self) -> Response<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}

#[derive(Debug, Default)]
pub struct Listing {
    pub objects: Vec<String>,
    pub dirs: Vec<String>,
}
