//! Reads the SASL login from client properties.

use super::jaas;
use super::properties::Properties;
use ottla_client::v1::MirrorSource;
use std::collections::BTreeMap;

const SUPPORTED: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";

const NO_IAM: &str = "selects AWS IAM, which is not supported: enable SASL/SCRAM or mutual TLS on \
                      the MSK cluster, and use that listener";

pub(super) fn read(properties: &Properties, source: &mut MirrorSource) -> Result<(), String> {
    source.sasl_mechanism = mechanism(properties)?;
    let jaas = match properties.get(&["sasl.jaas.config"])? {
        Some(config) => jaas::options(&config.value).map_err(|problem| config.error(problem))?,
        None => BTreeMap::new(),
    };
    let optional = |names: &[&str], options: &[&str]| {
        let option = || options.iter().find_map(|name| jaas.get(*name));
        let value = properties.get(names)?.map(|found| &found.value).or_else(option);
        Ok::<_, String>(value.cloned().unwrap_or_default())
    };
    let required = |names: &[&str], options: &[&str]| match optional(names, options)? {
        value if value.is_empty() => Err(format!(
            "set {}, or {} in sasl.jaas.config; to continue a value on the next line, end the line \
             with a backslash",
            names[0], options[0]
        )),
        value => Ok(value),
    };
    if source.sasl_mechanism != "OAUTHBEARER" {
        if jaas.get("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err("delegation tokens are not supported: use a SCRAM user".to_owned());
        }
        source.sasl_username = required(&["sasl.username"], &["username"])?;
        source.sasl_password = required(&["sasl.password"], &["password"])?;
        return Ok(());
    }
    if jaas.keys().any(|name| name.starts_with("extension_") || name.contains(".sasl.extension."))
        || properties.get(&["sasl.oauthbearer.extensions"])?.is_some()
    {
        let problem = "SASL extensions are not supported: for Confluent Cloud, use an API key \
                       with sasl.mechanism=PLAIN";
        return Err(problem.to_owned());
    }
    // The JAAS options that start with `oauth.` are Strimzi's.
    source.oauth_token_url =
        required(&["sasl.oauthbearer.token.endpoint.url"], &["oauth.token.endpoint.uri"])?;
    source.sasl_username = required(
        &["sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"],
        &["clientId", "oauth.client.id"],
    )?;
    source.sasl_password = required(
        &["sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"],
        &["clientSecret", "oauth.client.secret"],
    )?;
    source.oauth_scope = optional(&["sasl.oauthbearer.scope"], &["scope", "oauth.scope"])?;
    Ok(())
}

fn mechanism(properties: &Properties) -> Result<String, String> {
    // MSK also offers IAM as OAUTHBEARER, with a callback handler.
    for name in ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"] {
        if let Some(handler) = properties.get(&[name])?.filter(|it| it.value.contains(".msk.")) {
            return Err(handler.error(NO_IAM));
        }
    }
    let Some(found) = properties.get(&["sasl.mechanism", "sasl.mechanisms"])? else {
        return Err(format!(
            "sasl.mechanism is missing, and its default, Kerberos, is not supported: set it to \
             {SUPPORTED}"
        ));
    };
    let name = found.value.to_ascii_uppercase();
    match name.as_str() {
        "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512" | "OAUTHBEARER" => Ok(name),
        "GSSAPI" => Err(found.error(&format!(
            "selects Kerberos, which is not supported: use a listener of the source with mutual \
             TLS, {SUPPORTED}"
        ))),
        "AWS_MSK_IAM" => Err(found.error(NO_IAM)),
        _ => Err(found.error(&format!("must be {SUPPORTED}"))),
    }
}
