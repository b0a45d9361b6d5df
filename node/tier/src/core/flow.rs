//! How much is uploaded at once, and how far downloads are ahead of a reader.

use ottla_proto::{Offset, PartitionId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The slowest link on which every upload completes.
const MIN_BYTES_PER_SECOND: u64 = 20_000;

const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The slowest link transfers this within the timeout.
const MIN_WINDOW_BYTES: u64 = 1 << 20;

/// A faster upload grows the window, and a slower one shrinks it.
const UPLOAD_TARGET: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(16);

/// The half-life of what a reader has consumed.
const READ_HALF_LIFE_MS: u64 = 1_000;

/// About 1 MB.
const MAX_READ_POSITIONS: usize = 16_384;

/// The bytes of uploads that may be in flight. Uploads share one link, so without this limit they
/// can all time out together, forever.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) limit: u64,
    in_flight: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { limit: MIN_WINDOW_BYTES, in_flight: 0 }
    }
}

/// The timeout of an upload that has `excess` bytes outside the window.
pub(crate) fn upload_timeout(excess: u64) -> Duration {
    UPLOAD_TIMEOUT + Duration::from_secs(excess / MIN_BYTES_PER_SECOND)
}

impl Window {
    /// Returns the timeout of an upload that may start. One that exceeds the window runs alone.
    pub(crate) fn admit(&mut self, bytes: u64) -> Option<Duration> {
        (self.in_flight == 0 || self.in_flight + bytes <= self.limit).then(|| {
            self.in_flight += bytes;
            upload_timeout(bytes.saturating_sub(self.limit))
        })
    }

    pub(crate) fn finish(&mut self, bytes: u64, took: Duration, is_stored: bool) {
        if took >= UPLOAD_TARGET.end {
            self.limit = MIN_WINDOW_BYTES.max(if is_stored { self.limit / 2 } else { 0 });
        } else if is_stored && took < UPLOAD_TARGET.start && 2 * self.in_flight >= self.limit {
            self.limit += bytes;
        }
        self.in_flight -= bytes;
    }
}

/// What sequential readers have consumed recently, by the end of their current block.
#[derive(Default)]
pub(crate) struct ReadRates(BTreeMap<(PartitionId, Offset), (u64, u64)>);

impl ReadRates {
    /// Records the read of a block. Returns the bytes to read ahead: about two seconds' worth.
    pub(crate) fn read(
        &mut self,
        id: PartitionId,
        offsets: Range<Offset>,
        bytes: u64,
        now_ms: u64,
    ) -> u64 {
        let decayed = |&(bytes, at_ms): &(u64, u64)| {
            let periods = now_ms / READ_HALF_LIFE_MS - at_ms / READ_HALF_LIFE_MS;
            bytes >> periods.min(63)
        };
        let recent = self.0.get(&(id, offsets.start)).map_or(0, decayed);
        if self.0.len() >= MAX_READ_POSITIONS {
            self.0.clear();
        }
        self.0.insert((id, offsets.end), (recent + bytes, now_ms));
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Four partitions upload over one link for ten minutes. Returns the share that was stored.
    fn efficiency(window: &mut Window, rate: u64) -> f64 {
        let (mut elapsed, mut stored) = (Duration::ZERO, 0);
        while elapsed < Duration::from_secs(600) {
            let bytes = window.limit.min(32 << 20);
            let timeouts: Vec<_> = (0..4).filter_map(|_| window.admit(bytes)).collect();
            let needed = Duration::from_millis(1000 * bytes * timeouts.len() as u64 / rate);
            elapsed += needed.min(timeouts[0]);
            for timeout in timeouts {
                window.finish(bytes, needed.min(timeout), needed < timeout);
                stored += bytes * u64::from(needed < timeout);
            }
        }
        stored as f64 / rate as f64 / elapsed.as_secs_f64()
    }

    #[test]
    fn uploads_fill_a_link_that_becomes_slow() {
        let mut window = Window::default();
        for rate in [1_500_000, 200_000, MIN_BYTES_PER_SECOND] {
            assert!(efficiency(&mut window, 100_000_000) > 0.99);
            assert!(window.limit >= 128 << 20, "{window:?}");
            assert!(efficiency(&mut window, rate) > 0.85, "{rate}");
        }
        let largest = 100 << 20;
        assert!(window.admit(largest).unwrap().as_secs() > largest / MIN_BYTES_PER_SECOND);
    }
}
