//! Tiered storage: old records move to an object store, which alone can restore a lost cluster.
//!
//! A partition's leader uploads immutable objects and a manifest that lists them, and then commits
//! the manifest's name through the controller. Only committed objects count, and replicas delete
//! local records only below what is committed. The active controller's node stores a catalog of the
//! metadata, and removes the objects that no partition names. `docs/internals/formats.md` has the layout.
//!
//! Not its job: deleting local segments (`ottla_replication`), and authorization.

mod background;
mod bucket;
mod cache;
mod catalog;
mod core;
mod damage;
mod flush;
mod limits;
mod owner;
mod positions;
mod prefix;
mod progress;
mod reader;
mod recovery_point;
mod restore;
mod schedule;
mod store;
mod sweep;
#[cfg(test)]
mod tests;
mod tier;
mod upload;
mod verify;

pub use bucket::{Bucket, BucketOptions, Traffic};
pub use catalog::newest_catalog;
pub use reader::Reader;
pub use recovery_point::RecoveryPoint;
pub use restore::Restore;
pub use store::{Faults, MemoryStore, Store, StoreOptions, open_store};
pub use tier::Tier;

type Result<T> = std::result::Result<T, ottla_proto::ApiError>;
