//! Parses the options of named listeners.

use super::ConfigError;
use super::listeners::NamedListener;
use super::options::{of_file, typed};
use super::spelling::unknown_option;
use ottla_metadata::records::{DEFAULT_LISTENER, NodeOption, node_option};
use std::collections::BTreeMap;

/// The options that a named listener can have.
pub(super) const OPTIONS: [&str; 11] = [
    "listen",
    "advertise",
    "kafka_listen",
    "kafka_advertise",
    "authentication",
    "tls",
    "tls_certificate",
    "tls_key",
    "tls_client_auth",
    "tls_client_ca",
    "tls_crl",
];

const VARIABLE_PREFIX: &str = "OTTLA_LISTENERS_";

const MAX_NAME_BYTES: usize = 32;

/// Collects the options of named listeners from the file, the environment and flags.
#[derive(Default)]
pub(super) struct ListenerTables(BTreeMap<String, toml::Table>);

impl ListenerTables {
    pub(super) fn add_file(
        &mut self,
        origin: &str,
        listeners: toml::Value,
    ) -> Result<(), ConfigError> {
        let tables: BTreeMap<String, toml::Table> = listeners.try_into().map_err(|_| {
            let message = "expected tables such as [listeners.external]".to_owned();
            ConfigError::Parse { origin: origin.to_owned(), message }
        })?;
        for (name, table) in tables {
            self.table(origin, &name)?;
            for (key, value) in table {
                self.set(origin, &name, &key, |option| of_file(option, value))?;
            }
        }
        Ok(())
    }

    /// Adds a variable, if it names an option of a listener.
    pub(super) fn add_variable(&mut self, variable: &str) -> Result<(), ConfigError> {
        let Some((name, key)) = split_variable(variable) else { return Ok(()) };
        let origin = variable.to_owned();
        match ottla_input::variable(variable)
            .map_err(|message| ConfigError::Parse { origin, message })?
        {
            Some(text) => self.set(variable, &name, key, |option| typed(option, &text)),
            None => Ok(()),
        }
    }

    /// Adds a flag of the form `listeners.NAME.OPTION`, without its first part.
    pub(super) fn add_flag(&mut self, path: &str, text: &str) -> Result<(), ConfigError> {
        let (name, key) = path.split_once('.').unwrap_or((path, ""));
        self.set("command line", name, key, |option| typed(option, text))
    }

    fn set(
        &mut self,
        origin: &str,
        name: &str,
        key: &str,
        parse: impl FnOnce(&NodeOption) -> Result<toml::Value, ConfigError>,
    ) -> Result<(), ConfigError> {
        let Some(option) = node_option(key).filter(|_| OPTIONS.contains(&key)) else {
            let origin = format!("{origin}: listener `{name}`");
            return Err(ConfigError::Parse { origin, message: unknown_option(key, OPTIONS) });
        };
        let value = parse(option).map_err(|error| error.in_listener(name))?;
        self.table(origin, name)?.insert(key.to_owned(), value);
        Ok(())
    }

    fn table(&mut self, origin: &str, name: &str) -> Result<&mut toml::Table, ConfigError> {
        let is_legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let is_valid = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.len() <= MAX_NAME_BYTES
            && name.chars().all(is_legal);
        if is_valid && name != DEFAULT_LISTENER {
            return Ok(self.0.entry(name.to_owned()).or_default());
        }
        let message = format!(
            "`{name}` cannot name a listener: expected a letter and up to {} of [a-z0-9_], and not \
             `{DEFAULT_LISTENER}`, which stands for the top-level options",
            MAX_NAME_BYTES - 1
        );
        Err(ConfigError::Parse { origin: origin.to_owned(), message })
    }

    pub(super) fn finish(self) -> Result<BTreeMap<String, NamedListener>, ConfigError> {
        let parse = |(name, table): (String, toml::Table)| match table.try_into() {
            Ok(listener) => Ok((name, listener)),
            Err(error) => {
                let (origin, message) = (format!("listener `{name}`"), error.message().to_owned());
                Err(ConfigError::Parse { origin, message })
            }
        };
        self.0.into_iter().map(parse).collect()
    }
}

/// The listener and the option that a variable names. The longest option wins.
pub(super) fn split_variable(variable: &str) -> Option<(String, &'static str)> {
    let path = variable.strip_prefix(VARIABLE_PREFIX)?.to_lowercase();
    let split = |key| Some((path.strip_suffix(key)?.strip_suffix('_')?.to_owned(), key));
    OPTIONS.into_iter().filter_map(split).max_by_key(|(_, key)| key.len())
}
