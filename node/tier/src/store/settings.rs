//! The settings of an S3 client. Ottla's options win over the AWS variables.

use super::credentials::FileCredentials;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::{BackoffConfig, Certificate, ClientConfigKey, ClientOptions, RetryConfig};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Callers retry by themselves, and should report an outage within seconds.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(1),
        base: 2.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(10),
};

/// The name of an invalid option, and what is wrong with it.
pub(super) type InvalidOption = (&'static str, String);

/// An absent value is taken from the AWS variables.
#[derive(Default)]
pub struct StoreOptions<'a> {
    /// `s3://BUCKET/PREFIX` or `file:///PATH`.
    pub url: &'a str,
    pub endpoint: Option<&'a str>,
    pub region: Option<&'a str>,
    /// A file with `KEY_ID:SECRET`, a directory with a file for each AWS variable, or `instance`.
    pub credentials: Option<&'a str>,
    /// CAs that are trusted in addition to the system's.
    pub ca: Option<&'a Path>,
    pub is_virtual_hosted: Option<bool>,
    pub bulk_delete: Option<bool>,
    pub checksums: Option<bool>,
}

impl StoreOptions<'_> {
    fn overrides(&self, key: Key) -> bool {
        match key {
            Key::AccessKeyId | Key::SecretAccessKey | Key::Token | Key::SkipSignature => {
                self.credentials.is_some()
            }
            Key::Endpoint | Key::S3Endpoint => self.endpoint.is_some(),
            Key::Checksum => self.checksums.is_some(),
            _ => false,
        }
    }

    pub(super) fn builder(
        &self,
        bucket: &str,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<(AmazonS3Builder, ClientOptions, Option<Arc<FileCredentials>>), InvalidOption> {
        let mut builder = AmazonS3Builder::new();
        for (name, value) in
            variables.filter(|(name, it)| name.starts_with("AWS_") && !it.is_empty())
        {
            if let Ok(key) = name.to_ascii_lowercase().parse()
                && !self.overrides(key)
            {
                builder = builder.with_config(key, value);
            }
        }
        let inherited =
            [Key::S3Endpoint, Key::Endpoint].iter().find_map(|key| builder.get_config_value(key));
        let is_plain =
            self.endpoint.or(inherited.as_deref()).is_some_and(|url| url.starts_with("http://"));
        let allows_http = builder
            .get_config_value(&Key::Client(ClientConfigKey::AllowHttp))
            .is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_lowercase()));
        if is_plain && self.endpoint.is_none() && !allows_http {
            return Err((
                "remote_storage_endpoint",
                "required for an endpoint without TLS, unless AWS_ALLOW_HTTP is true".to_owned(),
            ));
        }
        let explicit = [
            (Key::Bucket, Some(bucket.to_owned())),
            (Key::Endpoint, self.endpoint_of(bucket)?),
            (Key::Region, self.region.map(str::to_owned)),
            (Key::VirtualHostedStyleRequest, self.is_virtual_hosted.map(|it| it.to_string())),
            (Key::DisableBulkDelete, self.bulk_delete.map(|it| (!it).to_string())),
            (Key::Checksum, (self.checksums == Some(true)).then(|| Checksum::SHA256.to_string())),
            // TLS protects the payload. Without it the server checks a SHA-256, so that a damaged
            // upload is never confirmed.
            (Key::UnsignedPayload, Some((!is_plain).to_string())),
        ];
        for (key, value) in explicit.into_iter().filter_map(|(key, it)| Some((key, it?))) {
            builder = builder.with_config(key, value);
        }
        // Without keys the builder would ask the instance metadata service, so that must be requested.
        if self.credentials.is_none() && builder.get_config_value(&Key::AccessKeyId).is_none() {
            return Err((
                "remote_storage_credentials",
                "required, unless AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are set".into(),
            ));
        }
        let file = self
            .credentials
            .filter(|it| *it != "instance")
            .map(FileCredentials::open)
            .transpose()
            .map_err(|it| ("remote_storage_credentials", it))?;
        if let Some(file) = file.clone() {
            builder = builder.with_credentials(file);
        }
        Ok((builder.with_retry(RETRIES), self.client(is_plain).map_err(|it| ("tls_ca", it))?, file))
    }

    fn endpoint_of(&self, bucket: &str) -> Result<Option<String>, InvalidOption> {
        let Some(url) = self.endpoint.map(|url| url.trim_end_matches('/')) else { return Ok(None) };
        let Some((scheme @ ("http" | "https"), host)) = url.split_once("://") else {
            let message = "expected a URL such as https://s3.example.net:9000".to_owned();
            return Err(("remote_storage_endpoint", message));
        };
        let is_virtual = self.is_virtual_hosted == Some(true);
        Ok(Some(if is_virtual { format!("{scheme}://{bucket}.{host}") } else { url.to_owned() }))
    }

    fn client(&self, is_plain: bool) -> Result<ClientOptions, String> {
        // Fails only if a provider is installed already.
        let _ = Arc::unwrap_or_clone(ottla_tls::cryptography()).install_default();
        // Without TLS no CAs are needed, and a minimal image has none.
        let mut client =
            ClientOptions::new().with_allow_http(is_plain).with_no_system_certificates(is_plain);
        let authorities = self.ca.map(ottla_tls::authorities).transpose();
        for der in authorities.map_err(|error| error.to_string())?.unwrap_or_default() {
            client = client
                .with_root_certificate(Certificate::from_der(&der).map_err(|it| it.to_string())?);
        }
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(options: &StoreOptions<'_>) -> [String; 5] {
        let names =
            ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN", "ENDPOINT_URL_S3", "REGION"];
        let variables = names.map(|name| (format!("AWS_{name}"), "env".to_owned()));
        let (builder, ..) = options.builder("b", variables.into_iter()).unwrap();
        [Key::SecretAccessKey, Key::Token, Key::S3Endpoint, Key::Endpoint, Key::Region]
            .map(|key| builder.get_config_value(&key).unwrap_or_default())
    }

    #[test]
    fn options_win_over_the_environment() {
        assert_eq!(values(&StoreOptions::default()), ["env", "env", "env", "", "env"]);
        // As PowerShell saves it.
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}id:secret\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(&file, text.collect::<Vec<_>>()).unwrap();
        let options = StoreOptions {
            endpoint: Some("http://localhost:1/"),
            region: Some("own"),
            credentials: file.path().to_str(),
            is_virtual_hosted: Some(true),
            ..StoreOptions::default()
        };
        assert_eq!(values(&options), ["", "", "", "http://b.localhost:1", "own"]);
    }

    #[test]
    fn an_inherited_endpoint_without_tls_must_be_allowed() {
        for (allow, expected) in
            [("true", Ok(Some("true".to_owned()))), ("", Err("remote_storage_endpoint"))]
        {
            let variables = [
                ("ACCESS_KEY_ID", "id"),
                ("ENDPOINT_URL", "http://localhost:1"),
                ("ALLOW_HTTP", allow),
            ];
            let built = StoreOptions::default().builder(
                "b",
                variables.map(|it| (format!("AWS_{}", it.0), it.1.to_owned())).into_iter(),
            );
            assert_eq!(
                built
                    .map(|it| it.1.get_config_value(&ClientConfigKey::AllowHttp))
                    .map_err(|it| it.0),
                expected
            );
        }
    }
}
