//! Value types and parsers shared by the flags of several commands.

pub use ottla_input::{duration, span};

use clap::Command;
use clap::builder::Resettable;
use ottla_client::{Acks, Compression};
use std::collections::HashMap;

/// Help heading of the connection flags. Set it on each argument: `next_help_heading` on a
/// flattened struct would also apply to the fields that follow the struct.
pub const CONNECTION_OPTIONS: &str = "Connection options";

/// Makes clap ignore environment variables that are set but empty. Container files leave a
/// variable empty to say that it has no value.
#[must_use]
pub fn without_empty_variables(command: Command) -> Command {
    let is_empty =
        |arg: &clap::Arg| arg.get_env().and_then(std::env::var_os).is_some_and(|v| v.is_empty());
    command
        .mut_args(|arg| if is_empty(&arg) { arg.env(Resettable::Reset) } else { arg })
        .mut_subcommands(without_empty_variables)
}

/// Parses `KEY=VALUE`.
///
/// # Errors
/// Says what was expected, for the person who typed it.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("is not of the form KEY=VALUE".to_owned()),
    }
}

/// Collects the options given with `--config`.
///
/// # Errors
/// An option is given twice.
pub fn each_once(pairs: Vec<(String, String)>) -> anyhow::Result<HashMap<String, String>> {
    let mut configs = HashMap::new();
    for (key, value) in pairs {
        if configs.insert(key.clone(), value).is_some() {
            anyhow::bail!("--config {key} is given twice");
        }
    }
    Ok(configs)
}

/// `--acks`.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    #[default]
    All,
}

impl From<AcksArg> for Acks {
    fn from(acks: AcksArg) -> Self {
        match acks {
            AcksArg::None => Self::None,
            AcksArg::Leader => Self::Leader,
            AcksArg::All => Self::All,
        }
    }
}

/// `--compression`.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum CompressionArg {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<CompressionArg> for Compression {
    fn from(compression: CompressionArg) -> Self {
        match compression {
            CompressionArg::None => Self::None,
            CompressionArg::Gzip => Self::Gzip,
            CompressionArg::Snappy => Self::Snappy,
            CompressionArg::Lz4 => Self::Lz4,
            CompressionArg::Zstd => Self::Zstd,
        }
    }
}

/// Parses a host name or an IP address that clients can connect to.
///
/// # Errors
/// It is a wildcard, or has a scheme or a port.
pub fn host(text: &str) -> anyhow::Result<String> {
    if let Ok(ip) = text.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        anyhow::ensure!(!ip.is_unspecified(), "clients cannot connect to a wildcard address");
        return Ok(ip.to_string());
    }
    anyhow::ensure!(
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c)),
        "expected a host without a scheme or port"
    );
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_has_a_name_and_a_value() {
        assert_eq!(key_value("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(key_value("a="), Ok(("a".to_owned(), String::new())));
        assert!(key_value("a").is_err() && key_value("=b").is_err());
        let twice = [key_value("a=1"), key_value("a=2")].map(|pair| pair.expect("good"));
        assert!(each_once(twice.into()).is_err());
    }
}
