//! TLS certificates for a cluster under test.
//!
//! The TLS library reads its randomness directly from the kernel, so a seed cannot fix it. Ed25519
//! keys and fixed serial numbers give every handshake the same length, which is all that the
//! course of a simulation depends on. ECDSA signatures vary in length.

use ottla_host::Network;
use ottla_tls::{OwnFiles, Plain, Tls, TlsFiles};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, IsCa, Issuer, KeyPair, PKCS_ED25519,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;

const CA: &str = "ca.pem";
const CERTIFICATE: &str = "node.pem";
const KEY: &str = "node.key";

/// Writes a CA and one certificate for all `hosts` to `dir`. Returns the node options that turn
/// TLS on. Clients may still connect without it.
pub(crate) fn create(
    dir: &Path,
    hosts: Vec<String>,
) -> anyhow::Result<Vec<(&'static str, String)>> {
    let subject = |serial: u64, hosts| {
        let mut params = CertificateParams::new(hosts)?;
        params.serial_number = Some(serial.into());
        anyhow::Ok((params, KeyPair::generate_for(&PKCS_ED25519)?))
    };
    let (mut ca, ca_key) = subject(1, Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fs::write(dir.join(CA), ca.self_signed(&ca_key)?.pem())?;
    let (mut node, key) = subject(2, hosts)?;
    // Without a subject, as cert-manager issues it.
    node.distinguished_name = DistinguishedName::new();
    fs::write(dir.join(CERTIFICATE), node.signed_by(&key, &Issuer::new(ca, ca_key))?.pem())?;
    fs::write(dir.join(KEY), key.serialize_pem())?;
    let options = [("tls_ca", CA), ("tls_certificate", CERTIFICATE), ("tls_key", KEY)];
    let options = options.map(|(option, file)| (option, dir.join(file).display().to_string()));
    Ok(options.into_iter().chain([("tls", "allow".to_owned())]).collect())
}

/// The files with which a client verifies the nodes.
pub(crate) fn of_client(dir: &Path) -> TlsFiles {
    TlsFiles { ca: dir.join(CA), own: None }
}

/// The files with which a client has the rights of a node.
pub(crate) fn of_node(dir: &Path) -> TlsFiles {
    let own = OwnFiles { certificate: dir.join(CERTIFICATE), key: dir.join(KEY) };
    TlsFiles { own: Some(own), ..of_client(dir) }
}

/// Wraps a client's network in TLS that trusts the CA in `dir`.
pub(crate) async fn secure(
    dir: &Path,
    network: Arc<dyn Network>,
) -> anyhow::Result<Arc<dyn Network>> {
    let tls = Tls::open(of_client(dir)).await?;
    Ok(ottla_tls::outgoing(network, tls, Plain::Refused))
}
