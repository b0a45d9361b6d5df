//! Groups under scripted members, and under random histories that check the invariants.

mod kafka_members;
mod late;
mod pace;
mod pending;
mod property;
mod stories;
mod world;
