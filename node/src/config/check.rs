//! Validates options whose type and bounds do not say enough, and combinations of options.

use super::{
    AuthMethod, ConfigError, ListenerConfig, MAX_CLUSTER_ID_LEN, MAX_VOTERS, NodeConfig, TlsMode,
    is_of_this_host,
};
use std::collections::BTreeMap;

impl NodeConfig {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let invalid = |option, message: String| Err(ConfigError::invalid(option, message));
        for (option, dir) in
            self.named_dirs().chain(self.journal_dir.as_deref().map(|dir| ("journal_dir", dir)))
        {
            if dir.as_os_str().is_empty() || dir.starts_with("~") {
                let dir = dir.display();
                let message = format!(
                    "`{dir}` is not a valid directory: the path must not be empty, and `~` is not \
                     expanded (write `./~` for a directory named `~`)"
                );
                return invalid(option, message);
            }
        }
        for (_, dir) in self.named_dirs() {
            for logs in ["partitions", "set-aside"].map(|name| dir.join(name)) {
                if self.journal_dir.as_ref().is_some_and(|it| it.starts_with(&logs)) {
                    return invalid(
                        "journal_dir",
                        format!("{} is reserved for logs", logs.display()),
                    );
                }
            }
        }
        let id = &self.cluster_id;
        let plain = id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
        if id.is_empty() || id.len() > MAX_CLUSTER_ID_LEN || !plain {
            return invalid(
                "cluster_id",
                format!("`{id}` is not 1 to {MAX_CLUSTER_ID_LEN} characters of [A-Za-z0-9_-]"),
            );
        }
        self.check_listeners()?;
        if let Err(message) = ottla_http_api::push::Guard::new(&self.push_allow) {
            return invalid("push_allow", message);
        }
        if let Some(host) = self.console_hosts.iter().find(|host| host.contains('/')) {
            return invalid("console_hosts", format!("expected HOST or HOST:PORT, not `{host}`"));
        }
        if let Some(Err(error)) = self.schema_registry_url.as_deref().map(ottla_schemas::check_url)
        {
            return invalid("schema_registry_url", error.to_string());
        }
        if let Some(keys) = &self.oauth_jwks {
            let takes_tokens =
                |it: &ListenerConfig| it.mode != TlsMode::Off || it.lists(AuthMethod::Oauth);
            if !self.listeners().iter().any(takes_tokens) {
                let message = "requires `tls`, because an intercepted token can be reused";
                return invalid("oauth_jwks", message.to_owned());
            }
            if self.oauth_audience.is_none() {
                let message =
                    "required with `oauth_jwks`, to reject tokens issued for other services";
                return invalid("oauth_audience", message.to_owned());
            }
            let is_file = !keys.contains("://");
            if !is_file && !keys.starts_with("https://") && !is_of_this_host(keys) {
                let message = "expected a file path or an https:// URL";
                return invalid("oauth_jwks", message.to_owned());
            }
        }
        if let Some(pattern) = &self.tls_user_pattern {
            let parsed = regex::Regex::new(pattern).map_err(|error| error.to_string());
            match parsed.map(|pattern| pattern.captures_len()) {
                Ok(2..) => {}
                Ok(_) => {
                    let message = "expected a capture group for the user name, as in `CN=([^,]+)`";
                    return invalid("tls_user_pattern", message.to_owned());
                }
                Err(error) => return invalid("tls_user_pattern", error),
            }
        }
        let voters = self.voter_addresses()?;
        if voters.is_empty() || voters.len() > MAX_VOTERS {
            return invalid(
                "voters",
                format!("expected 1 to {MAX_VOTERS} voters, not {}", voters.len()),
            );
        }
        let mut addresses = BTreeMap::new();
        for (id, address) in &voters {
            if let Some(other) = addresses.insert(address.to_string(), id) {
                return invalid(
                    "voters",
                    format!("nodes {other} and {id} have the same address {address}"),
                );
            }
        }
        self.check_timings()
    }

    fn check_timings(&self) -> Result<(), ConfigError> {
        let invalid = |option, message: &str| Err(ConfigError::invalid(option, message.to_owned()));
        if self.session_timeout_ms < 2 * self.heartbeat_interval_ms {
            return invalid("session_timeout_ms", "must be at least two heartbeat intervals");
        }
        if self.election_timeout_min_ms <= self.raft_heartbeat_ms {
            return invalid("election_timeout_min_ms", "must be greater than raft_heartbeat_ms");
        }
        if self.election_timeout_max_ms <= self.election_timeout_min_ms {
            return invalid(
                "election_timeout_max_ms",
                "must be greater than election_timeout_min_ms",
            );
        }
        Ok(())
    }
}
