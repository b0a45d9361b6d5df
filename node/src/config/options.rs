//! Parses the value of each option: from text, as in a variable or a flag, and from the file's
//! TOML.

use super::{AuthMethod, ConfigError, HostPort};
use crate::log_filter;
use ottla_metadata::records::{
    ConfigError as NotAValue, NodeDefault, NodeOption, NodeOptions, NodeValue, node_options,
};
use std::net::SocketAddr;

/// The value of an option from text.
pub(super) fn typed(option: &NodeOption, text: &str) -> Result<toml::Value, ConfigError> {
    let invalid = |expected: &str| not(option, text, expected);
    let text = text.trim();
    Ok(match option.value {
        NodeValue::Text => text.to_owned().into(),
        NodeValue::Listen => {
            let address: SocketAddr = text.parse().map_err(|_| invalid(&option.info().takes))?;
            address.to_string().into()
        }
        NodeValue::Address => address(option, text)?.to_string().into(),
        NodeValue::Word(words) => {
            let word = words.iter().find(|word| text.eq_ignore_ascii_case(word));
            (*word.ok_or_else(|| invalid(&words.join(" or ")))?).into()
        }
        NodeValue::LogFilter => filter(option, text)?.into(),
        NodeValue::ClientQuotas => set(option, text)?.into(),
        NodeValue::Number(..) | NodeValue::Limit(..) => {
            let number = option.number(text).map_err(|error| refused(option, &error))?;
            // The bounds are within what TOML holds.
            i64::try_from(number).map_err(|_| invalid(&option.info().takes))?.into()
        }
        NodeValue::Flag => match text.to_ascii_lowercase().as_str() {
            "true" => true.into(),
            "false" => false.into(),
            _ => return Err(invalid("true or false")),
        },
        NodeValue::List => {
            let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
            list(option, parts.map(|part| part.to_owned().into()).collect())?
        }
        NodeValue::Voters => {
            let mut table = toml::Table::new();
            for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
                let (id, voter) =
                    pair.split_once('=').ok_or_else(|| invalid("ID=HOST:PORT[,…]"))?;
                let (id, voter) = (id.trim().to_owned(), voter_address(option, id, voter)?);
                if table.insert(id, voter).is_some() {
                    return Err(invalid("each voter once"));
                }
            }
            toml::Value::Table(table)
        }
    })
}

/// The value of an option from the file. A number or boolean in quotes is read as in a
/// variable.
pub(super) fn of_file(option: &NodeOption, value: toml::Value) -> Result<toml::Value, ConfigError> {
    let is_text = |value: &toml::Value| value.is_str();
    match (option.value, value) {
        (_, toml::Value::String(text)) => typed(option, &text),
        (NodeValue::Number(..) | NodeValue::Limit(..), value @ toml::Value::Integer(_))
        | (NodeValue::Flag, value @ toml::Value::Boolean(_)) => Ok(value),
        (NodeValue::List, toml::Value::Array(parts)) if parts.iter().all(is_text) => {
            list(option, parts)
        }
        (NodeValue::Voters, toml::Value::Table(voters)) if voters.values().all(is_text) => {
            let voter = |(id, text): (String, toml::Value)| {
                let address = voter_address(option, &id, text.as_str().unwrap_or_default())?;
                Ok((id, address))
            };
            voters.into_iter().map(voter).collect::<Result<_, _>>().map(toml::Value::Table)
        }
        (_, value) => Err(not(option, &value.to_string(), &option.info().takes)),
    }
}

fn list(option: &NodeOption, parts: Vec<toml::Value>) -> Result<toml::Value, ConfigError> {
    for part in parts.iter().filter(|_| option.name == "authentication") {
        let method = part.clone().try_into::<AuthMethod>();
        method.map_err(|error| ConfigError::invalid(option.name, error.message().to_owned()))?;
    }
    Ok(parts.into())
}

fn address(option: &NodeOption, text: &str) -> Result<HostPort, ConfigError> {
    text.parse().map_err(|message| ConfigError::invalid(option.name, message))
}

fn voter_address(option: &NodeOption, id: &str, text: &str) -> Result<toml::Value, ConfigError> {
    let address: Result<HostPort, String> = text.parse();
    let wrong = |message| ConfigError::invalid(option.name, format!("{}: {message}", id.trim()));
    Ok(address.map_err(wrong)?.to_string().into())
}

/// Checks the value as the metadata does.
fn set(option: &NodeOption, text: &str) -> Result<String, ConfigError> {
    let mut options = NodeOptions::default();
    options.set(option.name, text).map_err(|error| refused(option, &error))?;
    Ok(options.get(option.name).unwrap_or_default())
}

/// A log level, or a filter in tracing's syntax. A word that is not a level would be a target
/// in that syntax, and nothing else would be logged; so it is refused.
fn filter(option: &NodeOption, text: &str) -> Result<String, ConfigError> {
    let refusal = match set(option, text) {
        Ok(levels) => return Ok(levels),
        Err(refusal) => refusal,
    };
    let is_clear = |part: &str| part.contains(['=', '[']) || set(option, part).is_ok();
    let is_filter = text.split(',').all(is_clear) && log_filter::filter(text).is_ok();
    if is_filter { Ok(text.to_owned()) } else { Err(refusal) }
}

fn refused(option: &NodeOption, error: &NotAValue) -> ConfigError {
    match error {
        NotAValue::BadValue { value, expected, .. } => not(option, value, expected),
        other => ConfigError::invalid(option.name, other.to_string()),
    }
}

fn not(option: &NodeOption, value: &str, expected: &str) -> ConfigError {
    ConfigError::invalid(option.name, format!("`{value}` is not {expected}"))
}

/// The default, if there is one.
pub(super) fn default(option: &NodeOption) -> Option<toml::Value> {
    match option.default {
        NodeDefault::None => None,
        // The bounds are within what TOML holds.
        NodeDefault::Number(number) => i64::try_from(number).ok().map(toml::Value::Integer),
        NodeDefault::Text(text) => Some(text.to_owned().into()),
        NodeDefault::Flag(flag) => Some(flag.into()),
    }
}

/// Checks every number against its bounds.
pub(super) fn check_bounds(table: &toml::Table) -> Result<(), ConfigError> {
    for option in node_options() {
        let Some(toml::Value::Integer(number)) = table.get(option.name) else { continue };
        let fits = u64::try_from(*number).is_ok_and(|number| option.check_bounds(number).is_ok());
        if !fits {
            let message = format!("{number} is not within {}", option.info().takes);
            return Err(ConfigError::invalid(option.name, message));
        }
    }
    Ok(())
}
