//! The keys of an identity provider: from a file, or from the address where it publishes them.

use crate::config::NodeConfig;
use crate::https::fetch;
use anyhow::{Context as _, anyhow};
use ottla_access::token::Keys;
use std::path::{Path, PathBuf};

/// Where the keys are.
#[derive(Clone, Debug)]
pub(crate) enum Provider {
    File(PathBuf),
    /// Its URL, and a file with authorities that are trusted beside those of the machine.
    Address(String, Option<PathBuf>),
}

impl Provider {
    pub(crate) fn of(config: &NodeConfig) -> Option<Self> {
        let place = config.oauth_jwks.as_ref()?;
        Some(match place.contains("://") {
            true => Self::Address(place.clone(), config.tls_ca.clone()),
            false => Self::File(place.into()),
        })
    }

    /// Blocks.
    pub(crate) fn keys(&self) -> anyhow::Result<Keys> {
        match self {
            Self::File(path) => read(path).with_context(|| path.display().to_string()),
            Self::Address(url, ca) => {
                let text = fetch(url, ca.as_deref())?;
                Keys::read(&text).map_err(|error| anyhow!("{url}: {error}"))
            }
        }
    }
}

/// Checks keys that are in a file. An address may respond later. Blocks.
pub(crate) fn check(config: &NodeConfig) -> anyhow::Result<()> {
    let file = Provider::of(config).filter(|provider| matches!(provider, Provider::File(_)));
    file.map_or(Ok(()), |file| file.keys().map(drop))
}

fn read(path: &Path) -> anyhow::Result<Keys> {
    let text = ottla_input::decode(std::fs::read(path)?).map_err(anyhow::Error::msg)?;
    Keys::read(&text).map_err(anyhow::Error::msg)
}
