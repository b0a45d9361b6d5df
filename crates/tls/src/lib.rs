//! TLS 1.2 and 1.3 below every connection of a node and of a client, by rustls.
//!
//! - [`Tls`] holds what a process shows and whom it trusts, from files that are read again
//!   when they change ([`TlsOptions`]).
//! - [`outgoing`] wraps a network, and so every connection that is made through it.
//! - [`incoming`] wraps a listener. What accepts from it sees only finished handshakes.
//! - [`Authority`] makes certificates, for clusters without an authority of their own.
//!
//! During the change of a running cluster to TLS both ends also speak without it ([`Plain`]).
//!
//! Not its job: what the owner of a certificate may do.

#[cfg(feature = "server")]
mod authority;
mod errors;
mod files;
#[cfg(feature = "server")]
mod http;
mod incoming;
#[cfg(feature = "server")]
mod inspect;
mod outgoing;
#[cfg(feature = "server")]
mod pem_client;
mod settings;
#[cfg(feature = "server")]
mod subject;
#[cfg(test)]
mod tests;
mod tls;

#[cfg(feature = "server")]
pub use authority::{Authority, Issued};
pub use errors::TlsError;
pub use files::{ClientAuth, OwnFiles, TlsFiles, TlsOptions, authorities};
#[cfg(feature = "server")]
pub use http::{ureq_config, ureq_config_of, ureq_system_config};
pub use incoming::incoming;
#[cfg(feature = "server")]
pub use inspect::{Expiry, is_valid_for};
pub use outgoing::outgoing;
#[cfg(feature = "server")]
pub use pem_client::PemClient;
pub use settings::{Protocol, cryptography};
#[cfg(feature = "server")]
pub use subject::Subject;
pub use tls::{RELOAD_INTERVAL, Tls};

/// Whether connections without TLS are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plain {
    /// Both are: for a cluster that changes from one to the other, node by node.
    Allowed,
    /// All connections have TLS.
    Refused,
}
