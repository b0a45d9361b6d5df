//! Access control: who may call what, by every protocol. A call that is missing in the tables
//! fails the tests, so that no new one is forgotten.

mod apply;
mod audit;
mod grpc;
mod identities;
mod kafka;
mod listeners;
mod logins;
mod mirrors;
mod queues;
mod revocation;
mod secrets;
mod tenants;
mod tools;

use anyhow::Context as _;
use ottla_access::{ANYBODY, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, binary, wait_until};
use ottla_client::{
    Admin, Client, ClientOptions, HostPort, Login, OwnFiles, TlsFiles, UserChange, v1,
};
use ottla_host::{Network, Tcp};
use ottla_tls::{Plain, Tls};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// A topic, a group and a password for all tests.
const NAME: &str = "t";
const PASSWORD: &str = "correct horse";

/// What a call needs.
#[derive(Clone, Copy, Debug)]
enum Needs {
    /// Nothing. Lists show only what the caller may see.
    Nothing,
    /// To be a node.
    ToBeNode,
    /// An ACL for this on the resource [`NAME`], or on the cluster.
    Right(Operation, ResourceKind),
    /// An ACL on the group [`NAME`], and a second one.
    GroupAnd(Operation, (Operation, ResourceKind)),
    /// An ACL on the cluster, and one on the topic [`NAME`].
    ClusterAndTopic(Operation, Operation),
}

/// Who calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Nobody,
    /// A user to whom no ACL applies.
    Eve,
    /// A user with exactly the right that is needed.
    Alice,
    /// The same, after the ACL was removed.
    AliceRevoked,
    /// Another node's certificate.
    Node,
}

impl Caller {
    const ALL: [Self; 5] = [Self::Nobody, Self::Eve, Self::Alice, Self::AliceRevoked, Self::Node];

    fn may(self, needs: Needs) -> bool {
        match needs {
            Needs::Nothing => true,
            Needs::ToBeNode => self == Self::Node,
            Needs::Right(..) | Needs::GroupAnd(..) | Needs::ClusterAndTopic(..) => {
                matches!(self, Self::Alice | Self::Node)
            }
        }
    }
}

/// One node with access control, and users.
struct Guarded {
    cluster: Cluster,
    /// Both use the certificate of a node.
    client: Client,
    admin: Admin,
    /// With the certificate of a node, and without one.
    node: Arc<dyn Network>,
    plain: Arc<dyn Network>,
    /// The authority's certificate.
    ca: PathBuf,
}

fn certificates(dir: &Path) -> anyhow::Result<()> {
    for args in [&["ca"][..], &["node", "node", "--host", "localhost"]] {
        let made =
            Command::new(binary()?).arg("certs").args(args).arg("--dir").arg(dir).output()?;
        anyhow::ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }
    Ok(())
}

async fn network(files: TlsFiles) -> anyhow::Result<Arc<dyn Network>> {
    let tls = Tls::open(files).await?;
    Ok(ottla_tls::outgoing(Arc::new(Tcp::default()), tls, Plain::Refused))
}

impl Guarded {
    async fn start() -> anyhow::Result<Self> {
        Self::start_with("").await
    }

