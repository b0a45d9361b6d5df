//! Mixed groups under scripted clients, and under seeded random histories.

mod clients;
mod coordinator;
mod property;
mod stories;
