//! Makes a cluster match declaration files, and exports such a file.
//!
//! The pure `core` parses the files, and compares them with the cluster's state. The other modules
//! read that state, and send the resulting requests.

mod core;
mod execute;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod measure;
mod prepare;
mod read;

pub use core::documents::{Documents, SECTIONS, Scope};
pub use core::plan::{Change, Field, Plan};
pub use core::queues::{queue_option_range, queue_options};
pub use execute::execute;
pub use files::load;
pub use measure::{preview_topic, rehearse};
pub use prepare::{Mode, prepare};
pub use read::export;