    /// The same with more options.
    async fn start_with(options: &str) -> anyhow::Result<Self> {
        let mut cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
        cluster.create_topic(NAME, 1, &[]).await?;
        let certs = cluster.dir().join("certs");
        certificates(&certs)?;
        let own = OwnFiles { certificate: certs.join("node.pem"), key: certs.join("node.key") };
        let ca = certs.join("ca.pem");
        let text = std::fs::read_to_string(cluster.nodes()[0].config_file())?;
        let mut table: toml::Table = text.parse()?;
        table.extend(options.parse::<toml::Table>()?);
        for (option, value) in [
            ("tls", "require".into()),
            ("access_control", "on".into()),
            ("tls_ca", ca.display().to_string()),
            ("tls_certificate", own.certificate.display().to_string()),
            ("tls_key", own.key.display().to_string()),
        ] {
            table.insert(option.to_owned(), value.into());
        }
        std::fs::write(cluster.nodes()[0].config_file(), table.to_string())?;
        anyhow::ensure!(cluster.node(1).stop()?.success(), "stopped badly");
        cluster.node(1).start()?;

        let node = network(TlsFiles { ca: ca.clone(), own: Some(own) }).await?;
        let plain = network(TlsFiles { ca: ca.clone(), own: None }).await?;
        let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
        let options = ClientOptions::default();
        let client = Client::connect_over(Arc::clone(&node), &bootstrap, options).await?;
        wait_until("the node is well again", async || {
            let health = client.admin().cluster_health().await?;
            anyhow::ensure!(health.healthy, "{health:?}");
            Ok(())
        })
        .await?;
        let admin = client.admin();
        for user in ["eve", "alice"] {
            let password = Some(PASSWORD.to_owned());
            admin.alter_user(user, UserChange { password, ..UserChange::default() }).await?;
        }
        Ok(Self { cluster, client, admin, node, plain, ca })
    }

    async fn allow(
        &self,
        user: &str,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> anyhow::Result<()> {
        let acl = acl(user, operation, kind, name);
        self.admin.alter_acls(vec![acl], vec![]).await?;
        Ok(())
    }

    async fn admin_as(&self, user: &str) -> anyhow::Result<Admin> {
        Ok(self.client_as(user).await?.admin())
    }

    async fn client_as(&self, user: &str) -> anyhow::Result<Client> {
        let (login, files) =
            (Login::new(user, PASSWORD), TlsFiles { ca: self.ca.clone(), own: None });
        let bootstrap = HostPort::parse_list(&self.cluster.bootstrap().join(","))?;
        let options = ClientOptions::default();
        Ok(Client::connect_as(&login, files, &bootstrap, options).await?)
    }

    /// The topics that a user is shown.
    async fn seen_by(&self, user: &str) -> anyhow::Result<Vec<String>> {
        let topics = self.admin_as(user).await?.list_topics().await?;
        Ok(topics.into_iter().map(|topic| topic.name).collect())
    }

    /// Prepares what a caller needs for a call, or takes it away.
    async fn prepare(&self, caller: Caller, needs: Needs) -> anyhow::Result<()> {
        let (operation, kind) = match needs {
            Needs::Nothing | Needs::ToBeNode => return Ok(()),
            Needs::Right(operation, kind) => (operation, kind),
            Needs::ClusterAndTopic(on_cluster, on_topic) => {
                Box::pin(self.prepare(caller, Needs::Right(on_cluster, ResourceKind::Cluster)))
                    .await?;
                (on_topic, ResourceKind::Topic)
            }
            Needs::GroupAnd(on_group, other) => {
                Box::pin(self.prepare(caller, Needs::Right(on_group, ResourceKind::Group))).await?;
                other
            }
        };
        let name = if kind == ResourceKind::Cluster { CLUSTER_NAME } else { NAME };
        let acl = acl("alice", operation, kind, name);
        let changed = match caller {
            Caller::Alice => self.admin.alter_acls(vec![acl], vec![]).await?.0,
            Caller::AliceRevoked => self.admin.alter_acls(vec![], vec![acl]).await?.1,
            _ => 1,
        };
        anyhow::ensure!(changed == 1, "no ACL was changed");
        Ok(())
    }
}

fn acl(user: &str, operation: Operation, kind: ResourceKind, name: &str) -> v1::Acl {
    v1::Acl {
        kind: kind.code().into(),
        name: name.to_owned(),
        pattern: Pattern::Literal.code().into(),
        user: user.to_owned(),
        host: ANYBODY.to_owned(),
        operation: operation.code().into(),
        permission: Permission::Allow.code().into(),
    }
}

/// The address in a form that is in the certificate.
fn local(address: &str) -> anyhow::Result<String> {
    let port = address.rsplit_once(':').context("an address with a port")?.1;
    Ok(format!("localhost:{port}"))
}
