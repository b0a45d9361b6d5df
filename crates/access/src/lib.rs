//! Who is it, and what may it do: users with salted passwords, ACLs as Kafka has them, and one
//! function that decides for every port of a node.
//!
//! - [`Access`] is part of the metadata image. [`Access::allows`] decides; [`Access::because`]
//!   says which rule it is, more slowly.
//! - [`scram`] checks passwords: in one step, or without ever seeing them (RFC 5802).
//! - [`token`] checks the tokens of an identity provider.
//!
//! Not its job: how the users and ACLs change (`ottla_metadata`), what each request needs, and
//! where a name comes from (`ottla_node`).

#[cfg(feature = "server")]
mod access;
#[cfg(feature = "server")]
mod acl;
#[cfg(feature = "server")]
mod host;
#[cfg(feature = "server")]
mod index;
#[cfg(feature = "server")]
mod rights;
pub mod scram;
pub mod scram_client;
#[cfg(test)]
mod tests;
#[cfg(feature = "server")]
pub mod token;
#[cfg(feature = "server")]
mod user;

#[cfg(feature = "server")]
pub use access::{Access, Ask, Because};
#[cfg(feature = "server")]
pub use acl::{
    ANONYMOUS, ANYBODY, Acl, CLUSTER_NAME, MAX_ACLS_AT_ONCE, Operation, Pattern, Permission,
    Resource, ResourceKind, Unknown,
};
#[cfg(feature = "server")]
pub use rights::Rights;
#[cfg(feature = "server")]
pub use user::{MAX_USER_NAME_BYTES, User, check_user_name};
