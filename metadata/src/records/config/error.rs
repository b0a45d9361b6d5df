//! Errors of options.

/// The reason why an option is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// There is no option of this name.
    #[error("unknown {what} option `{name}`; {}", hint(name, known))]
    Unknown {
        /// The kind of option: `topic`, `node` or `cluster`.
        what: &'static str,
        /// Name of the option.
        name: String,
        /// Names of the existing options.
        known: Vec<&'static str>,
    },
    /// A node option that is read only at the start of a node.
    #[error(
        "{name} cannot change while a node runs: set it in the node's configuration file (or its \
         environment, or as a flag) and restart the node"
    )]
    NeedsRestart {
        /// Name of the option.
        name: &'static str,
    },
    /// A topic option cannot be set on a node.
    #[error(
        "{name} is an option of topics: set it on a topic (`ottla topic alter`), or on the cluster \
         as the default of all topics"
    )]
    OfTopics {
        /// Name of the option.
        name: &'static str,
    },
    /// The option exists, but does not accept the value.
    #[error("`{value}` is not a valid value for {name}: expected {expected}")]
    BadValue {
        /// Name of the option.
        name: &'static str,
        /// The refused value.
        value: String,
        /// Description of the valid values.
        expected: String,
    },
    /// The value asks for behaviour that Kafka has and Ottla lacks.
    #[error("{name} can only be {only}: {reason}")]
    Unsupported {
        /// Name of the option.
        name: &'static str,
        /// The value that is accepted.
        only: &'static str,
        /// What is missing, or what replaces it.
        reason: &'static str,
    },
    /// The same change sets and unsets the option.
    #[error("{name} cannot be both set and unset")]
    SetAndUnset {
        /// Name of the option.
        name: String,
    },
}

impl ConfigError {
    /// Name of the refused option.
    #[must_use]
    pub fn option(&self) -> &str {
        match self {
            Self::Unknown { name, .. } | Self::SetAndUnset { name } => name,
            Self::NeedsRestart { name } | Self::OfTopics { name } => name,
            Self::BadValue { name, .. } | Self::Unsupported { name, .. } => name,
        }
    }
}

/// Letters that may be wrong in a name, for it to be led to the right one.
const TYPOS: usize = 2;

/// The option that was probably meant, or all of them.
fn hint(name: &str, known: &[&str]) -> String {
    let typos = |option: &&&str| strsim::damerau_levenshtein(name, option);
    match known.iter().min_by_key(typos).filter(|nearest| typos(nearest) <= TYPOS) {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("known options: {}", known.join(", ")),
    }
}
