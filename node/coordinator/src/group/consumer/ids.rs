//! Names by which a coordinator knows groups and their members.

use std::sync::Arc;

/// A group's name.
pub type GroupId = Arc<str>;

/// The id that a member has chosen for itself.
pub type MemberId = Arc<str>;
