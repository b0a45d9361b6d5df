//! Defaults and budgets that follow from the node's memory and from its network's round trip.

use super::{NodeConfig, Origin};

const MIB: u64 = 1024 * 1024;

/// With this much memory, the caches have their documented defaults. With less they shrink in proportion.
const FULL_CACHES_BYTES: u64 = 2048 * MIB;

/// The round trip for which the timings have their documented defaults.
const DEFAULT_ROUND_TRIP_MS: u64 = 50;

impl NodeConfig {
    pub(super) fn derive_defaults(&mut self) {
        if self.memory_limit_bytes == 0 {
            self.memory_limit_bytes = ottla_host::memory_limit().unwrap_or(FULL_CACHES_BYTES);
        }
        let memory = self.memory_limit_bytes.min(FULL_CACHES_BYTES);
        let round_trip = self.network_round_trip_ms.max(DEFAULT_ROUND_TRIP_MS);
        macro_rules! derive {
            ($($option:ident),* = $derive:expr) => {$(
                if let Some(given) = self.given.get_mut(stringify!($option))
                    && given.origin == Origin::Default
                {
                    self.$option = $derive(self.$option);
                    given.value = self.$option.to_string();
                }
            )*};
        }
        let shrink =
            |bytes: u32| (u64::from(bytes) * memory / FULL_CACHES_BYTES).max(8 * MIB) as u32;
        derive!(hot_tail_bytes, log_cleaner_key_map_bytes, remote_cache_bytes = shrink);
        derive!(max_in_flight_produce_bytes = shrink);
        let directories = 1 + self.extra_data_dirs.len() as u64;
        derive!(journal_bytes = |bytes: u64| (bytes / directories).max(64 * MIB));
        let stretch = |ms: u64| ms * round_trip / DEFAULT_ROUND_TRIP_MS;
        derive!(election_timeout_min_ms, election_timeout_max_ms, session_timeout_ms = stretch);
        // A longer interval alone must not make a node count as silent.
        let min_session_ms = 5 * self.heartbeat_interval_ms;
        derive!(session_timeout_ms = |ms: u64| ms.max(min_session_ms));
    }

    /// The size of the pool for requests, and of that for responses.
    pub(crate) fn pool_bytes(&self) -> usize {
        (self.memory_limit_bytes / 8).min(512 * MIB) as usize
    }

    /// The memory for uploads. One object is built while another is sent.
    pub(crate) fn upload_buffer_bytes(&self) -> u64 {
        (self.memory_limit_bytes / 16).min(1024 * MIB).max(2 * self.remote_object_bytes)
    }

    /// How many batches are decompressed concurrently. Each briefly needs up to 130 MiB.
    pub(crate) fn decompression_jobs(&self, cpus: usize) -> usize {
        cpus.min((self.memory_limit_bytes / (512 * MIB)) as usize).max(2)
    }

    /// The budget for fetch sessions.
    pub(crate) fn fetch_session_bytes(&self) -> u32 {
        (self.memory_limit_bytes.min(FULL_CACHES_BYTES) / 32) as u32
    }

    /// The largest HTTP/2 window of a stream: a thousand blocked producers must fit in the memory.
    pub(crate) fn max_window_bytes(&self) -> u32 {
        (self.memory_limit_bytes.saturating_sub(256 * MIB) / 4096).clamp(MIB / 16, 1024 * MIB)
            as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(options: &str) -> NodeConfig {
        let all = format!("node_id=1 cluster_id=c data_dir=d voters=1=127.0.0.1:7401 {options}");
        let flags = all.split(' ').filter_map(|pair| pair.split_once('='));
        NodeConfig::load(None, &Vec::from_iter(flags.map(|(k, v)| (k.into(), v.into())))).unwrap()
    }

    #[test]
    fn defaults_follow_memory_and_round_trip_but_explicit_options_win() {
        let small = load("memory_limit_bytes=536870912 remote_cache_bytes=100000000");
        assert_eq!((small.hot_tail_bytes, small.remote_cache_bytes), (16 << 20, 100_000_000));
        assert_eq!(
            (&*small.given["hot_tail_bytes"].value, small.pool_bytes()),
            ("16777216", 64 << 20)
        );
        let far = load("network_round_trip_ms=300 election_timeout_min_ms=1000");
        let timeouts =
            [far.election_timeout_min_ms, far.election_timeout_max_ms, far.session_timeout_ms];
        assert_eq!(timeouts, [1000, 1800, 3000]);
    }
}
