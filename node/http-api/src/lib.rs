//! The broker over HTTP and JSON, in both directions: clients call the [`rest`] API, and nodes
//! [`push`] jobs to webhooks. Both translate to the broker's operations, like the other adapters.

pub mod hosts;
pub mod json;
pub mod push;
pub mod rest;
