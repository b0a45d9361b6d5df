//! Which certificates identify a node or a user, and for how long.

use super::{Guarded, local, network};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::v1::ErrorReason as R;
use ottla_client::{Admin, Client, ClientOptions, HostPort, OwnFiles, TlsFiles};
use ottla_kafka::messages::ApiVersionsRequest;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, IsCa, Issuer, KeyIdMethod, KeyPair, RevokedCertParams, SanType, date_time_ymd,
};
use std::fs;
use std::path::Path;

type Ca = Issuer<'static, KeyPair>;

/// A certificate for clients and servers on `localhost`.
fn params(subject: &[(DnType, &str)]) -> anyhow::Result<CertificateParams> {
    let mut params = CertificateParams::new(["localhost".to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    subject.iter().for_each(|(kind, value)| params.distinguished_name.push(kind.clone(), *value));
    params.extended_key_usages = vec![ClientAuth, ServerAuth];
    Ok(params)
}

fn create_ca(file: &Path) -> anyhow::Result<Ca> {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate()?);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fs::write(file, params.self_signed(&key)?.pem())?;
    Ok(Issuer::new(params, key))
}

fn revoke(ca: &Ca, file: &Path, serials: &[u64]) -> anyhow::Result<()> {
    let revoked = |serial: &u64| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2100, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(revoked).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    Ok(fs::write(file, list.signed_by(ca)?.pem()?)?)
}

impl Guarded {
    /// Issues a certificate. The next one replaces its files.
    fn issue(&self, ca: &Ca, params: &CertificateParams) -> anyhow::Result<TlsFiles> {
        let [certificate, key] = ["own.pem", "own.key"].map(|name| self.cluster.dir().join(name));
        let pair = KeyPair::generate()?;
        fs::write(&certificate, params.signed_by(&pair, ca)?.pem())?;
        fs::write(&key, pair.serialize_pem())?;
        Ok(TlsFiles { ca: self.ca.clone(), own: Some(OwnFiles { certificate, key }) })
    }

    async fn admin_of(&self, ca: &Ca, params: &CertificateParams) -> anyhow::Result<Admin> {
        let bootstrap = HostPort::parse_list(&self.cluster.bootstrap().join(","))?;
        Ok(Client::connect_tls(self.issue(ca, params)?, &bootstrap, ClientOptions::default())
            .await?
            .admin())
    }

    /// The user that a certificate identifies, or `None` for a node.
    async fn user_of(&self, ca: &Ca, params: &CertificateParams) -> anyhow::Result<Option<String>> {
        let Err(error) = self.admin_of(ca, params).await?.list_users().await else {
            return Ok(None);
        };
        anyhow::ensure!(error.is(R::AccessDenied), error);
        Ok(Some(error.to_string().split('`').nth(1).unwrap_or("ANONYMOUS").to_owned()))
    }
}

#[tokio::test]
async fn certificates_identify_their_owners_until_they_are_revoked() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let [ca_file, crl] = ["clients.pem", "crl.pem"].map(|name| dir.path().join(name));
    let clients = create_ca(&ca_file)?;
    revoke(&clients, &crl, &[])?;
    let guarded =
        Guarded::start_with(&format!("tls_client_ca = {ca_file:?}\ntls_crl = {crl:?}")).await?;
    let key = KeyPair::from_pem(&fs::read_to_string(guarded.ca.with_extension("key"))?)?;
    let nodes = Issuer::from_ca_cert_pem(&fs::read_to_string(&guarded.ca)?, key)?;

    let (cn, second_cn) = (DnType::CommonName, DnType::CustomDnType(vec![2, 5, 4, 3]));
    let node = params(&[(cn.clone(), "ottla-node")])?;
    let mut client_only = node.clone();
    client_only.extended_key_usages = vec![ClientAuth];
    let intern =
        params(&[(DnType::OrganizationalUnitName, "interns"), (cn.clone(), "ottla-node")])?;
    let active_directory = params(&[(cn.clone(), "Users"), (second_cn, "bob")])?;
    let mut spiffe = params(&[(DnType::OrganizationName, "SPIRE")])?;
    spiffe.subject_alt_names.push(SanType::URI("spiffe://example.org/shop".try_into()?));
    for (ca, params, expected) in [
        (&nodes, &node, None),
        (&clients, &node, Some("ottla-node")),
        (&nodes, &client_only, Some("ottla-node")),
        (&nodes, &intern, Some("ottla-node")),
        (&clients, &active_directory, Some("bob")),
        (&clients, &spiffe, Some("spiffe://example.org/shop")),
    ] {
        assert_eq!(guarded.user_of(ca, params).await?.as_deref(), expected, "{params:?}");
    }
    let admin = guarded.admin_of(&clients, &spiffe).await?;
    Box::pin(super::apply::administers_by_file(&guarded, &admin, "spiffe://example.org/shop"))
        .await?;

    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let mut connections = Vec::new();
    for serial in [7_u64, 8] {
        let mut carol = params(&[(cn.clone(), "carol")])?;
        carol.serial_number = Some(serial.into());
        let network = network(guarded.issue(&clients, &carol)?).await?;
        connections.push(Connection::open_over(&*network, &address).await?);
    }
    // A broken renewal must not hold the revocation back.
    fs::write(guarded.ca.with_file_name("node.pem"), "")?;
    revoke(&clients, &crl, &[7])?;
    let request = ApiVersionsRequest::default();
    wait_until("the revoked certificate's connection is closed", async || {
        anyhow::ensure!(connections[0].ask(0, &request).await.is_err(), "it is open");
        Ok(())
    })
    .await?;
    connections[1].ask(0, &request).await.map(drop)
}

#[tokio::test]
async fn nodes_log_why_they_cannot_connect() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let [ca, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(|it| dir.path().join(it));
    let (mut public, pair) =
        (CertificateParams::new(["127.0.0.1".to_owned()])?, KeyPair::generate()?);
    public.extended_key_usages = vec![ServerAuth];
    fs::write(&certificate, public.signed_by(&pair, &create_ca(&ca)?)?.pem())?;
    fs::write(&key, pair.serialize_pem())?;
    let options = format!(
        "tls = 'require'\naccess_control = 'on'\ntls_ca = {ca:?}\ntls_certificate = {certificate:?}\n\
         tls_key = {key:?}\n"
    );
    let cluster = Cluster::launch(None, 2, &options)?;
    wait_until("both ends name the cause", async || {
        let log = cluster.nodes()[0].log()?;
        let causes = ["lacks the extended key usage clientAuth", "TLS handshake failed"];
        anyhow::ensure!(causes.iter().all(|cause| log.contains(cause)), "{log}");
        Ok(())
    })
    .await
}
