//! The writers of a simulated cluster.

use super::trace;
use crate::history::{Outcome, Recorder, Send};
use crate::sim::shared::{HEALED_WITHIN, Shared, TOPIC, now};
use crate::writer::{Environment, RecordingWriter, key, writer_of};
use ottla_client::{
    Acks, Client, ClientError, Producer, ProducerOptions, ProducerRecord, RecordHeader,
};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How long a writer waits for one record's fate. Longer than any window of a plan, so that
/// some writes outlast their fault, and short beside a run.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// One in so many records is large, so that followers which catch up get it in pieces.
pub(super) const LARGE_EVERY: u64 = 50;

/// The same while probes run: the load must fit through a slow link.
pub(super) const RARELY_LARGE_EVERY: u64 = 1_000;

const LARGE_BYTES: usize = 150 * 1024;

#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) acks: Acks,
    /// Whether it resends records in doubt, which the leader then recognises.
    pub(super) idempotent: bool,
    /// Unanswered values, at most.
    pub(super) outstanding: usize,
}

impl Kind {
    fn options(self) -> ProducerOptions {
        ProducerOptions {
            acks: self.acks,
            idempotent: self.idempotent,
            // Each value is in the log once or not at all, whatever its writer was told.
            retry_indefinite: self.idempotent,
            delivery_timeout: DELIVERY_TIMEOUT,
            ..ProducerOptions::default()
        }
    }
}

struct Simulation {
    shared: Arc<Shared>,
    /// The writer's partition, if faults are aimed at it.
    watched: Option<u32>,
}

impl Environment for Simulation {
    fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    fn elapsed(&self) -> Duration {
        now()
    }

    fn completed(&self, send: &Send, outcome: Outcome, _: Option<&ClientError>) {
        if let (Some(partition), Outcome::Ok) = (self.watched, outcome) {
            self.shared.acknowledge(partition);
        }
        trace::told(&format!("{send:?}: {outcome:?}"));
    }
}

/// Returns a task that writes to one partition until a write succeeds after the last fault.
pub(super) async fn writer(
    shared: &Arc<Shared>,
    client: &Client,
    (topic, partition): (&str, u32),
    kind: Kind,
    large_every: u64,
) -> anyhow::Result<impl Future<Output = anyhow::Result<()>> + use<>> {
    let (shared, key) = (Arc::clone(shared), key(topic, partition));
    let watched = (topic == TOPIC).then_some(partition);
    let simulation = Simulation { shared: Arc::clone(&shared), watched };
    let producer = Producer::new(client, kind.options());
    let writer =
        RecordingWriter::new(simulation, writer_of(&key), &producer, topic, kind.acks).await?;
    let record = move |number| {
        let mut record = ProducerRecord::value(format!("{key}/{number}"));
        if number % large_every == large_every - 1 {
            let value = Some(vec![0; LARGE_BYTES].into());
            record.headers.push(RecordHeader { name: "padding".into(), value });
        }
        record
    };
    let is_healed = move || shared.over.load(Relaxed);
    Ok(writer.write_until_healed(partition, kind.outstanding, HEALED_WITHIN, is_healed, record))
}
