//! The schema registry as a state machine. A [`Request`] of Confluent's API and a [`State`] determine
//! the response and the [`Record`]s to append. Applying the log's records in order gives the state.

mod cache;
mod compatibility;
mod config;
mod context;
mod delete;
mod error;
mod ids;
mod read;
mod record;
mod register;
mod request;
mod routes;
mod sandbox;
mod settings;
mod state;
mod submission;
#[cfg(test)]
mod tests;

pub use cache::SchemaCache;
pub(crate) use config::Config;
pub use context::{Caller, Context, Outcome, Right};
pub use error::Error;
pub use ids::Origin;
pub use record::Record;
pub use request::Request;
pub(crate) use request::check_subject;
pub use sandbox::Sandbox;
pub use state::State;

pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
