//! Tests of whole clusters: simulated ones (`sim`), real processes (`process`, `nemesis`), and
//! the checker that judges what their clients saw.
//!
//! Not its job: tests of a single part, which are beside that part.

pub mod backfill;
mod certificates;
pub mod checker;
pub mod crew;
pub mod damage;
pub mod history;
pub mod kafka;
mod kafka_workload;
mod key_workload;
pub mod liveness;
mod members;
pub mod nemesis;
pub mod process;
mod progress;
pub mod report;
pub mod sim;
mod tiering;
pub mod transfers;
pub mod writer;
