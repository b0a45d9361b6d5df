//! Log lines on standard error, as text or JSON.

use crate::config::{LogFormat, NodeConfig};
use crate::log_filter::filter;
use std::io::IsTerminal;
use std::sync::Arc;
use tracing_subscriber::{EnvFilter, reload};

/// Changes the log levels at run time.
#[derive(Clone, Default)]
pub(crate) struct LogLevels {
    /// `None`: another part of the process installed the logger.
    reload: Option<Arc<Reload>>,
}

type Reload = dyn Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync;

impl LogLevels {
    /// Sets the levels.
    pub(crate) fn set(&self, levels: &str) {
        let Some(reload) = &self.reload else { return };
        // The value was validated. If it still fails, the node must not end for it.
        let done = filter(levels).and_then(|filter| Ok(reload(filter)?));
        if let Err(error) = done {
            tracing::warn!(%error, "failed to change the log level");
        }
    }
}

/// Installs the process's logger. A second call does nothing: tests run several nodes in one
/// process.
pub(crate) fn init(config: &NodeConfig) -> anyhow::Result<LogLevels> {
    let filter = filter(&config.log_level)?;
    let builder = tracing_subscriber::fmt().with_writer(std::io::stderr);
    // An error means that a logger is installed already.
    let reload: Option<Arc<Reload>> = match config.log_format {
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true);
            let builder = builder.with_env_filter(filter).with_filter_reloading();
            let handle = builder.reload_handle();
            builder.try_init().ok().map(|()| Arc::new(move |new| handle.reload(new)) as _)
        }
        LogFormat::Text => {
            let builder = builder.with_ansi(std::io::stderr().is_terminal());
            let builder = builder.with_env_filter(filter).with_filter_reloading();
            let handle = builder.reload_handle();
            builder.try_init().ok().map(|()| Arc::new(move |new| handle.reload(new)) as _)
        }
    };
    Ok(LogLevels { reload })
}
