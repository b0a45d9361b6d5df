//! Concurrent registrations through all nodes.
//!
//! Each client reads a subject's latest enum, and registers it with one more symbol. Of two that extend
//! the same version, the second is incompatible. So if the registry is linearizable, version N has N
//! symbols, and no response is older than one that preceded its request.

use super::application::{client_of, retry};
use super::cluster::{GRPC_PORT, name};
use super::network::SimNetwork;
use super::shared::HEALED_WITHIN;
use anyhow::{Context as _, bail, ensure};
use futures::FutureExt as _;
use futures::future::try_join_all;
use ottla_host::{ChannelOptions, Network};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::{self, cluster_service_client::ClusterServiceClient};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// What each id has meant in any cluster of the run.
#[derive(Default)]
pub(super) struct SchemaLedger {
    meanings: RefCell<BTreeMap<u64, Vec<String>>>,
}

/// One subject, during a time in which its cluster loses nothing.
struct Subject<'a> {
    ledger: &'a SchemaLedger,
    path: String,
    /// The symbols and the id of the newest version that any client has seen.
    newest: RefCell<(Vec<String>, u64)>,
}

fn unique_name() -> String {
    format!("s{:x}", rand::random::<u64>())
}

impl SchemaLedger {
    /// Registers until `stop` completes. Returns the number of versions.
    pub(super) async fn run(
        &self,
        nodes: RangeInclusive<u64>,
        stop: impl Future<Output = ()>,
    ) -> anyhow::Result<usize> {
        let level = retry("reading the feature level", async || {
            Ok(client_of(nodes.clone()).await?.admin().cluster_info().await?.feature_level)
        });
        if level.await? < u32::from(FeatureLevel::SCHEMAS.0) {
            return Ok(0);
        }
        let path = format!("/subjects/{}/versions", unique_name());
        let (subject, is_over) =
            (Subject { ledger: self, path, newest: RefCell::default() }, Cell::new(false));
        let clients =
            try_join_all(nodes.map(|node| subject.run_client(node, &is_over).boxed_local()));
        let watchdog = async {
            stop.await;
            is_over.set(true);
            sleep(HEALED_WITHIN).await;
        };
        tokio::select! {
            biased;
            result = clients => result.map(|_| subject.newest.borrow().0.len()),
            () = watchdog => bail!("the schema registry stays unavailable"),
        }
    }

    /// Returns the symbols and the id of a response.
    fn observe(&self, body: &Value) -> anyhow::Result<(Vec<String>, u64)> {
        let (id, schema) = body["id"]
            .as_u64()
            .zip(body["schema"].as_str())
            .with_context(|| format!("unexpected {body}"))?;
        let symbols: Vec<String> =
            serde_json::from_value(schema.parse::<Value>()?["symbols"].take())?;
        let earlier = self.meanings.borrow_mut().insert(id, symbols.clone());
        ensure!(
            earlier.as_ref().is_none_or(|it| *it == symbols),
            "id {id} was {earlier:?}, and is {symbols:?}"
        );
        Ok((symbols, id))
    }
}

impl Subject<'_> {
    /// Ends with a successful round, so every node must recover.
    async fn run_client(&self, node: u64, is_over: &Cell<bool>) -> anyhow::Result<()> {
        let network: Arc<dyn Network> = Arc::new(SimNetwork::default());
        let connect =
            || ChannelOptions::new(REQUEST_TIMEOUT).connect_lazy(&network, &name(node), GRPC_PORT);
        let mut channel = connect()?;
        loop {
            sleep(Duration::from_millis(rand::random_range(0..4) * 250)).await;
            let call = async |method: &str, path: String, body: Value| {
                let request = v1::CallRegistryRequest {
                    method: method.to_owned(),
                    path,
                    body: body.to_string(),
                };
                let response = timeout(
                    REQUEST_TIMEOUT,
                    ClusterServiceClient::new(channel.clone()).call_registry(request),
                )
                .await;
                Some(response.ok()?.ok()?.into_inner().body.parse().unwrap_or_default())
            };
            let is_last = is_over.get();
            match self
                .extend(call)
                .await
                .with_context(|| format!("{} on node {node}", self.path))?
            {
                true if is_last => return Ok(()),
                true => {}
                false => channel = connect()?,
            }
        }
    }

    /// Returns whether all requests had a response.
    async fn extend(
        &self,
        call: impl AsyncFn(&str, String, Value) -> Option<Value>,
    ) -> anyhow::Result<bool> {
        let (known, id) = self.newest.borrow().clone();
        if !known.is_empty() {
            let Some(body) = call("GET", format!("/schemas/ids/{id}"), Value::Null).await else {
                return Ok(false);
            };
            self.ledger.observe(&body)?;
        }
        let known = self.newest.borrow().0.len();
        let Some(body) = call("GET", format!("{}/latest", self.path), Value::Null).await else {
            return Ok(false);
        };
        let mut symbols =
            if body["error_code"] == 40401 { Vec::new() } else { self.observe(&body)? };
        ensure!(symbols.len() >= known, "version {known} was followed by {body}");

        symbols.push(unique_name());
        let schema = json!({ "type": "enum", "name": "E", "symbols": symbols }).to_string();
        let Some(body) = call("POST", self.path.clone(), json!({ "schema": schema })).await else {
            return Ok(false);
        };
        if body["error_code"] != 409 {
            ensure!(self.observe(&body)? == symbols, "{schema} was stored as {body}");
            return Ok(true);
        }
        let Some(body) = call("GET", format!("{}/{}", self.path, symbols.len()), Value::Null).await
        else {
            return Ok(false);
        };
        ensure!(self.observe(&body)? != symbols, "{schema} was rejected, but stored");
        Ok(true)
    }

    fn observe(&self, body: &Value) -> anyhow::Result<Vec<String>> {
        let ((symbols, id), mut newest) = (self.ledger.observe(body)?, self.newest.borrow_mut());
        ensure!(body["version"] == symbols.len(), "an incompatible version was accepted: {body}");
        ensure!(
            symbols.iter().zip(&newest.0).all(|(a, b)| a == b),
            "{body} contradicts {newest:?}"
        );
        if symbols.len() > newest.0.len() {
            *newest = (symbols.clone(), id);
        }
        Ok(symbols)
    }
}
