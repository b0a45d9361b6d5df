//! How the clients of a run connect: directly, or with TLS, a password and ACLs.

use crate::certificates;
use crate::process::{PATIENCE, wait_until};
use ottla_client::v1::{self, AclOperation as Op, ResourceKind as Kind};
use ottla_client::{Client, ClientError, ClientOptions, HostPort, Login, UserChange};
use std::path::PathBuf;

pub(super) const USER: &str = "application";
pub(super) const PASSWORD: &str = "correct horse";

/// The nemesis itself probes and operates the cluster without a login.
const NEMESIS: &str = "ANONYMOUS";

/// The only topic that the nemesis can read and write, for its calls to single nodes.
pub(super) const KEYS_TOPIC: &str = "keys";

const GRANTS: [(&str, Kind, &[Op]); 6] = [
    (USER, Kind::Topic, &[Op::Read, Op::Write, Op::Create]),
    (USER, Kind::Group, &[Op::Read, Op::Alter]),
    (USER, Kind::TransactionalId, &[Op::Write]),
    (NEMESIS, Kind::Cluster, &[Op::All]),
    (NEMESIS, Kind::Topic, &[Op::Alter, Op::AlterConfigs, Op::Delete]),
    (NEMESIS, Kind::Group, &[Op::Describe]),
];

#[derive(Clone)]
pub(super) struct Connector {
    pub(super) bootstrap: Vec<HostPort>,
    /// The certificates of a secured cluster.
    pub(super) tls_dir: Option<PathBuf>,
}

impl Connector {
    pub(super) async fn connect(&self) -> Result<Client, ClientError> {
        self.connect_with(ClientOptions::default()).await
    }

    pub(super) async fn connect_with(&self, options: ClientOptions) -> Result<Client, ClientError> {
        let bootstrap = &self.bootstrap;
        let Some(dir) = &self.tls_dir else { return Client::connect(bootstrap, options).await };
        let login = Login::new(USER, PASSWORD);
        Client::connect_as(&login, certificates::of_client(dir), bootstrap, options).await
    }

    /// Creates the user and the ACLs of a secured cluster.
    pub(super) async fn grant(&self) -> anyhow::Result<()> {
        let Some(dir) = &self.tls_dir else { return Ok(()) };
        let options = ClientOptions { bootstrap_timeout: PATIENCE, ..ClientOptions::default() };
        let node =
            Client::connect_tls(certificates::of_node(dir), &self.bootstrap, options).await?;
        let change = UserChange { password: Some(PASSWORD.to_owned()), ..UserChange::default() };
        // Users need a feature level that the new cluster may not have reached yet.
        let create = async || Ok(node.admin().alter_user(USER, change.clone()).await.map(drop)?);
        wait_until("the user exists", create).await?;
        let grants =
            GRANTS.map(|it| (it, if it.1 == Kind::Cluster { "kafka-cluster" } else { "*" }));
        let on_keys = ((NEMESIS, Kind::Topic, &[Op::Read, Op::Write][..]), KEYS_TOPIC);
        let acls =
            grants.into_iter().chain([on_keys]).flat_map(|((user, kind, operations), name)| {
                operations.iter().map(move |operation| v1::Acl {
                    kind: kind.into(),
                    name: name.to_owned(),
                    user: user.to_owned(),
                    operation: (*operation).into(),
                    permission: v1::AclPermission::Allow.into(),
                    ..v1::Acl::default()
                })
            });
        Ok(node.admin().alter_acls(acls.collect(), Vec::new()).await.map(drop)?)
    }
}
