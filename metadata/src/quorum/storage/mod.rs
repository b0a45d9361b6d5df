//! What openraft needs on disk: its log and vote, snapshots, and the applied image.

pub(crate) mod applied;
mod applied_keys;
pub(crate) mod database;
pub(crate) mod disk_room;
pub(crate) mod files;
mod hint_file;
pub(crate) mod log_files;
pub(crate) mod log_store;
mod log_writer;
pub(crate) mod pin;
pub(crate) mod salvage;
pub(crate) mod segments;
pub(crate) mod snapshot;
pub(crate) mod state_machine;
pub(crate) mod witness;
