//! Collects the bundle's content: the JSON output of other commands, and what only the nodes
//! know about themselves. A failure is recorded, and the rest is still collected.

use super::archive::Archive;
use super::http;
use crate::cluster::{Status, config, features, info};
use crate::connection::Connection;
use crate::{group, mirror, queue, topic, transaction};
use ottla_cli::http::HttpClient;
use ottla_client::{Admin, Client, HostPort, Probe, Reached, v1};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

/// Longest wait for one answer: a cluster in trouble may never give some of them.
const PATIENCE: Duration = Duration::from_secs(3);

/// The time for the whole bundle during an outage. If all nodes respond, `--timeout` extends it.
const PATIENCE_IN_ALL: Duration = Duration::from_secs(9);

/// Longest wait for a controller, which an election delays. Without one, nothing is asked that
/// only a controller knows: in an outage nobody wants to wait.
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(2);

/// Why something is missing then.
const NO_CONTROLLER: &str = "no controller responded";

/// Most topics, and most groups, that are described. Ten thousand of them would fill the
/// bundle and take long. All are listed.
const MAX_DESCRIBED: usize = 1_000;

/// Prefix of the environment variables that change what this program does.
const VARIABLES: &str = "OTTLA_";

pub(super) struct Collector {
    pub(super) archive: Archive,
    /// Known addresses of the nodes' HTTP ports.
    pub(super) http: BTreeMap<u64, String>,
    pub(super) http_client: HttpClient,
}

impl Collector {
    pub(super) async fn all(&mut self, connection: &Connection) -> anyhow::Result<()> {
        self.here(connection)?;
        let (started, limit) = (Instant::now(), connection.timeout.max(PATIENCE_IN_ALL));
        let patience = connection.timeout.min(PATIENCE);
        let connection = Connection { timeout: patience, ..connection.clone() };
        let client = match connection.client().await {
            Ok(client) => client,
            Err(error) => {
                self.archive.missing("the cluster", error);
                return self.nodes(None, Vec::new(), false).await;
            }
        };
        let admin = client.admin();
        let (nodes, is_confirmed) = self.cluster(&admin).await?;
        let is_up = is_confirmed && nodes.iter().all(|node| node.answer.is_ok());
        let end = started + if is_up { limit } else { PATIENCE_IN_ALL };
        let done = timeout_at(end, self.nodes(Some(&admin), nodes, is_confirmed)).await;
        self.came("node-local diagnostics", done)?;
        let done = timeout_at(end, self.topics(&admin, is_confirmed)).await;
        self.came("topics", done)?;
        let done = timeout_at(end, self.groups(&client)).await;
        self.came("groups", done)?;
        let done = timeout_at(end, self.mirrors(&admin, is_confirmed)).await;
        self.came("mirrors", done)?;
        if !is_confirmed {
            self.archive.missing("queues and transactions", NO_CONTROLLER);
            return Ok(());
        }
        let done = timeout_at(end, self.queues(&admin)).await;
        self.came("queues", done)?;
        let done = timeout_at(end, self.transactions(&admin)).await;
        self.came("transactions", done)
    }

    /// Names a part that was not there in time.
    fn came(
        &mut self,
        what: &str,
        done: Result<anyhow::Result<()>, Elapsed>,
    ) -> anyhow::Result<()> {
        done.unwrap_or_else(|_| {
            self.archive.missing(what, "not completed in time");
            Ok(())
        })
    }

    /// Describes this program and how it was called.
    fn here(&mut self, connection: &Connection) -> anyhow::Result<()> {
        let variables: BTreeMap<String, String> = std::env::vars_os()
            .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
            .filter(|(name, _): &(String, String)| name.starts_with(VARIABLES))
            .collect();
        let here = json!({
            "ottla_version": ottla_node::VERSION,
            "os": std::env::consts::OS,
            "arch": std::env::consts::ARCH,
            "processors": std::thread::available_parallelism().ok(),
            "bootstrap": connection.bootstrap,
            "profile": connection.profile,
            "environment": variables,
        });
        self.archive.json("client/client.json", here)?;
        match ottla_profiles::text() {
            Ok(Some(text)) => self.archive.text("client/profiles.toml", &text, false),
            Ok(None) => Ok(()),
            Err(error) => {
                self.archive.missing("the profiles", error);
                Ok(())
            }
        }
    }

