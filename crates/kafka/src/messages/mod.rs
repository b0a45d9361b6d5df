//! The messages, as Kafka's own definitions have them
//! (`clients/src/main/resources/common/message`). Names are Kafka's; versions that are not
//! offered have no fields here. Tagged fields are optional, and most are omitted.

mod api_versions;
mod configs;
mod groups;
mod log;
mod metadata;
mod offsets;
mod quorum;
mod quotas;
mod replicas;
mod security;
mod shares;
mod topics;
mod transactions;

pub use api_versions::*;
pub use configs::*;
pub use groups::*;
pub use log::*;
pub use metadata::*;
pub use offsets::*;
pub use quorum::*;
pub use quotas::*;
pub use replicas::*;
pub use security::*;
pub use shares::*;
pub use topics::*;
pub use transactions::*;

/// Stands for authorized operations that were not asked for.
pub const NO_OPERATIONS: i32 = i32::MIN;
