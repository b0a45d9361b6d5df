//! Certificates as CAs issue them: their names, defects and reloading.

use super::{DAY, Office};
use crate::{Authority, ClientAuth, Subject, Tls, TlsOptions};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth as Client, ServerAuth as Server};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyPair,
};
use std::fs;
use time::OffsetDateTime;

type Change = fn(&mut CertificateParams);

/// Replaces the certificate of `node-1` with one that `issuer` signs.
fn reissue(office: &Office, issuer: &Office, change: Change) {
    let mut params = CertificateParams::new(["node-1".to_owned()]).expect("a host");
    params.extended_key_usages = vec![Server, Client];
    change(&mut params);
    let ca_key = KeyPair::from_pem(&issuer.ca.key).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&issuer.ca.certificate, ca_key).expect("a CA");
    let key = KeyPair::generate().expect("a key");
    let certificate = params.signed_by(&key, &issuer).expect("signed");
    fs::write(office.path("node-1.pem"), certificate.pem()).expect("written");
    fs::write(office.path("node-1.key"), key.serialize_pem()).expect("written");
}

fn options(office: &Office) -> TlsOptions {
    let (files, hosts) = (office.issue("node-1", &["node-1"], DAY), vec!["node-1".to_owned()]);
    TlsOptions { client_auth: ClientAuth::Requested, hosts, ..files.into() }
}

#[tokio::test]
async fn a_defective_certificate_fails_the_check_and_does_not_replace_a_good_one() {
    let (office, foreign) = (Office::open(), Office::open());
    let options = options(&office);
    let tls = Tls::open(options.clone()).await.expect("good files");
    assert_eq!((Tls::check(&options), tls.problems()), (vec![], vec![]));
    let cases: [(&Office, Change, &str); 6] = [
        (&office, |it| it.not_after = OffsetDateTime::now_utc() - DAY, "expired on"),
        (&office, |it| it.not_before = OffsetDateTime::now_utc() + DAY, "not valid before"),
        (&office, |it| it.subject_alt_names.clear(), "advertised host node-1"),
        (&office, |it| it.extended_key_usages = vec![Server], "clientAuth"),
        (&office, |it| it.extended_key_usages = vec![Client], "serverAuth"),
        (&foreign, |_| {}, "not a trusted CA"),
    ];
    for (issuer, change, reason) in cases {
        reissue(&office, issuer, change);
        let defects = Tls::check(&options);
        assert!(defects.len() == 1 && defects[0].message.contains(reason), "{defects:?}");
        tls.reload().await;
        assert_eq!(tls.generation(), 0, "{reason}");
        assert!(tls.problems()[0].contains(reason), "{:?}", tls.problems());
    }
    reissue(&office, &office, |it| it.distinguished_name = DistinguishedName::new());
    tls.reload().await;
    assert_eq!((tls.generation(), tls.problems()), (1, vec![]), "a subject is not needed");
}

#[test]
fn a_public_certificate_is_enough_for_a_listener_without_nodes() {
    let (office, public) = (Office::open(), Office::open());
    let options = options(&office);
    reissue(&office, &public, |it| it.extended_key_usages = vec![Server]);
    let options = TlsOptions { ca: None, client_ca: options.ca.clone(), ..options };
    assert_eq!(Tls::check(&options), []);
}

#[tokio::test]
async fn a_known_defect_does_not_block_a_renewal() {
    let office = Office::open();
    let options = TlsOptions { hosts: vec!["elsewhere".to_owned()], ..options(&office) };
    let tls = Tls::open(options).await.expect("parsed");
    reissue(&office, &office, |_| {});
    tls.reload().await;
    assert_eq!((tls.generation(), tls.problems().len()), (1, 1));
}

#[tokio::test]
async fn a_reload_keeps_the_subject_by_which_nodes_recognize_each_other() {
    let office = Office::open();
    let options = TlsOptions { fixed_subject: true, ..options(&office) };
    let tls = Tls::open(options).await.expect("good files");
    reissue(&office, &office, |it| it.distinguished_name.push(DnType::CommonName, "other"));
    tls.reload().await;
    assert!(tls.generation() == 0 && tls.problems()[0].contains("tls_node_names"));
    office.issue("node-1", &["node-1"], 2 * DAY);
    tls.reload().await;
    assert_eq!((tls.generation(), tls.problems()), (1, vec![]));
}

#[tokio::test]
async fn a_client_ca_below_the_nodes_ca_issues_no_nodes() {
    let root = Office::open();
    let (key, mut params) = (KeyPair::generate().expect("a key"), CertificateParams::default());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "clients");
    let root_key = KeyPair::from_pem(&root.ca.key).expect("a key");
    let signer = Issuer::from_ca_cert_pem(&root.ca.certificate, root_key).expect("a CA");
    let intermediate = params.signed_by(&key, &signer).expect("signed");
    fs::write(root.path("clients.pem"), intermediate.pem()).expect("written");
    let leaf = CertificateParams::new(["node-1".to_owned()]).expect("a host");
    let leaf = leaf.signed_by(&KeyPair::generate().expect("a key"), &Issuer::new(params, key));
    let chain = [leaf.expect("signed").der()[..].into(), intermediate.der()[..].into()];

    for (client_ca, is_node) in [(None, true), (Some(root.path("clients.pem")), false)] {
        let tls = Tls::open(TlsOptions { client_ca, ..options(&root) }).await.expect("good files");
        assert_eq!((tls.trusts_as_client(&chain), tls.trusts_as_server(&chain)), (true, is_node));
    }
}

#[tokio::test]
async fn the_expiry_is_that_of_the_issuing_ca() {
    let office = Office::open();
    let options = options(&office);
    let next = Authority::create("test", 100 * DAY).expect("a CA").certificate;
    fs::write(office.path("ca.pem"), next + &office.ca.certificate).expect("written");
    let end = Tls::open(options).await.expect("good files").expiry().ca.expect("an issuer");
    assert!(end <= (OffsetDateTime::now_utc() + DAY).unix_timestamp());
}

#[test]
fn the_common_name_is_the_most_specific_one() {
    // rcgen keeps one value per type, so the second common name is given by its OID.
    let (cn, second_cn) = (DnType::CommonName, DnType::CustomDnType(vec![2, 5, 4, 3]));
    let (org, text) = (DnType::OrganizationName, |text: &str| DnValue::from(text));
    let utf16 = DnValue::BmpString("Jürgen".try_into().expect("in the BMP"));
    for (parts, expected) in [
        (vec![(&org, text("x")), (&cn, text("Users")), (&second_cn, text("alice"))], "alice"),
        (vec![(&cn, text("alice")), (&second_cn, text("Users")), (&org, text("x"))], "alice"),
        (vec![(&cn, utf16)], "Jürgen"),
    ] {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in parts {
            params.distinguished_name.push(kind.clone(), value);
        }
        let certificate = params.self_signed(&KeyPair::generate().expect("a key")).expect("signed");
        let subject = Subject::of(certificate.der());
        assert_eq!(subject.common_name.as_deref(), Some(expected), "{}", subject.text);
    }
}

#[test]
fn an_expired_ca_does_not_sign() {
    let ca = Authority::create("test", std::time::Duration::ZERO).expect("a CA");
    assert!(Authority::open(&ca).is_err_and(|error| error.contains("expired on")));
}