    /// Adds an answer, or records why there is none.
    fn answer<E: ToString>(&mut self, name: &str, found: Result<Value, E>) -> anyhow::Result<()> {
        match found {
            Ok(value) => self.archive.json(name, value),
            Err(error) => {
                self.archive.missing(name, error);
                Ok(())
            }
        }
    }

    /// Collects the cluster-wide state. Returns the nodes, which of them answer, and whether a
    /// controller does.
    async fn cluster(&mut self, admin: &Admin) -> anyhow::Result<(Vec<Probe>, bool)> {
        // Without a majority, take the view of the first node that answers.
        let confirmed = timeout(CONTROLLER_PATIENCE, Box::pin(admin.cluster_info())).await;
        let is_confirmed = matches!(confirmed, Ok(Ok(_)));
        let found = match confirmed {
            Ok(Ok(found)) => Ok(found),
            _ => {
                let what = "a view of the cluster that a majority confirms";
                self.archive.missing(what, NO_CONTROLLER);
                admin.local_cluster_info().await
            }
        };
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.archive.missing("cluster/info.json", error);
                return Ok((Vec::new(), false));
            }
        };
        let (health, nodes, quorum) =
            tokio::join!(Status::ask(admin), admin.probe(found.nodes.clone()), info::quorum(admin));
        self.answer("cluster/health.json", health.map(|status| status.json()))?;
        let options = match is_confirmed {
            true => admin.describe_config(None).await.map_err(|error| error.to_string()),
            false => Err(NO_CONTROLLER.to_owned()),
        };
        let options = options.map(|options| config::shown_json(None, &options));
        self.answer("cluster/options.json", options)?;
        self.archive.json("cluster/info.json", info::info_json(&found, &nodes, &quorum))?;
        self.archive.json("cluster/features.json", features::json(found.feature_level, &nodes))?;
        Ok((nodes, is_confirmed))
    }

    /// Collects what only the nodes themselves know.
    async fn nodes(
        &mut self,
        admin: Option<&Admin>,
        nodes: Vec<Probe>,
        is_confirmed: bool,
    ) -> anyhow::Result<()> {
        let mut places = self.http.clone();
        for Probe { node, answer } in &nodes {
            let id = node.node_id;
            if let Err(error) = answer {
                self.archive.missing(&format!("node {id}"), error);
                if !is_confirmed {
                    continue;
                }
            }
            let Some(admin) = admin else { continue };
            let options = admin.describe_config(Some(id)).await;
            if let Ok(options) = &options
                && !places.contains_key(&id)
            {
                match http_address(node, options) {
                    Ok(place) => drop(places.insert(id, place)),
                    Err(why) => {
                        let hint = format!("{why}; specify the address with --http {id}=HOST:PORT");
                        self.archive.missing(&format!("the HTTP port of node {id}"), hint);
                    }
                }
            }
            let options = options.map(|options| config::shown_json(Some(id), &options));
            self.answer(&format!("nodes/{id}/options.json"), options)?;
        }
        for (id, address) in places {
            for (path, name) in [("/metrics", "metrics.txt"), ("/readyz", "readyz.txt")] {
                let name = format!("nodes/{id}/{name}");
                let response = async { self.http_client.get(&address.parse()?, path).await };
                match response.await {
                    Ok(response) => {
                        self.archive.text(&name, &response.body, response.is_truncated)?
                    }
                    Err(error) => {
                        self.archive.missing(&name, format!("{address}{path}: {error:#}"))
                    }
                }
            }
        }
        Ok(())
    }

    async fn topics(&mut self, admin: &Admin, is_confirmed: bool) -> anyhow::Result<()> {
        let moves = match is_confirmed {
            true => admin.reassignments(None).await.map_err(|error| error.to_string()),
            false => Err(NO_CONTROLLER.to_owned()),
        };
        let moves = moves.map(|moves| topic::reassignments_json(&moves));
        self.answer("topics/reassignments.json", moves)?;
        let listed = match is_confirmed {
            true => admin.list_topics().await,
            false => admin.local_topics().await,
        };
        let listed = match listed {
            Ok(listed) => listed,
            Err(error) => {
                self.archive.missing("topics", error);
                return Ok(());
            }
        };
        self.archive.json("topics/list.json", json!({ "topics": topic::summaries(&listed) }))?;
        let mut described = Vec::new();
        for name in listed.iter().map(|topic| &topic.name).take(MAX_DESCRIBED) {
            let found = match is_confirmed {
                true => admin.describe_topic(name).await,
                false => admin.local_topic(name).await,
            };
            match found {
                Ok(found) => described.push(topic::describe_json(&found)),
                Err(error) => {
                    self.archive.missing(&format!("topic {name} and those after it"), error);
                    break;
                }
            }
        }
        self.note_rest("topics", listed.len());
        self.archive.json("topics/described.json", json!({ "topics": described }))
    }

    async fn groups(&mut self, client: &Client) -> anyhow::Result<()> {
        let listed = match client.admin().reachable_groups().await {
            Ok(Reached { found, silent }) => {
                for node in silent {
                    self.archive.missing(&format!("groups of {node}"), "it does not respond");
                }
                found
            }
            Err(error) => {
                self.archive.missing("groups", error);
                return Ok(());
            }
        };
        self.archive.json("groups/list.json", group::list_json(&listed))?;
        let mut described = Vec::new();
        for name in listed.iter().map(|group| &group.group).take(MAX_DESCRIBED) {
            match group::described(client, name).await {
                Ok(found) => described.push(found),
                Err(error) => {
                    self.archive.missing(&format!("group {name} and those after it"), error);
                    break;
                }
            }
        }
        self.note_rest("groups", listed.len());
        self.archive.json("groups/described.json", json!({ "groups": described }))
    }

    async fn queues(&mut self, admin: &Admin) -> anyhow::Result<()> {
        let describe = async {
            let listed = admin.list_share_groups().await?;
            let mut queues = Vec::new();
            for one in listed.iter().take(MAX_DESCRIBED) {
                queues.push(queue::list::described_json(
                    &admin.describe_share_group(&one.group).await?,
                ));
            }
            anyhow::Ok(json!({ "total": listed.len(), "queues": queues }))
        };
        self.answer("queues/described.json", describe.await.map_err(|error| error.to_string()))
    }

    async fn transactions(&mut self, admin: &Admin) -> anyhow::Result<()> {
        let listed = admin.list_transactions().await.map_err(|error| error.to_string());
        let listed = listed.map(|all| Vec::from_iter(all.iter().map(transaction::to_json)));
        self.answer("transactions/list.json", listed.map(|all| json!({ "transactions": all })))
    }

    async fn mirrors(&mut self, admin: &Admin, is_confirmed: bool) -> anyhow::Result<()> {
        let found = match is_confirmed {
            true => match admin.describe_mirrors("", false).await {
                // A release without this call has no mirrors.
                Err(error) if error.is(v1::ErrorReason::FeatureLevelTooLow) => Ok(Vec::new()),
                found => found.map_err(|error| error.to_string()),
            },
            false => Err(NO_CONTROLLER.to_owned()),
        };
        self.answer("mirrors/described.json", found.map(|found| mirror::json::list(&found)))
    }

    fn note_rest(&mut self, what: &str, all: usize) {
        if let Some(rest) = all.checked_sub(MAX_DESCRIBED).filter(|rest| *rest > 0) {
            let why = format!("{MAX_DESCRIBED} are described, the others are listed");
            self.archive.missing(&format!("{rest} {what}"), why);
        }
    }
}

