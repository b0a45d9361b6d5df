//! Transactions in one scenario each, and in random histories that check the invariants.

mod property;
mod stories;
mod world;
