//! Builds a mirror's source from addresses and a Kafka client properties file.
//!
//! Errors name the line and the property, and never contain a credential.

mod jaas;
mod properties;
mod sasl;
#[cfg(test)]
mod tests;
mod tls;

use ottla_client::v1::MirrorSource;
use properties::Properties;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

const MAX_FILE_BYTES: u64 = 4 * 1024 * 1024;

/// `addresses` overrides the file's `bootstrap.servers`. Without either, the result has none.
pub(super) fn load(addresses: Option<&str>, file: Option<&Path>) -> Result<MirrorSource, String> {
    let mut source = MirrorSource::default();
    if let Some(addresses) = addresses {
        source.bootstrap_servers = parse_addresses(addresses)?;
    }
    if let Some(file) = file {
        apply(file, &mut source).map_err(|problem| format!("{}: {problem}", file.display()))?;
    }
    Ok(source)
}

fn apply(file: &Path, source: &mut MirrorSource) -> Result<(), String> {
    let properties = Properties::parse(&read_file(file).map_err(|error| error.to_string())?)?;
    if source.bootstrap_servers.is_empty()
        && let Some(servers) = properties.get(&["bootstrap.servers", "metadata.broker.list"])?
    {
        let invalid = |_| servers.error("must be a list of HOST:PORT");
        source.bootstrap_servers = parse_addresses(&servers.value).map_err(invalid)?;
    }
    let Some(protocol) = properties.get(&["security.protocol"])? else {
        // Kafka's clients would ignore these, and connect without TLS.
        let is_security = |name: &str| {
            name.starts_with("sasl.")
                || name.starts_with("ssl.")
                || (name.contains("security") && name.contains("protocol"))
        };
        if properties.names().any(is_security) {
            let problem = "the file has security settings, but no security.protocol: set it, and \
                           remove prefixes such as `consumer.` from the names";
            return Err(problem.to_owned());
        }
        return Ok(());
    };
    let (has_sasl, has_tls) = match protocol.value.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => (false, false),
        "SSL" => (false, true),
        "SASL_PLAINTEXT" => (true, false),
        "SASL_SSL" => (true, true),
        _ => return Err(protocol.error("must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")),
    };
    if has_sasl {
        sasl::read(&properties, source)?;
    }
    if has_tls {
        tls::read(&properties, file.parent().unwrap_or(file), source)?;
    }
    Ok(())
}

/// Like Kafka's clients, ignores a listener prefix such as `SASL_SSL://`.
fn parse_addresses(list: &str) -> Result<Vec<String>, String> {
    let mut addresses = Vec::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let address = item.split_once("://").map_or(item, |(_, address)| address);
        ottla_input::host_port(address)?;
        addresses.push(address.to_owned());
    }
    if addresses.is_empty() { Err("the list of addresses is empty".into()) } else { Ok(addresses) }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("the file exceeds {MAX_FILE_BYTES} bytes")));
    }
    Ok(bytes)
}
