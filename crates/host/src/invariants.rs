//! The switch for assertions that are too slow for production.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static ENABLED: AtomicBool = AtomicBool::new(false);

/// Makes all nodes of this process check their invariants. The simulation calls it.
pub fn enable_invariant_checks() {
    ENABLED.store(true, Relaxed);
}

#[must_use]
pub fn checks_invariants() -> bool {
    ENABLED.load(Relaxed)
}
