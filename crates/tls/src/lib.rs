//! TLS 1.2 and 1.3 below every connection of a node and of a client, by rustls.
//!
//! - [`Tls`] holds what a process shows and whom it trusts, from files that are read again
//!   when they change ([`TlsFiles`]).
//! - [`outgoing`] wraps a network, and so every connection that is made through it.
//! - [`incoming`] wraps a listener. What accepts from it sees only finished handshakes.
//! - [`Authority`] makes certificates, for clusters without an authority of their own.
//!
//! During the change of a running cluster to TLS both ends also speak without it ([`Plain`]).
//!
//! Not its job: what the owner of a certificate may do.

#[cfg(feature = "server")]
mod authority;
#[cfg(feature = "server")]
mod expiry;
mod files;
#[cfg(feature = "server")]
mod http;
mod incoming;
mod outgoing;
mod settings;
#[cfg(feature = "server")]
mod subject;
#[cfg(test)]
mod tests;
mod tls;

#[cfg(feature = "server")]
pub use authority::{Authority, Issued};
#[cfg(feature = "server")]
pub use expiry::Expiry;
pub use files::{OwnFiles, TlsError, TlsFiles, authorities};
#[cfg(feature = "server")]
pub use http::ureq_config;
pub use incoming::incoming;
pub use outgoing::outgoing;
pub use settings::{ClientAuth, Protocol, cryptography};
#[cfg(feature = "server")]
pub use subject::Subject;
pub use tls::Tls;

/// Whether connections without TLS are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plain {
    /// Both are: for a cluster that changes from one to the other, node by node.
    Allowed,
    /// All connections have TLS.
    Refused,
}
