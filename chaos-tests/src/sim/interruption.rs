//! Faults that hit a coordinator at one phase of a Kafka client's transaction, and end at a phase
//! of a later one. Requests and markers that were delayed then arrive while that transaction is
//! open, which faults at random times rarely achieve. Pure.

use crate::kafka_workload::{PROCESSORS, Phase};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// One of a processor's coordinators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinator {
    Transaction,
    Group,
}

/// What happens to it, as in the [`Fault`](super::Fault) of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    Pause,
    Isolate,
    Kill,
    Stop,
}

/// An outage of a coordinator, timed by the transactions of one processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interruption {
    pub processor: usize,
    pub coordinator: Coordinator,
    pub outage: Outage,
    /// Latency between the coordinator and the other nodes, so that messages are in flight when
    /// the outage starts.
    pub latency_ms: u64,
    pub from: Phase,
    pub until: Phase,
}

impl Interruption {
    /// Favours the end of a transaction, and outages that delay messages instead of losing them.
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        use Coordinator::{Group, Transaction};
        use Outage::{Isolate, Kill, Pause, Stop};
        use Phase::{Ended, HalfWritten, OffsetsSent};
        Self {
            processor: rng.random_range(0..PROCESSORS),
            coordinator: weighted(rng, &[(Transaction, 4), (Group, 1)]),
            outage: weighted(rng, &[(Pause, 4), (Isolate, 6), (Kill, 1), (Stop, 1)]),
            latency_ms: rng.random_range(5..=40),
            from: weighted(rng, &[(HalfWritten, 1), (OffsetsSent, 3), (Ended, 4)]),
            until: weighted(rng, &[(HalfWritten, 1), (OffsetsSent, 3)]),
        }
    }
}

fn weighted<T: Copy>(rng: &mut StdRng, choices: &[(T, u32)]) -> T {
    choices.choose_weighted(rng, |(_, weight)| *weight).expect("positive weights").0
}
