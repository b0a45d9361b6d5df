//! A member alone, and members against a real coordinator's groups.

mod property;
mod scenarios;
mod world;