fn http_address(node: &v1::ClusterNode, options: &[v1::ConfigOption]) -> Result<String, String> {
    let listen = options.iter().find(|option| option.name == "http_listen");
    let listen = listen.and_then(|option| option.value.as_deref());
    let listen = listen.ok_or("the node does not report its http_listen")?;
    let endpoint = node.endpoint.as_ref().ok_or("the cluster has no address for the node")?;
    let port = u16::try_from(endpoint.port).map_err(|_| "its port is invalid")?;
    http::address(listen, &HostPort::new(&*endpoint.host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_says_nothing_is_asked_nowhere() {
        let endpoint = Some(v1::Endpoint { host: "127.0.0.1".to_owned(), port: 7401 });
        let node = v1::ClusterNode { node_id: 2, endpoint, ..Default::default() };
        let option = |value: Option<&str>| v1::ConfigOption {
            name: "http_listen".to_owned(),
            value: value.map(str::to_owned),
            ..Default::default()
        };
        let known = http_address(&node, &[option(Some("127.0.0.1:7502"))]);
        assert_eq!(known, Ok("127.0.0.1:7502".to_owned()));
        let silent = http_address(&node, &[option(None)]).expect_err("it does not answer");
        assert!(silent.contains("does not report"), "{silent}");
    }
}
