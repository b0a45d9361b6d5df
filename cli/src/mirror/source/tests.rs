use super::*;

const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nQUJDREVG\n-----END CERTIFICATE-----\n";
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nhunter2=\n-----END PRIVATE KEY-----\n";

/// Loads the properties from a directory that also has certificates and stores.
fn load_text(addresses: Option<&str>, text: &str) -> Result<MirrorSource, String> {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
    write("client.properties", text.as_bytes());
    write("ca.crt", format!("\u{feff}{}", CERTIFICATE.replace('\n', "\r\n")).as_bytes());
    write("client.pem", format!("Bag Attributes\n{KEY}subject=CN = a\n{CERTIFICATE}").as_bytes());
    write("locked.pem", KEY.replace("PRIVATE", "ENCRYPTED PRIVATE").as_bytes());
    write("store.jks", b"\xfe\xed\xfe\xed\0\0\0\x02");
    load(addresses, Some(&dir.path().join("client.properties")))
}

#[test]
fn java_and_librdkafka_files_of_confluent_cloud_are_equivalent() {
    let java = "\
# Required connection configs
bootstrap.servers=pkc-1.confluent.cloud:9092
security.protocol=SASL_SSL
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username='KEY' password='a/b+c=';
sasl.mechanism=PLAIN
ssl.endpoint.identification.algorithm=https
client.dns.lookup=use_all_dns_ips
basic.auth.user.info={{ SR_API_KEY }}:{{ SR_API_SECRET }}";
    let librdkafka = "\
bootstrap.servers=SASL_SSL://pkc-1.confluent.cloud:9092
security.protocol=sasl_ssl
sasl.mechanisms=PLAIN
sasl.username=KEY
sasl.password=a/b+c=
ssl.ca.location=probe";
    let expected = MirrorSource {
        bootstrap_servers: vec!["pkc-1.confluent.cloud:9092".into()],
        tls: true,
        sasl_mechanism: "PLAIN".into(),
        sasl_username: "KEY".into(),
        sasl_password: "a/b+c=".into(),
        ..MirrorSource::default()
    };
    assert_eq!(load_text(None, java), Ok(expected.clone()));
    assert_eq!(load_text(None, librdkafka), Ok(expected));
}

#[test]
fn the_flag_overrides_the_addresses_in_the_file() {
    let source = load_text(Some("a:1, [::1]:2,"), "bootstrap.servers={{ BROKER }}").unwrap();
    assert_eq!(source.bootstrap_servers, ["a:1", "[::1]:2"]);
    assert_eq!(load_text(None, "acks=all"), Ok(MirrorSource::default()));
    assert!(load(Some("kafka"), None).unwrap_err().contains("the port is missing"));
}

#[test]
fn certificates_are_read_from_files_and_values() {
    let inline = format!(
        "ssl.truststore.certificates=-----BEGIN CERTIFICATE----- \\\n QUJD \\\n REVG\\\n\
         -----END CERTIFICATE-----\nssl.keystore.certificate.chain={}\nssl.keystore.key={}",
        CERTIFICATE.replace('\n', "\\n"),
        KEY.replace('\n', " ")
    );
    for text in [
        "ssl.truststore.type=PEM\nssl.truststore.location=ca.crt\nssl.keystore.location=client.pem",
        "ssl.ca.location=client.pem\nssl.certificate.location=ca.crt\nssl.key.location=client.pem",
        &inline,
    ] {
        let source = load_text(None, &format!("security.protocol=SSL\n{text}")).expect(text);
        let found = [source.tls_ca, source.tls_certificate, source.tls_key];
        assert_eq!(found, [CERTIFICATE, CERTIFICATE, KEY], "{text}");
    }
}

#[test]
fn oauth_is_read_in_the_forms_of_java_strimzi_and_librdkafka() {
    for text in [
        "sasl.oauthbearer.token.endpoint.url=https\\://idp/token\n\
         sasl.jaas.config=M required clientId=\"id\" clientSecret=\"secret\" scope=\"kafka\";",
        "sasl.jaas.config=M required oauth.client.id=\"id\" oauth.client.secret=\"secret\" \\\n\
         oauth.scope=\"kafka\" oauth.token.endpoint.uri=\"https://idp/token\" ;",
        "sasl.oauthbearer.token.endpoint.url=https://idp/token\nsasl.oauthbearer.client.id=id\n\
         sasl.oauthbearer.client.secret=secret\nsasl.oauthbearer.scope=kafka",
    ] {
        let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{text}");
        let it = load_text(None, &text).expect(&text);
        let found = [it.oauth_token_url, it.sasl_username, it.sasl_password, it.oauth_scope];
        assert_eq!(found, ["https://idp/token", "id", "secret", "kafka"]);
    }
}

#[test]
fn errors_name_the_remedy_and_no_secret() {
    let login = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\n\
                 sasl.password=hunter2\n";
    for (text, expected) in [
        ("ssl.truststore.location=store.jks", "line 5: ssl.truststore.location is not PEM"),
        ("ssl.truststore.location=store.jks", "keytool -list -rfc"),
        ("ssl.keystore.location=store.jks", "openssl pkcs12"),
        ("ssl.key.location=locked.pem", "openssl pkey"),
        ("ssl.key.location=client.pem", "has no certificate"),
        ("ssl.keystore.location=ca.crt", "without `-----BEGIN PRIVATE KEY"),
        ("ssl.ca.location=missing.pem", "/missing.pem: No such file"),
        ("ssl.ca.location=.", "names a directory"),
        ("ssl.ca.location=ca.crt\\\nssl.key.password=hunter2", "cannot be read"),
        ("ssl.key.pem=-----BEGIN PRIVATE KEY-----\nhunter2", "with a backslash"),
        ("ssl.endpoint.identification.algorithm=", "remove the line"),
        ("enable.ssl.certificate.verification=False", "remove the line"),
        ("sasl.mechanism=GSSAPI", "Kerberos"),
        ("sasl.mechanism=", "sasl.mechanism is missing"),
        ("sasl.mechanism=AWS_MSK_IAM", "AWS IAM"),
        ("sasl.login.callback.handler.class=software.amazon.msk.auth.iam.Handler", "AWS IAM"),
        ("sasl.mechanism=PLAIN\\\nx=hunter2", "must be PLAIN"),
        ("sasl.mechanism=OAUTHBEARER", "set sasl.oauthbearer.token.endpoint.url"),
        ("sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.extensions=a=b", "API key"),
        ("sasl.jaas.config=M required tokenauth=true;", "delegation tokens"),
        ("sasl.jaas.config=M required password=\"hunter2", "must have the form"),
        ("sasl.password=\nsasl.jaas.config=M required\npassword=hunter2;", "set sasl.password"),
        ("sasl.password=\"hunter2\"", "is in quotes"),
        ("config.providers=env\nsasl.password=${env:hunter2}", "config provider"),
        ("bootstrap.servers=u:hunter2@kafka:9092", "HOST:PORT"),
        ("security.protocol=TLS", "must be PLAINTEXT"),
        ("security.protocol=", "no security.protocol"),
    ] {
        let error = load_text(None, &format!("{login}{text}")).expect_err(text);
        assert!(error.contains(expected) && !error.contains("hunter2"), "{text}: {error}");
    }
    let error = load_text(None, "source.security.protocol=SSL").unwrap_err();
    assert!(error.contains("remove prefixes"), "{error}");
}
