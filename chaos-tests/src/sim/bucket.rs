//! Tiered storage in a run: tiny objects, and a store that fails.

use ottla_tier::{Faults, MemoryStore};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::Arc;
use std::time::Duration;

pub(super) const NODE_OPTIONS: [(&str, &str); 4] = [
    ("remote_storage_url", "s3://simulated"),
    ("remote_object_bytes", "2048"),
    ("remote_upload_interval_ms", "600"),
    ("remote_delete_delay_ms", "2000"),
];

pub(super) struct Bucket {
    pub(super) store: Arc<MemoryStore>,
    rng: Mutex<StdRng>,
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        Self { store: Arc::default(), rng: Mutex::new(StdRng::seed_from_u64(!seed.rotate_left(4))) }
    }

    /// Draws the store's behavior during the next window.
    pub(super) fn draw_faults(&self) {
        let mut rng = self.rng.lock();
        let delay = Duration::from_millis(rng.random_range(0..30));
        let faults = match rng.random_range(0..8) {
            0 => Faults { delay, reject_every: 1, lose_every: 0 },
            1 => Faults { delay, reject_every: rng.random_range(2..9), lose_every: 0 },
            2 => Faults { delay, reject_every: 0, lose_every: rng.random_range(1..9) },
            3 => Faults { delay: 100 * delay, ..Faults::default() },
            _ => Faults { delay, ..Faults::default() },
        };
        super::trace::told(&format!("the store: {faults:?}"));
        self.store.set_faults(faults);
        let mut objects = self.store.objects();
        // Before the first catalog, nothing else shows whose prefix it is.
        if rng.random_ratio(1, 4) && objects.keys().any(|name| name.starts_with("catalogs/")) {
            super::trace::told("the store loses the `owner` object");
            objects.remove("owner");
        }
    }

    pub(super) fn heal(&self) {
        self.store.set_faults(Faults::default());
    }
}
