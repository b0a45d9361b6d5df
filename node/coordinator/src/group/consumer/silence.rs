//! The record of silent members, for the next coordinator.
//!
//! The next coordinator waits for these only for the rest of their session. So one that sends
//! a heartbeat after all gets no answer, which would extend its lease, before the log no
//! longer has it as silent. Otherwise it could read on while the next coordinator gives its
//! partitions away.

use super::{Groups, Heartbeat, Now, Record, pace};

/// A member that misses so many heartbeats is silent.
const MISSED: u32 = 2;

impl Groups {
    /// The members that are silent now, on a node that coordinates so many.
    #[must_use]
    pub fn silence(&self, node_members: usize, now: Now) -> Record {
        let interval_ms = pace::interval_ms(node_members, &self.options);
        Record::Silent(self.sessions.silent(MISSED, interval_ms, now))
    }

    /// Whether the record is to be written again with the next write.
    #[must_use]
    pub fn is_silence_due(&self, now: Now) -> bool {
        now.monotonic >= self.told_silence + u64::from(self.options.coordinator_lease_ms)
    }

    /// Whether the log may have the sender as silent.
    #[must_use]
    pub fn stands_as_silent(&self, beat: &Heartbeat) -> bool {
        self.sessions.written.contains_key(&(beat.group.clone(), beat.member.clone()))
    }

    /// Whether the record would change nothing in the log.
    #[must_use]
    pub fn is_no_news(&self, silence: &Record) -> bool {
        matches!(silence, Record::Silent(members) if members.is_empty())
            && self.sessions.written.is_empty()
    }

    /// The record was written at that moment, `certainly` or perhaps.
    pub fn told_silence(&mut self, silence: Record, certainly: bool, at: Now) {
        let Record::Silent(members) = silence else { return };
        if certainly {
            self.told_silence = at.monotonic;
            self.sessions.written = members;
        } else {
            // The outcome of the write is unknown, so the log may have either set.
            self.sessions.written.extend(members);
        }
    }
}
