//! `ottla mirror alter`.

use super::selection::{Selection, bandwidth};
use super::{Named, source};
use ottla_client::v1;
use std::path::PathBuf;

/// Change a mirror's source, patterns or options. Settings without a flag are kept.
///
/// A pattern flag replaces its whole list, and an empty pattern ('') clears the list. Topics that
/// are already mirrored stay mirrored until they are promoted or deleted.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror alter old-kafka --bytes-per-second 200MB
  ottla mirror alter old-kafka --topics 'shop\\..*' --topics _schemas
  ottla mirror alter old-kafka --exclude-groups '' --acls false
  ottla mirror alter old-kafka --source-config new-password.properties")]
pub(crate) struct Alter {
    /// New Kafka addresses of the same source cluster. Defaults to bootstrap.servers in
    /// --source-config. A source with TLS or SASL also needs --source-config.
    #[arg(long, value_name = "HOST:PORT[,…]")]
    source: Option<String>,

    /// Kafka client properties that replace all TLS and SASL settings.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,

    #[command(flatten)]
    selection: Selection,

    /// Whether to follow the source's ACLs. ACLs that were already copied are kept.
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    acls: Option<bool>,

    /// Whether to delete records here once the source has deleted them.
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    follow_deletes: Option<bool>,

    /// Limit how fast each node copies, such as 50MB. 0 means no limit.
    #[arg(long, value_name = "SIZE", value_parser = bandwidth)]
    bytes_per_second: Option<u64>,

    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(args: &Alter) -> anyhow::Result<()> {
    if !args.changes_source() && !args.changes_options() {
        anyhow::bail!("nothing to change; `ottla mirror alter --help` lists the options");
    }
    let admin = args.mirror.connection.client().await?.admin();
    let request = args.request(args.mirror.fetch(&admin, false).await?)?;
    admin.alter_mirror(request).await?;
    Ok(args.mirror.confirm("altered")?)
}

impl Alter {
    fn changes_source(&self) -> bool {
        self.source.is_some() || self.source_config.is_some()
    }

    fn changes_options(&self) -> bool {
        !self.selection.is_empty()
            || self.acls.or(self.follow_deletes).is_some()
            || self.bytes_per_second.is_some()
    }

    /// The request replaces the source and the options as a whole, so it starts from `current`.
    fn request(&self, current: v1::Mirror) -> anyhow::Result<v1::AlterMirrorRequest> {
        if self.source.is_some() && self.source_config.is_none() && current.security != "PLAINTEXT"
        {
            anyhow::bail!(
                "the source uses TLS or SASL, and its credentials are not sent to new addresses: \
                 pass --source-config too"
            );
        }
        let source = source::load(self.source.as_deref(), self.source_config.as_deref());
        let mut source = source.map_err(anyhow::Error::msg)?;
        if source.bootstrap_servers.is_empty() {
            source.bootstrap_servers = current.bootstrap_servers;
        }
        let mut options = self.selection.apply(current.options.unwrap_or_default());
        options.acls = self.acls.unwrap_or(options.acls);
        options.follow_deletes = self.follow_deletes.unwrap_or(options.follow_deletes);
        options.bytes_per_second = self.bytes_per_second.unwrap_or(options.bytes_per_second);
        Ok(v1::AlterMirrorRequest {
            name: current.name,
            source: self.changes_source().then_some(source),
            options: self.changes_options().then_some(options),
            ..Default::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::{Command, parse};

    fn options() -> v1::MirrorOptions {
        v1::MirrorOptions {
            topics: vec!["a".into()],
            exclude_topics: vec!["b".into()],
            groups: vec!["c".into()],
            bytes_per_second: 5000,
            acls: true,
            follow_deletes: true,
            ..Default::default()
        }
    }

    fn request(flags: &str) -> anyhow::Result<v1::AlterMirrorRequest> {
        let Command::Alter(args) = parse(&format!("alter m {flags}"))? else { unreachable!() };
        args.request(v1::Mirror {
            bootstrap_servers: vec!["old:1".into()],
            security: "SSL".into(),
            options: Some(options()),
            ..Default::default()
        })
    }

    #[test]
    fn only_the_given_options_change() {
        let changed = request("--topics x --topics y --groups= --acls false").unwrap();
        let (topics, groups) = (vec!["x".into(), "y".into()], Vec::new());
        let expected = v1::MirrorOptions { topics, groups, acls: false, ..options() };
        assert_eq!((changed.source, changed.options), (None, Some(expected)));
        let unlimited = v1::MirrorOptions { bytes_per_second: 0, ..options() };
        assert_eq!(request("--bytes-per-second 0").unwrap().options, Some(unlimited));
    }

    #[test]
    fn new_credentials_keep_the_addresses_and_new_addresses_need_credentials() {
        let changed = request("--source-config /dev/null").unwrap();
        assert_eq!(changed.source.unwrap().bootstrap_servers, ["old:1"]);
        assert_eq!(changed.options, None);
        assert!(request("--source new:1").unwrap_err().to_string().contains("--source-config"));
    }
}
